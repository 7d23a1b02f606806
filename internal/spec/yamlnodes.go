package spec

import (
	"slices"

	"go.yaml.in/yaml/v3"
)

// These functions build YAML nodes. They modify none, because aliases and counts share them. A new node gets the position
// of another, so that messages about it point into the file.

func mappingAt(at *yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: at.Line, Column: at.Column}
}

func listAt(at *yaml.Node, items ...*yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Style: yaml.FlowStyle, Line: at.Line, Column: at.Column, Content: items}
}

// withoutKeys returns a copy of a mapping that lacks some keys. The caller may modify the copy with putValue.
func withoutKeys(n *yaml.Node, keys ...string) *yaml.Node {
	out := mappingAt(n)
	if n.Kind != yaml.MappingNode {
		return out
	}
	for _, e := range entries(n) {
		if !slices.Contains(keys, e.key.Value) {
			out.Content = append(out.Content, e.key, e.value)
		}
	}
	return out
}

// withKey returns a copy of a mapping in which a key has a value.
func withKey(n *yaml.Node, key string, value *yaml.Node) *yaml.Node {
	out := withoutKeys(n)
	putValue(out, key, value)
	return out
}

// putValue gives a key a value, in a mapping that no other node shares.
func putValue(m *yaml.Node, key string, value *yaml.Node) {
	for i := 0; i < len(m.Content); i += 2 {
		if m.Content[i].Value == key {
			m.Content[i+1] = value
			return
		}
	}
	m.Content = append(m.Content, scalarAt(m, key), value)
}

// putText is like putValue, for a text. It does nothing if the text is empty.
func putText(m *yaml.Node, key, text string) {
	if text != "" {
		putValue(m, key, scalarAt(m, text))
	}
}

// putTexts is like putValue, for a list of texts. It does nothing if the list is empty.
func putTexts(m *yaml.Node, key string, texts []string) {
	if len(texts) == 0 {
		return
	}
	list := listAt(m)
	for _, text := range texts {
		list.Content = append(list.Content, scalarAt(m, text))
	}
	putValue(m, key, list)
}

// ensureOwnMapping replaces the mapping under a key of m with a copy that the caller may modify, and returns the copy.
func ensureOwnMapping(m *yaml.Node, key string) *yaml.Node {
	out := mappingAt(m)
	if _, n := child(m, key); n != nil {
		out = withoutKeys(n)
	}
	putValue(m, key, out)
	return out
}
