package spec

import (
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/yamlsyntax"
)

// droppedMark does not quote the value, which may be a password.
const droppedMark = "YAML drops the ! at the start of this value: put the whole value in quotes"

// droppedYAMLTags returns the values of a Spec that have lost a !. What is under x- counts only where an alias uses it.
func droppedYAMLTags(data []byte, root *yaml.Node) []yamlsyntax.DroppedTag {
	used := mappingAt(root)
	for _, e := range entries(root) {
		if !strings.HasPrefix(e.key.Value, "x-") {
			used.Content = append(used.Content, e.key, e.value)
		}
	}
	return yamlsyntax.NewTagFinder(data).Dropped(used)
}

// checkInnerTags notes each ! that is lost in a value whose text is YAML itself.
func (r *reader) checkInnerTags(n *yaml.Node, path string) {
	if !strings.Contains(n.Value, "!") {
		return
	}
	text := []byte(n.Value)
	root, _, _ := yamlsyntax.Document(text) // the reader of the value reports its syntax
	if root == nil {
		return
	}
	for _, tag := range yamlsyntax.NewTagFinder(text).Dropped(root) {
		r.misread = append(r.misread, r.newFault(n, path, "line %d: %s: %s", tag.Node.Line, tag.Path, droppedMark))
	}
}
