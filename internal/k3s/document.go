package k3s

import (
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/yamlsyntax"
)

// MaxManifestBytes is the limit of a Spec's manifests in bytes, each and together, after their aliases are
// expanded. k3s has none.
const MaxManifestBytes = 16 << 20

// ErrManifestSize means that manifests are larger than MaxManifestBytes.
var ErrManifestSize = fmt.Errorf("manifests are larger than the limit of %d MiB, with their aliases expanded", MaxManifestBytes>>20)

// Manifest is what k3s finds in one file.
type Manifest struct {
	Objects []Object
	Bytes   int // the size of the text, and of what its aliases repeat
	// Incomplete names the first document that lacks apiVersion or kind, or is nil.
	Incomplete error
	// Misindented names the first line that is indented with no-break spaces, or is nil.
	Misindented error
	// LikelyMistake names the first object that will not do what its author meant, or is nil.
	LikelyMistake error
}

// surrogate matches the escape with which JSON writes half of a character such as an emoji.
var surrogate = regexp.MustCompile(`\\u[dD][89a-fA-F][0-9a-fA-F]{2}`)

// isJSON reports whether k3s would parse text as JSON.
func isJSON(text string) bool { return strings.HasPrefix(strings.TrimSpace(text), "{") }

// plainSlashes removes the optional escape of a slash from JSON, because the YAML parser lacks it.
var plainSlashes = strings.NewReplacer(`\\`, `\\`, `\/`, `/`).Replace

// ReadManifest reads YAML documents or JSON. Its error may quote the text.
func ReadManifest(text string) (Manifest, error) { return ReadManifestUpTo(text, math.MaxInt) }

// ErrTooManyObjects means that ReadManifestUpTo has stopped at its limit.
var ErrTooManyObjects = errors.New("the manifest has too many objects")

// ReadManifestUpTo is ReadManifest with a limit on the number of objects.
func ReadManifestUpTo(text string, maxObjects int) (Manifest, error) {
	if isJSON(text) {
		text = surrogate.ReplaceAllLiteralString(plainSlashes(text), `\ufffd`) // YAML has no such escape; the length stays the same
	}

	m := Manifest{Bytes: len(text)}
	sizes := expansion{}
	tags := yamlsyntax.NewTagFinder([]byte(text))
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var doc yaml.Node
		switch err := decoder.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return m, nil
		case err != nil:
			return Manifest{}, syntaxError(text, err)
		case len(doc.Content) == 0 || doc.Content[0].Tag == "!!null":
			continue
		}

		root := doc.Content[0]
		_, repeated := sizes.sizeOf(root)
		m.Bytes += repeated
		if m.Bytes-len(text) > MaxManifestBytes {
			return Manifest{}, ErrManifestSize
		}

		if space := yamlsyntax.SpecialIndent(root); space != nil && m.Misindented == nil {
			m.Misindented = fmt.Errorf("line %d: %s", space.Line, space.Message)
		}
		if dropped := tags.Dropped(root); len(dropped) > 0 && m.LikelyMistake == nil {
			m.LikelyMistake = fmt.Errorf("line %d: YAML drops the ! at the start of %s: put the whole value in quotes", dropped[0].Node.Line, dropped[0].Path)
		}
		for _, o := range objectsOf(root) {
			if m.LikelyMistake == nil {
				m.LikelyMistake = o.checkLikelyMistakes()
			}
			if o.Name != "" {
				m.Objects = append(m.Objects, o)
			}
		}
		if len(m.Objects) > maxObjects {
			return Manifest{}, ErrTooManyObjects
		}

		for _, key := range []string{"apiVersion", "kind"} {
			if m.Incomplete == nil && textOf(root, key) == "" {
				m.Incomplete = fmt.Errorf("line %d: the object has no %s", root.Line, key)
			}
		}
	}
}

// syntaxError describes an error of the YAML parser.
func syntaxError(text string, err error) error {
	if space := yamlsyntax.SpecialSpaceBehind([]byte(text), err); space != nil {
		return fmt.Errorf("line %d: %s", space.Line, space.Message)
	}
	return fmt.Errorf("is not YAML: %s", strings.TrimPrefix(err.Error(), "yaml: "))
}

// expansion holds the expanded size of each node with an anchor.
type expansion map[*yaml.Node]int

// sizeOf returns a node's expanded size, and how much of that comes from aliases. Both stop above MaxManifestBytes.
func (e expansion) sizeOf(n *yaml.Node) (size, repeated int) {
	const tooLarge = MaxManifestBytes + 1
	if n.Kind == yaml.AliasNode {
		size, known := e[n.Alias]
		if !known { // the alias is inside its own anchor
			size = tooLarge
		}
		return size, size
	}

	size = len(n.Value) + 1
	for _, child := range n.Content {
		s, r := e.sizeOf(child)
		size = min(size+s, tooLarge)
		repeated = min(repeated+r, tooLarge)
	}
	if n.Anchor != "" {
		e[n] = size
	}
	return size, repeated
}

// valueOf returns the value of a key in a mapping, or nil. It follows aliases and merge keys. Of two
// equal keys the last one counts, as in k3s: Helm charts produce such files.
func valueOf(n *yaml.Node, key string) *yaml.Node {
	n = resolveAlias(n)
	if n == nil || n.Kind != yaml.MappingNode {
		return nil
	}

	var merged []*yaml.Node
	for i := len(n.Content) - 2; i >= 0; i -= 2 {
		switch k, v := n.Content[i], resolveAlias(n.Content[i+1]); {
		case k.Value == key:
			return v
		case k.Tag == "!!merge" && v.Kind == yaml.SequenceNode:
			merged = append(merged, v.Content...)
		case k.Tag == "!!merge":
			merged = append(merged, v)
		}
	}

	for _, m := range merged {
		if v := valueOf(m, key); v != nil {
			return v
		}
	}
	return nil
}

func resolveAlias(n *yaml.Node) *yaml.Node {
	if n != nil && n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// textOf returns the text of a key in a mapping, or "".
func textOf(n *yaml.Node, key string) string {
	if v := valueOf(n, key); v != nil && v.Tag != "!!null" {
		return v.Value
	}
	return ""
}
