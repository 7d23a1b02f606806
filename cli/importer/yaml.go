package importer

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

func mappingNode() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map"} }

func sequenceNode() *yaml.Node { return &yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq"} }

// withFlowStyle writes a mapping or list on one line.
func withFlowStyle(n *yaml.Node) *yaml.Node {
	n.Style = yaml.FlowStyle
	return n
}

// stringNode returns a string node, which is quoted if YAML would read another type.
func stringNode(value string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value}
}

var number = regexp.MustCompile(`^(0|[1-9][0-9]{0,17})$`)

// scalarNode returns a node for a number or a boolean, and a string node for any other value.
func scalarNode(value any) *yaml.Node {
	s := fmt.Sprint(value)
	if _, is := value.(bool); is || number.MatchString(s) {
		return &yaml.Node{Kind: yaml.ScalarNode, Value: s}
	}
	return stringNode(s)
}

func setKey(m *yaml.Node, key string, value *yaml.Node) {
	if i := keyIndex(m, key); i >= 0 {
		m.Content[i+1] = value
		return
	}
	m.Content = append(m.Content, stringNode(key), value)
}

// keyIndex returns the index of a key in a mapping, or -1.
func keyIndex(m *yaml.Node, key string) int {
	for i := 0; i+1 < len(m.Content); i += 2 {
		if strings.EqualFold(m.Content[i].Value, key) {
			return i
		}
	}
	return -1
}

func valueOfKey(m *yaml.Node, key string) *yaml.Node {
	if i := keyIndex(m, key); i >= 0 {
		return m.Content[i+1]
	}
	return nil
}

// ensureMapping returns the mapping under a key, and creates it if needed.
func ensureMapping(m *yaml.Node, key string) *yaml.Node {
	if valueOfKey(m, key) == nil {
		setKey(m, key, mappingNode())
	}
	return valueOfKey(m, key)
}

// pruneEmptyMappings removes the keys whose mappings are empty.
func pruneEmptyMappings(m *yaml.Node) {
	for i := len(m.Content) - 2; i >= 0; i -= 2 {
		if v := m.Content[i+1]; v.Kind == yaml.MappingNode && len(v.Content) == 0 {
			m.Content = slices.Delete(m.Content, i, i+2)
		}
	}
}

// dropPresentKeys removes from adds, at all depths, the keys to which the file gives a value already.
func dropPresentKeys(adds, file *yaml.Node) {
	for i := len(adds.Content) - 2; i >= 0; i -= 2 {
		value := adds.Content[i+1]
		there := valueOfKey(file, adds.Content[i].Value)
		if there != nil && there.Kind == yaml.AliasNode {
			there = there.Alias
		}
		if there == nil || there.Tag == "!!null" {
			continue
		}

		areMappings := value.Kind == yaml.MappingNode && there.Kind == yaml.MappingNode
		if areMappings {
			dropPresentKeys(value, there)
		}
		if !areMappings || len(value.Content) == 0 {
			adds.Content = slices.Delete(adds.Content, i, i+2)
		}
	}
}

// mergeMappings returns into with the keys of from, at all depths.
func mergeMappings(into, from *yaml.Node) *yaml.Node {
	if into.Kind == yaml.AliasNode {
		into = into.Alias
	}
	if into.Kind != yaml.MappingNode || from.Kind != yaml.MappingNode {
		return from
	}

	all := *into
	all.Content = slices.Clone(into.Content)
	for i := 0; i+1 < len(from.Content); i += 2 {
		key := from.Content[i].Value
		value := from.Content[i+1]
		if there := valueOfKey(into, key); there != nil {
			value = mergeMappings(there, value)
		}
		setKey(&all, key, value)
	}
	return &all
}

// spellOutNulls keeps the encoder from writing {a: } as {a: ”}.
func spellOutNulls(n *yaml.Node) {
	if n.Tag == "!!null" {
		n.Value = "null"
	}
	for _, child := range n.Content {
		spellOutNulls(child)
	}
}
