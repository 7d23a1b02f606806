// Package yamlnode reads a YAML tree as cloud-init does. It knows none of cloud-init's keys.
package yamlnode

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Pairs iterates over the keys and values of a mapping. It yields nothing for other nodes.
func Pairs(n *yaml.Node) func(yield func(key, value *yaml.Node) bool) {
	return func(yield func(key, value *yaml.Node) bool) {
		if n == nil || n.Kind != yaml.MappingNode {
			return
		}
		for i := 0; i+1 < len(n.Content); i += 2 {
			if !yield(n.Content[i], n.Content[i+1]) {
				return
			}
		}
	}
}

// Items returns the entries of a list, or nil for other nodes.
func Items(n *yaml.Node) []*yaml.Node {
	if n == nil || n.Kind != yaml.SequenceNode {
		return nil
	}
	return n.Content
}

// Get returns the value of a key, or nil if the mapping lacks the key.
func Get(n *yaml.Node, name string) *yaml.Node {
	for key, value := range Pairs(n) {
		if key.Value == name {
			return value
		}
	}
	return nil
}

// Text returns the scalar value of a key, or "" if the key is missing or not a scalar.
func Text(n *yaml.Node, name string) string {
	if v := Get(n, name); v != nil && v.Kind == yaml.ScalarNode {
		return v.Value
	}
	return ""
}

// IsNull reports whether a node is null, as for a key without a value.
func IsNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// Join returns the path of a key in a mapping.
func Join(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

// Index returns the path of an entry in a list.
func Index(path string, i int) string { return path + "[" + strconv.Itoa(i) + "]" }

// KindOf describes a node for an error message. It never quotes strings, which may be secret.
func KindOf(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a mapping"
	case yaml.SequenceNode:
		return "a list"
	default:
	}
	switch v := Value(n).(type) {
	case nil:
		return "nothing"
	case string:
		return "text"
	default:
		return fmt.Sprint(v)
	}
}

// oldBools are booleans in YAML 1.1, which cloud-init uses, but strings to our parser.
var oldBools = map[string]bool{"yes": true, "on": true, "no": false, "off": false}

// Value decodes a node the way cloud-init would.
func Value(n *yaml.Node) any {
	switch n.Kind {
	case yaml.MappingNode:
		m := make(map[string]any, len(n.Content)/2)
		for k, v := range Pairs(n) {
			m[k.Value] = Value(v)
		}
		return m
	case yaml.SequenceNode:
		list := make([]any, len(n.Content))
		for i, item := range n.Content {
			list[i] = Value(item)
		}
		return list
	default:
	}
	switch n.ShortTag() {
	case "!!null":
		return nil
	case "!!bool":
		return strings.EqualFold(n.Value, "true")
	case "!!int":
		var i int64
		if n.Decode(&i) == nil {
			return i
		}
	case "!!float":
		var f float64
		if n.Decode(&f) == nil && !math.IsInf(f, 0) && !math.IsNaN(f) {
			return f
		}
	case "!!str":
		const quoted = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle | yaml.TaggedStyle
		if b, old := oldBools[strings.ToLower(n.Value)]; old && n.Style&quoted == 0 {
			return b
		}
	}
	return n.Value
}
