package importer

import (
	"fmt"
	"regexp"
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

// Entries returns the guests' entries for the key guests, below a comment with all other keys that they need.
func (im *Import) Entries() (string, error) { return im.entries(im.adds) }

// entries is Entries for some sections of the additions.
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

// sectionYAML returns a top-level key of the additions as YAML. The notes of the guests become comments.
func (im *Import) sectionYAML(key string, indent int) (string, error) {
	value := valueOfKey(im.adds, key)
	if key == "guests" {
		for _, g := range im.Guests {
			earlier := xslices.Without(g.comments, func(line string) bool { return slices.Contains(g.Notes, line) })
			value.Content[keyIndex(value, g.Name)].HeadComment = strings.Join(append(earlier, g.Notes...), "\n")
		}
	}
	one := mappingNode()
	setKey(one, key, value)
	text, err := yamlnode.Encode(one, indent)
	return string(text), err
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

// Merged returns the file with the additions.
func (im *Import) Merged() (string, error) {
	guests, rest, err := im.yamlAdditions()
	v := valueOfKey(im.file.root, "guests")
	if err == nil && v != nil && v.Style&yaml.FlowStyle != 0 {
		return "", fmt.Errorf("%s:%d: guests are all on one line; write each guest on lines of its own", im.file.Name, v.Line)
	}

	old := string(im.file.Text)
	if old != "" && !strings.HasSuffix(old, "\n") {
		old += "\n"
	}
	end := documentEnd.FindString(old)
	old = strings.TrimSuffix(old, end)

	if n := im.InsertionLine(); n > 0 {
		lines := strings.SplitAfter(old, "\n")
		return strings.Join(lines[:n], "") + guests + strings.Join(lines[n:], "") + rest + end, err
	}
	return old + guests + rest + end, err
}

// documentEnd matches a closing --- or ..., with the comments after it. Additions belong above it.
var documentEnd = regexp.MustCompile(`(?m)^(---|\.\.\.)(\s|#.*|^---|^\.\.\.)*\z`)
