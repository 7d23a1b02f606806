package k3s

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// perNodeKeys are the config.yaml keys that differ per node, or that matter only during a join.
var perNodeKeys = map[string]bool{
	"node-name": true, "node-ip": true, "node-label": true, "node-taint": true, "cluster-init": true, "server": true, "token-file": true, "tls-san": true,
}

// Settings parses a config.yaml into comparable settings, without secrets and per-node keys. It
// returns nil for invalid YAML.
func Settings(text string) map[string]string {
	var raw map[string]any
	if err := yaml.Unmarshal([]byte(text), &raw); err != nil {
		return nil
	}
	return Comparable(raw)
}

// SettingsCache caches the results of Settings, because most nodes differ only in name and
// address.
type SettingsCache map[string]map[string]string

// Of is like Settings, but cached. The result is shared, and must not be modified.
func (k SettingsCache) Of(text string) map[string]string {
	shared := make([]byte, 0, 1024)
	for line := range strings.Lines(text) {
		if key, _, _ := strings.Cut(line, ":"); perNodeKeys[key] {
			line = key + ":\n"
		}
		shared = append(shared, line...)
	}
	if k[string(shared)] == nil {
		k[string(shared)] = Settings(text)
	}
	return k[string(shared)]
}

// Comparable is like Settings, but takes decoded values.
func Comparable(values map[string]any) map[string]string {
	all := make(map[string]string, len(values))
	for key, value := range values {
		if !perNodeKeys[key] && !isSecretKey(key) {
			all[key] = fmt.Sprint(value)
		}
	}
	return all
}

// SettingChange is one changed setting. From is empty for an added setting, and To for a removed setting.
type SettingChange struct{ Key, From, To string }

// SameValue reports whether two values from Comparable mean the same. A list can be written in several ways.
func SameValue(key, a, b string) bool {
	if a == b || !isRepeatable(key) {
		return a == b
	}
	return slices.Equal(ListItems(key, a), ListItems(key, b))
}

// ListItems returns the items of a list from Comparable.
func ListItems(key, value string) []string {
	items := strings.FieldsFunc(value, func(r rune) bool { return strings.ContainsRune("[], ", r) })
	if flagTable[key].kind == setFlag {
		slices.Sort(items)
	}
	return items
}

// DiffSettings lists the changes that turn a node's settings from have into want. It removes a setting
// only if it is in written, the settings that we wrote earlier. Settings that a user added by hand
// stay.
func DiffSettings(have, want, written map[string]string) []SettingChange {
	if maps.Equal(have, want) {
		return nil
	}

	var all []SettingChange
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if !SameValue(key, have[key], want[key]) {
			all = append(all, SettingChange{key, have[key], want[key]})
		}
	}

	for _, key := range slices.Sorted(maps.Keys(have)) {
		_, wanted := want[key]
		if _, ours := written[key]; ours && !wanted {
			all = append(all, SettingChange{key, have[key], ""})
		}
	}
	return all
}

// AmendConfig updates a node's config.yaml: it removes the keys in drop, and applies the settings
// in user. Per-node keys, and keys that a user added by hand, stay.
func AmendConfig(present []byte, r Role, user map[string]any, drop []string) ([]byte, error) {
	var all map[string]any
	if err := yaml.Unmarshal(present, &all); err != nil {
		return nil, fmt.Errorf("config.yaml cannot be read: %w", err)
	}
	if all == nil {
		return nil, fmt.Errorf("config.yaml is empty")
	}

	for _, key := range drop {
		if !perNodeKeys[key] {
			delete(all, key)
		}
	}
	for key, value := range SettingsForRole(r, user) {
		if reason, owned := OwnedKey(key); owned {
			return nil, fmt.Errorf("k3s.config.%s %s", key, reason)
		}
		onlyForServers := key == "tls-san" && r != Server
		if onlyForServers || key == "node-taint" {
			continue
		}
		all[key] = value
	}

	text, err := yaml.Marshal(all)
	if err != nil {
		return nil, fmt.Errorf("config.yaml: %w", err)
	}
	return append([]byte(header), text...), nil
}

// DiffLists lists the changes to a Node's labels (key=value) or taints (key=value:effect). It
// removes an entry only if it is in had, the entries that we set earlier. Entries that others set
// stay.
func DiffLists(have, want, had []string) []SettingChange {
	var all []SettingChange
	key := withoutValue
	for _, w := range want {
		if slices.Contains(have, w) {
			continue
		}
		s := SettingChange{Key: key(w), To: w}
		for _, h := range have {
			if key(h) == s.Key {
				s.From = h
			}
		}
		all = append(all, s)
	}

	for _, h := range have {
		wanted := slices.ContainsFunc(want, func(w string) bool { return key(w) == key(h) })
		if slices.Contains(had, h) && !wanted {
			all = append(all, SettingChange{Key: key(h), From: h})
		}
	}
	return all
}

// LabelScript sets and removes labels or taints of a Node through its server. verb is label or taint.
func LabelScript(verb, node string, changes []SettingChange) string {
	var b strings.Builder
	b.WriteString(scriptEnv + "timeout -k 1 20 k3s kubectl " + verb + " node " + quote(node) + " --overwrite")
	for _, c := range changes {
		word := c.To
		if word == "" {
			word = withoutValue(c.From) + "-"
		}
		b.WriteString(" " + quote(word))
	}
	return b.String() + "\n"
}
