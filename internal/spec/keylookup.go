package spec

import (
	"slices"
	"strings"
)

var byPath = func() map[string]Key {
	m := make(map[string]Key, len(Keys))
	for _, k := range Keys {
		m[k.Path] = k
	}
	return m
}()

// namedItems lists the top-level sections whose keys are names that people choose.
var namedItems = []string{"networks", "hosts", "images", "guests"}

// keyPath converts a path in a file to its Key.Path: guests.db.networks[1].ip becomes
// guests.*.networks[].ip. Keys in defaults map to the keys of guests.
func keyPath(path string) string {
	parts := splitKeys(path)
	for i, part := range parts {
		if before, _, ok := strings.Cut(part, "["); ok {
			parts[i] = before + "[]"
		}
	}
	switch section := parts[0]; {
	case section == "defaults" && len(parts) > 1:
		parts = append([]string{"guests", "*"}, parts[1:]...)
	case len(parts) > 1 && slices.Contains(namedItems, section):
		parts[1] = "*"
	}
	return strings.Join(parts, ".")
}

// OnChange describes the effect of changing the key on an existing guest.
func (k Key) OnChange() string {
	if k.How == "" || k.Change == "" {
		return string(k.Change) + k.How
	}
	return string(k.Change) + ": " + k.How
}

// GuestKey returns the Key for a guest's key, such as memory or networks[].ip.
func GuestKey(key string) Key { return byPath["guests.*."+key] }
