package k3s

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// memberKeys are the keys of config.yaml that a member has for itself, or that only count when it joins.
var memberKeys = map[string]bool{
	"node-name": true, "node-ip": true, "node-label": true, "node-taint": true, "cluster-init": true, "server": true, "token-file": true, "tls-san": true,
}

// Settings reads a config.yaml as settings that can be compared, without those that each member has for
// itself. It returns nil when the text is no YAML.
func Settings(text string) map[string]string {
	var raw map[string]any
	if err := yaml.Unmarshal([]byte(text), &raw); err != nil {
		return nil
	}
	return Comparable(raw)
}

// KnownSettings remembers the results of Settings. Most members differ only in their name and address.
type KnownSettings map[string]map[string]string

// Of is Settings. The result is shared, and must not be changed.
func (k KnownSettings) Of(text string) map[string]string {
	var shared strings.Builder
	shared.Grow(len(text))
	for line := range strings.Lines(text) {
		if key, _, _ := strings.Cut(line, ":"); memberKeys[key] {
			line = key + ":\n"
		}
		shared.WriteString(line)
	}
	if k[shared.String()] == nil {
		k[shared.String()] = Settings(text)
	}
	return k[shared.String()]
}

// Comparable is Settings for values.
func Comparable(values map[string]any) map[string]string {
	all := make(map[string]string, len(values))
	for key, value := range values {
		if !memberKeys[key] && !secretKey(key) {
			all[key] = fmt.Sprint(value)
		}
	}
	return all
}

// Setting is one setting that differs; From or To is empty where there is none.
type Setting struct{ Key, From, To string }

// Differ lists the settings that a member has to change. written are those that it got from us before: of
// the others, what somebody set by hand stays.
func Differ(have, want, written map[string]string) []Setting {
	var all []Setting
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if have[key] != want[key] {
			all = append(all, Setting{key, have[key], want[key]})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(have)) {
		_, wanted := want[key]
		if _, ours := written[key]; ours && !wanted {
			all = append(all, Setting{key, have[key], ""})
		}
	}
	return all
}

// AmendConfig gives a member's config.yaml other settings: those of user, without those of drop. What each
// member has for itself stays, and what somebody set by hand.
func AmendConfig(present []byte, r Role, user map[string]any, drop []string) ([]byte, error) {
	var all map[string]any
	if err := yaml.Unmarshal(present, &all); err != nil {
		return nil, fmt.Errorf("config.yaml cannot be read: %w", err)
	}
	if all == nil {
		return nil, fmt.Errorf("config.yaml is empty")
	}
	for _, key := range drop {
		if !memberKeys[key] {
			delete(all, key)
		}
	}
	for key, value := range OfRole(r, user) {
		if reason, owned := OwnedKey(key); owned {
			return nil, fmt.Errorf("k3s.config.%s %s", key, reason)
		}
		if key == "tls-san" && r != Server || key == "node-taint" {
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

// DifferLists compares labels (key=value) or taints (key=value:effect) of a Node. had are those that it got
// from us: of the others, what somebody else set stays.
func DifferLists(have, want, had []string) []Setting {
	var all []Setting
	key := withoutValue
	for _, w := range want {
		if slices.Contains(have, w) {
			continue
		}
		s := Setting{Key: key(w), To: w}
		for _, h := range have {
			if key(h) == s.Key {
				s.From = h
			}
		}
		all = append(all, s)
	}
	for _, h := range have {
		if slices.Contains(had, h) && !slices.ContainsFunc(want, func(w string) bool { return key(w) == key(h) }) {
			all = append(all, Setting{Key: key(h), From: h})
		}
	}
	return all
}

// LabelScript sets and removes labels or taints of a Node through its server. verb is label or taint.
func LabelScript(verb, node string, changes []Setting) string {
	var b strings.Builder
	b.WriteString(kubectl + "timeout -k 1 20 k3s kubectl " + verb + " node " + quote(node) + " --overwrite")
	for _, c := range changes {
		word := c.To
		if word == "" {
			word = withoutValue(c.From) + "-"
		}
		b.WriteString(" " + quote(word))
	}
	return b.String() + "\n"
}
