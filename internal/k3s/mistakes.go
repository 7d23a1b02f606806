package k3s

import (
	"fmt"
	"hash/maphash"
	"strings"

	"go.yaml.in/yaml/v3"
)

// checkLikelyMistakes returns why an object will not do what its author meant, or nil. It quotes no value, because the
// object may be a Secret.
func (o Object) checkLikelyMistakes() error {
	n := resolveAlias(o.node)
	if second := secondKind(n); second != nil {
		return fmt.Errorf("line %d: kind appears twice, so only the last object is deployed; put --- between objects", second.Line)
	}
	if t := templateIn(n); t != nil {
		return fmt.Errorf("line %d: {{ }} templates are not rendered, so k3s cannot deploy the file; write the value itself", t.Line)
	}

	_, guarded := guardInsertion(o)
	switch {
	case o.Name == "" && !strings.HasSuffix(o.Kind, "List"):
		return fmt.Errorf("line %d: the object has no metadata.name, which k3s needs to deploy it", n.Line)
	case valueOf(valueOf(n, "sops"), "mac") != nil && o.Kind != "SopsSecret": // an operator decrypts that kind
		return fmt.Errorf("line %d: the object is encrypted with SOPS, and k3s does not decrypt it: leave it to Flux, or name a decrypted file", n.Line)
	case o.ID().StoresData() && !guarded && valueOf(valueOf(o.metadata, "labels"), PruneLabel) == nil:
		return fmt.Errorf("line %d: %s cannot be labelled to prevent its deletion by k3s; write its metadata and labels as mappings without anchors", n.Line, o.ID())
	}
	return nil
}

// secondKind returns the second key "kind" of a mapping, or nil.
func secondKind(n *yaml.Node) *yaml.Node {
	seen := false
	for i := 0; i < len(n.Content); i += 2 {
		if key := n.Content[i]; key.Value == "kind" {
			if seen {
				return key
			}
			seen = true
		}
	}
	return nil
}

// templateIn returns the first {{ x }} without quotes, or nil. YAML reads it as a mapping whose key is a mapping.
func templateIn(n *yaml.Node) *yaml.Node {
	for i, child := range n.Content {
		if n.Kind == yaml.MappingNode && i%2 == 0 && child.Kind == yaml.MappingNode {
			return child
		}
		if t := templateIn(child); t != nil {
			return t
		}
	}
	return nil
}

var digestSeed = maphash.MakeSeed()

// Digest returns a hash of the object's keys and values, without comments and layout. It is valid only
// within this process.
func (o Object) Digest() uint64 {
	var h maphash.Hash
	h.SetSeed(digestSeed)
	var write func(n *yaml.Node)
	write = func(n *yaml.Node) {
		n = resolveAlias(n)
		_, _ = h.WriteString(n.Value) // never fails
		for _, child := range n.Content {
			write(child)
		}
		_ = h.WriteByte(0)
	}
	write(o.node)
	return h.Sum64()
}
