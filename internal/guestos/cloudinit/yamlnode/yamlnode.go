// Package yamlnode reads and edits a YAML tree as cloud-init does. It knows none of cloud-init's keys.
package yamlnode

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"regexp"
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
		if b, old := oldBools[strings.ToLower(n.Value)]; old && n.Style&quoted == 0 {
			return b
		}
	}
	return n.Value
}

// quoted are the styles in which a scalar's type does not depend on its text.
const quoted = yaml.SingleQuotedStyle | yaml.DoubleQuotedStyle | yaml.LiteralStyle | yaml.FoldedStyle | yaml.TaggedStyle

// What YAML 1.1 reads as a boolean or a number, and the numbers that Python prints as they were written.
var (
	boolOrNumber = regexp.MustCompile(`^(yes|Yes|YES|no|No|NO|true|TRUE|false|FALSE|on|On|ON|off|Off|OFF|[-+]?(` +
		`0b[01_]+|0x[\da-fA-F_]+|0[0-7_]*|[1-9][\d_]*(:[0-5]?\d)*|\d[\d_]*(:[0-5]?\d)+\.[\d_]*|\d[\d_]*\.[\d_]*([eE][-+]\d+)?)|\.\d[\d_]*)$`)
	printedAlike = regexp.MustCompile(`^(0|-?[1-9]\d*|-?(0|[1-9]\d{0,8})\.(0|\d{0,3}[1-9]))$`)
)

// ChangesAsText reports whether a value changes when cloud-init converts it to text: 0644 becomes 420,
// yes becomes True, 1.10 becomes 1.1, and 22:22 becomes 1342.
func ChangesAsText(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && n.Style&quoted == 0 && boolOrNumber.MatchString(n.Value) && !printedAlike.MatchString(n.Value)
}

// Quote turns a scalar into a string with the same text.
func Quote(n *yaml.Node) {
	n.Tag = "!!str"
	n.Style = yaml.SingleQuotedStyle
}

// NewText returns a string without a position.
func NewText(s string) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s} }

// NewList returns a list at the position of another node.
func NewList(at *yaml.Node, items ...*yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Content: items, Line: at.Line, Column: at.Column}
}

// Set sets or replaces a key in a mapping.
func Set(n *yaml.Node, name string, v *yaml.Node) {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == name {
			n.Content[i+1] = v
			return
		}
	}
	n.Content = append(n.Content, NewText(name), v)
}

// Without returns a copy of a mapping that lacks the entries for which drop is true.
func Without(n *yaml.Node, drop func(key, value *yaml.Node) bool) *yaml.Node {
	out := *n
	out.Content = nil
	for key, value := range Pairs(n) {
		if !drop(key, value) {
			out.Content = append(out.Content, key, value)
		}
	}
	return &out
}

var placeholder = regexp.MustCompile(`\{\{.*\}\}|\$\{[A-Za-z_][^}]*\}`)

// PlaceholderWarning is the warning for the result of FindPlaceholder.
const PlaceholderWarning = "contains a template placeholder, which is not expanded; write the actual value"

// FindPlaceholder returns the first text in n that has a variable of Ansible or Terraform, or nil.
func FindPlaceholder(n *yaml.Node) *yaml.Node {
	if placeholder.MatchString(n.Value) {
		return n
	}
	for _, child := range n.Content {
		if found := FindPlaceholder(child); found != nil {
			return found
		}
	}
	return nil
}

// Encode returns the text of a node.
func Encode(n *yaml.Node, indent int) ([]byte, error) {
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(indent)
	err := e.Encode(n)
	err = errors.Join(err, e.Close())
	return b.Bytes(), err
}
