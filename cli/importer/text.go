package importer

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
	"github.com/homeiac/homelab/internal/xslices"
)

// Text returns the additions to the file: the guests, and what they need. It omits the key guests if the file has
// it.
func (im *Import) Text() (string, error) {
	guests, rest, err := im.yamlAdditions()
	return guests + rest, err
}

// yamlAdditions returns the YAML to add to the Spec: entries for its existing "guests:" key, and new top-level sections.
func (im *Import) yamlAdditions() (guests, rest string, err error) {
	existing := mappingNode()
	for i := 0; i+1 < len(im.adds.Content); i += 2 {
		key := im.adds.Content[i].Value
		value := im.adds.Content[i+1]
		if valueOfKey(im.file.root, key) != nil {
			setKey(existing, key, value)
			continue
		}

		section, err := im.sectionYAML(key, 2)
		if err != nil {
			return "", "", err
		}
		if value.Kind == yaml.MappingNode {
			section = "\n" + section
		}
		rest += section
	}

	guests, err = im.entries(existing)
	return guests, rest, err
}

// entries returns the guests' entries for the key guests, below a comment with the keys that they need in the other sections.
func (im *Import) entries(sections *yaml.Node) (string, error) {
	var guests, missing string
	for i := 0; i+1 < len(sections.Content); i += 2 {
		var text string
		var err error
		if key := sections.Content[i].Value; key == "guests" {
			text, err = im.sectionYAML(key, im.guestIndent())
			_, guests, _ = strings.Cut(text, "\n")
		} else {
			text, err = im.sectionYAML(key, 2)
			missing += text
		}
		if err != nil {
			return "", err
		}
	}

	if missing == "" {
		return guests, nil
	}
	missing = strings.ReplaceAll(strings.TrimSpace(missing), "\n", "\n#   ")
	return fmt.Sprintf("# These guests need keys that %s does not have yet. Add them there:\n#   %s\n%s", im.file.Name, missing, guests), nil
}

// sectionYAML returns a top-level key of the additions as YAML.
func (im *Import) sectionYAML(key string, indent int) (string, error) {
	one := mappingNode()
	setKey(one, key, valueOfKey(im.adds, key))
	text, err := yamlnode.Encode(one, indent)
	return string(text), err
}

// writeNotes puts the notes of each guest into a comment above its entry.
func (im *Import) writeNotes() {
	guests := valueOfKey(im.adds, "guests")
	for _, g := range im.Guests {
		earlier := xslices.Without(g.comments, func(line string) bool { return slices.Contains(g.Notes, line) })
		guests.Content[keyIndex(guests, g.Name)].HeadComment = strings.Join(append(earlier, g.Notes...), "\n")
	}
}

// guestIndent returns the indentation of the file's guests.
func (im *Import) guestIndent() int {
	if guests := valueOfKey(im.file.root, "guests"); guests != nil && len(guests.Content) > 0 && guests.Content[0].Column > 1 {
		return guests.Content[0].Column - 1
	}
	return 2
}

// HasFaults reports whether the Spec still has faults that the user must correct.
func (im *Import) HasFaults() bool { return im.hasFaults }

// InsertionLine returns the line of the file below which the guests belong, or 0 for the end.
func (im *Import) InsertionLine() int {
	i := keyIndex(im.file.root, "guests")
	if i < 0 || i+2 >= len(im.file.root.Content) {
		return 0
	}
	// The comments right above the next key belong to that key.
	lines := strings.Split(string(im.file.Text), "\n")
	n := im.file.root.Content[i+2].Line - 1
	for n > im.file.root.Content[i].Line && (lines[n-1] == "" || strings.HasPrefix(lines[n-1], "#")) {
		n--
	}
	return n
}
