package spec

import (
	"reflect"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
)

// WithEditableFiles returns a Spec's text with each inlined file as a block of lines. InlineFiles puts a file on one line, to
// keep the line numbers. A text without such files is returned unchanged.
func WithEditableFiles(text []byte) []byte {
	var doc yaml.Node
	if yaml.Unmarshal(text, &doc) != nil || !unfoldFiles(&doc) {
		return text
	}

	// The encoder does not keep the white space of every block.
	editable, err := yamlnode.Encode(&doc, 2)
	if err != nil || !haveSameValues(text, editable) {
		return text
	}
	return editable
}

// unfoldFiles gives the block style to each quoted text of several lines, and to the lists and mappings around it. It reports
// whether it has found such a text.
func unfoldFiles(n *yaml.Node) (found bool) {
	if n.Style == yaml.DoubleQuotedStyle && strings.Contains(n.Value, "\n") {
		n.Style = yaml.LiteralStyle
		return true
	}
	if n.Tag == "!!merge" {
		n.Tag = "" // the encoder would print the tag
	}

	for _, item := range n.Content {
		if unfoldFiles(item) {
			n.Style &^= yaml.FlowStyle
			found = true
		}
	}
	return found
}

func haveSameValues(a, b []byte) bool {
	var first, second any
	return yaml.Unmarshal(a, &first) == nil && yaml.Unmarshal(b, &second) == nil && reflect.DeepEqual(first, second)
}
