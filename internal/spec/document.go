package spec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/yamlsyntax"
)

// MaxBytes is the size of the largest Spec, with the files that it names. It applies to the text,
// and again after aliases and defaults are expanded. 10,000 guests take about 3 MiB of text.
const MaxBytes = 16 << 20

// nodeBytes is what a YAML node counts besides its text. It also bounds the number of nodes.
const nodeBytes = 4

// maxEntries bounds the memory of the YAML parser, which takes 2 GiB for MaxBytes of [a,a,…].
const maxEntries = 1_000_000

// estimateEntries counts lines and commas without parsing. It skips double quotes, which hold the inlined files.
func estimateEntries(data []byte) (n int) {
	quoted := false
	for i := 0; i < len(data); i++ {
		switch c := data[i]; {
		case c == '\n':
			n++
			quoted = false
		case c == '"':
			quoted = !quoted
		case c == '\\' && quoted:
			i++
		case c == ',' && !quoted:
			n++
		}
	}
	return n
}

// tooLargeFault returns the fault of a Spec past MaxBytes. when says how its size was counted.
func tooLargeFault(name, when string) Faults {
	return Faults{{File: name, Message: fmt.Sprintf("is larger than the limit of %d MiB%s", MaxBytes/MiB, when)}}
}

// origin says where the text of a Spec comes from. Some checks apply only to a new text, because a stored Spec must always open.
type origin int

const (
	storedText origin = iota
	newText
)

// parseDocument parses data as one YAML mapping, resolves its aliases and respells it. root is nil only
// if there are faults.
func parseDocument(name string, data []byte, from origin) (root *yaml.Node, dropped []yamlsyntax.DroppedTag, faults Faults) {
	if len(data) > MaxBytes {
		return nil, nil, tooLargeFault(name, "")
	}
	if estimateEntries(data) > maxEntries {
		return nil, nil, Faults{{File: name, Message: fmt.Sprintf("has more than %d lines and entries of lists", maxEntries)}}
	}
	if faults := checkBlockLimits(name, data); len(faults) > 0 && from == newText {
		return nil, nil, faults
	}

	root, second, err := yamlsyntax.Document(data)
	switch {
	case err != nil:
		return nil, nil, syntaxFaults(name, data, err)
	case root == nil:
		return nil, nil, Faults{{File: name, Message: "the file is empty: it must begin with apiVersion: " + APIVersion}}
	case isKubernetesObject(root):
		return nil, nil, Faults{{File: name, Message: "this is a Kubernetes manifest, not a Spec. Use kubectl apply, or add the file to k3s.manifests in your Spec"}}
	case second != nil:
		return nil, nil, Faults{{File: name, Line: second.Line, Column: second.Column,
			Message: "a Spec must be a single YAML document; remove the ---"}}
	}

	if m := yamlsyntax.SpecialIndent(root); m != nil && from == newText {
		return nil, nil, Faults{{File: name, Line: m.Line, Column: m.Column, Message: m.Message}}
	}

	r := resolver{file: name, size: map[*yaml.Node]int{}}
	size := r.resolve(root)
	if size > MaxBytes && len(r.faults) == 0 {
		return nil, nil, tooLargeFault(name, " once its aliases are expanded")
	}
	if len(r.faults) > 0 {
		return nil, nil, r.faults
	}
	if root.Kind != yaml.MappingNode {
		return nil, nil, Faults{{File: name, Line: root.Line, Column: root.Column,
			Message: fmt.Sprintf("%s is not a Spec: it must begin with apiVersion: %s", describeKind(root), APIVersion)}}
	}

	if faults := checkItemLimits(name, root); len(faults) > 0 && from == newText {
		return nil, nil, faults
	}

	dropped = droppedYAMLTags(data, root)
	root = respellKeys(root, "")
	if int64(size)+r.inheritedBytes(root) > MaxBytes {
		return nil, nil, tooLargeFault(name, " once defaults and the k3s settings are applied to each guest")
	}
	return root, dropped, nil
}

// isKubernetesObject reports whether a document is meant for kubectl. A Spec that only borrows Kubernetes's keys is not.
func isKubernetesObject(root *yaml.Node) bool {
	has := func(key string) bool { return valueAtPath(root, key) != nil }
	apiVersion := valueAtPath(root, "apiVersion")
	isForeign := apiVersion != nil && !strings.HasPrefix(apiVersion.Value, "homelab")
	return isForeign && has("kind") && (has("metadata") || has("items")) && !has("guests")
}

// inheritedBytes returns the total size of the guests' copies of the values that the Spec sets once.
func (r *resolver) inheritedBytes(root *yaml.Node) int64 {
	_, guests := child(root, "guests")
	if guests == nil || guests.Kind != yaml.MappingNode {
		return 0
	}

	var each int64
	if _, defaults := child(root, "defaults"); defaults != nil {
		each = int64(r.resolve(defaults))
	}
	if _, k := child(root, "k3s"); k != nil && k.Kind == yaml.MappingNode {
		for _, e := range entries(k) {
			if e.key.Value != "manifests" { // they are sent once
				each += int64(r.resolve(e.value))
			}
		}
	}
	return each * int64(max(0, len(entries(guests))-1))
}

// resolver replaces aliases with their targets, so that no other code has to handle them. The
// result shares nodes, so it must not be modified. size counts the fully expanded tree, to refuse a
// few lines that expand to gigabytes.
type resolver struct {
	file   string
	size   map[*yaml.Node]int // expanded bytes of each node; 0 while it is being counted
	faults Faults
}

func (r *resolver) resolve(n *yaml.Node) int {
	if size, seen := r.size[n]; seen {
		return size
	}

	r.size[n] = 0
	total := nodeBytes + len(n.Value)
	for i, child := range n.Content {
		if child.Kind == yaml.AliasNode {
			target := child.Alias
			if size, seen := r.size[target]; seen && size == 0 {
				r.faults = append(r.faults, Fault{File: r.file, Line: child.Line, Column: child.Column,
					Message: fmt.Sprintf("the alias *%s refers to itself", child.Value)})
				continue
			}
			n.Content[i] = target
			child = target
		}
		total = min(total+r.resolve(child), MaxBytes+1)
	}

	r.size[n] = total
	return total
}

// describeKind describes a node for an error message.
func describeKind(n *yaml.Node) string {
	switch n.Kind {
	case yaml.MappingNode:
		return "a mapping"
	case yaml.SequenceNode:
		return "a list"
	case yaml.ScalarNode:
		if n.Tag == "!!null" {
			return "nothing"
		}
		return showValue(n.Value)
	}
	return "something else"
}

// Line returns the line and column, counted from 1, of a path such as hosts.pve2.bridges.lan or
// guests.k3s-2.networks[0].ip. A value that a guest inherits is located in defaults. For a path
// that is not in the file, Line returns the position of the nearest parent. Only an empty path
// gives 0, 0.
func (s *Spec) Line(path string) (line, column int) {
	if s.root == nil || path == "" {
		return 0, 0
	}
	line, column, _ = locate(s.root, splitPath(s.SourceKey(path)))
	return line, column
}

// SourceKey returns the key under defaults from which a guest inherits a value. It returns any other path unchanged.
func (s *Spec) SourceKey(path string) string {
	keys := strings.SplitN(path, ".", 3)
	if s.root == nil || len(keys) < 3 || keys[0] != "guests" {
		return path
	}

	inherited := "defaults." + keys[2]
	_, _, inGuest := locate(s.root, splitPath(path))
	_, _, inDefaults := locate(s.root, splitPath(inherited))
	if inDefaults && !inGuest {
		return inherited
	}
	return path
}

// locate returns the position of the deepest segment that exists, and reports whether that is the
// last segment.
func locate(n *yaml.Node, segments []string) (line, column int, found bool) {
	line = n.Line
	column = n.Column
	for _, segment := range segments {
		key, value := child(n, segment)
		if value == nil {
			return line, column, false
		}
		n = value
		line = key.Line
		column = key.Column
	}
	return line, column, true
}

// valueAtPath returns the value at a path such as networks[0].ip, or nil. n may be nil.
func valueAtPath(n *yaml.Node, path string) *yaml.Node {
	for segment := range strings.FieldsFuncSeq(path, isPathSeparator) {
		if n != nil {
			_, n = child(n, segment)
		}
	}
	return n
}

func isPathSeparator(r rune) bool { return r == '.' || r == '[' || r == ']' }

// child returns one entry of a mapping or list. For a list, key and value are the same node.
func child(n *yaml.Node, segment string) (key, value *yaml.Node) {
	if n.Kind == yaml.SequenceNode {
		i, err := strconv.Atoi(segment)
		if err != nil || i < 0 || i >= len(n.Content) {
			return nil, nil
		}
		return n.Content[i], n.Content[i]
	}
	if n.Kind != yaml.MappingNode {
		return nil, nil
	}

	merges := false
	for i := 0; i+1 < len(n.Content); i += 2 {
		if key := n.Content[i]; key.Tag == "!!merge" {
			merges = true
		} else if key.Value == segment {
			return key, n.Content[i+1]
		}
	}

	if !merges {
		return nil, nil
	}
	for _, e := range entries(n) {
		if e.key.Value == segment {
			return e.key, e.value
		}
	}
	return nil, nil
}

// splitPath splits a path such as guests.k3s-2.networks[0].ip at its dots and brackets.
func splitPath(path string) []string {
	var segments []string
	for _, key := range splitKeys(path) {
		segments = append(segments, strings.FieldsFunc(key, func(r rune) bool { return r == '[' || r == ']' })...)
	}
	return segments
}

// splitKeys splits a path at its dots, except those within an image's name.
func splitKeys(path string) []string {
	keys := strings.Split(path, ".")
	for keys[0] == "images" && len(keys) > 2 && strings.IndexAny(keys[2], "0123456789") == 0 {
		keys = slices.Replace(keys, 1, 3, keys[1]+"."+keys[2])
	}
	return keys
}

type entry struct{ key, value *yaml.Node }

// entries returns a mapping's entries with merge keys (<<) expanded. The mapping's own keys win,
// and then the keys of the earliest merged mapping.
func entries(n *yaml.Node) []entry {
	plain := make([]entry, 0, len(n.Content)/2)
	var merged []*yaml.Node
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if key.Tag != "!!merge" {
			plain = append(plain, entry{key, value})
			continue
		}
		if value.Kind == yaml.SequenceNode {
			merged = append(merged, value.Content...)
		} else {
			merged = append(merged, value)
		}
	}

	if len(merged) == 0 {
		return plain
	}
	have := map[string]bool{}
	for _, e := range plain {
		have[e.key.Value] = true
	}
	for _, m := range merged {
		if m.Kind != yaml.MappingNode {
			continue // reader.readMapping reports this fault
		}
		for _, e := range entries(m) {
			if !have[e.key.Value] {
				have[e.key.Value] = true
				plain = append(plain, e)
			}
		}
	}
	return plain
}

// syntaxFaults converts a YAML syntax error to faults that say what to correct.
func syntaxFaults(name string, data []byte, err error) (faults Faults) {
	isTop := func(key string) bool {
		return slices.ContainsFunc(Keys, func(k Key) bool { return strings.HasPrefix(k.Path+".", key+".") })
	}
	for _, m := range yamlsyntax.Explain(data, err, isTop) {
		faults = append(faults, Fault{File: name, Line: m.Line, Column: m.Column, Message: m.Message})
	}
	return faults
}
