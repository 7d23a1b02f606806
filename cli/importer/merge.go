package importer

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/guestos/cloudinit/yamlnode"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/yamlsyntax"
)

// Merged returns the file with the additions in its sections. It returns an error in place of an invalid Spec.
func (im *Import) Merged() (string, error) {
	text, err := im.Text()
	if err == nil && len(im.file.root.Content) > 0 {
		text, err = addToFile(im.file, im.adds)
	} else {
		text = string(im.file.Text) + text
	}
	if err != nil {
		return "", err
	}

	if _, faults := spec.Parse(im.file.Name, []byte(text)); len(faults) > 0 {
		return "", fmt.Errorf("%s was not written, because it would have errors:\n%w", im.file.Name, faults.Err())
	}
	return text, nil
}

// documentEnd matches a closing --- or ..., with the comments after it. Additions belong above it.
var documentEnd = regexp.MustCompile(`(?m)^(---|\.\.\.)(\s|#.*|^---|^\.\.\.)*\z`)

// document is the text of a file, to which lines are added. The YAML encoder would not preserve its layout.
type document struct {
	name  string
	lines []string
}

func addToFile(file File, adds *yaml.Node) (string, error) {
	root, _, err := yamlsyntax.Document(file.Text)
	if err != nil {
		return "", err
	}
	if root.Style&yaml.FlowStyle != 0 {
		return "", fmt.Errorf("%s is one mapping in braces; write each section on lines of its own", file.Name)
	}

	text := strings.TrimSuffix(string(file.Text), "\n") + "\n"
	end := documentEnd.FindString(text)
	d := &document{file.Name, slices.Collect(strings.Lines(strings.TrimSuffix(text, end)))}
	err = d.addToBlock(root, adds, len(d.lines))
	return strings.Join(d.lines, "") + end, err
}

// addToBlock adds keys to a block mapping that ends with the line end. It works upwards, so that the line numbers stay valid.
func (d *document) addToBlock(block, adds *yaml.Node, end int) error {
	for i := len(adds.Content) - 2; i >= 0; i -= 2 {
		if keyIndex(block, adds.Content[i].Value) >= 0 {
			continue
		}
		if err := d.replace(end, end, block.Column-1, adds.Content[i:i+2]...); err != nil {
			return err
		}
		if isSection := block.Column == 1; isSection {
			d.lines = slices.Insert(d.lines, end, "\n")
		}
	}

	for i := len(block.Content) - 2; i >= 0; i -= 2 {
		key := block.Content[i]
		if more := valueOfKey(adds, key.Value); more != nil {
			if err := d.addToEntry(key, block.Content[i+1], more, d.lastLine(key, end)); err != nil {
				return err
			}
		}
		end = key.Line - 1
	}
	return nil
}

// addToEntry adds to the value of a key. The entry ends with the line end.
func (d *document) addToEntry(key, value, adds *yaml.Node, end int) error {
	indent := key.Column - 1
	switch {
	case value.Anchor != "", value.Kind == yaml.AliasNode, valueOfKey(value, "<<") != nil:
		return fmt.Errorf("%s:%d: %s needs more keys, but is shared through a YAML anchor; write it out, or omit --write", d.name, key.Line, key.Value)
	case value.Kind == yaml.MappingNode && value.Style&yaml.FlowStyle == 0:
		return d.addToBlock(value, adds, end)
	case value.Tag == "!!null" && value.Value == "" && adds.Kind == yaml.MappingNode:
		return d.replace(end, end, indent+2, adds.Content...)
	}

	for end > key.Line && isBlankOrComment(d.lines[end-1]) {
		end--
	}
	spellOutNulls(value)
	merged := mergeMappings(value, adds)
	if key.Value == "guests" { // the notes need lines of their own
		merged = &yaml.Node{Kind: yaml.MappingNode, Content: slices.Concat(value.Content, adds.Content)}
	}
	merged.FootComment = ""
	return d.replace(key.Line-1, end, indent, &yaml.Node{Kind: yaml.ScalarNode, Value: key.Value, LineComment: key.LineComment}, merged)
}

// replace puts keys with their values in the place of the lines after from, up to the line to.
func (d *document) replace(from, to, indent int, content ...*yaml.Node) error {
	text, err := yamlnode.Encode(&yaml.Node{Kind: yaml.MappingNode, Content: content}, 2)
	var lines []string
	for line := range strings.Lines(string(text)) {
		if line != "\n" {
			line = strings.Repeat(" ", indent) + line
		}
		lines = append(lines, line)
	}
	d.lines = slices.Replace(d.lines, from, to, lines...)
	return err
}

// lastLine returns the last line of a key's entry, at most end. Comments that are not indented below the key belong to the next one.
func (d *document) lastLine(key *yaml.Node, end int) int {
	for end > key.Line {
		line := d.lines[end-1]
		isIndented := strings.TrimSpace(line) != "" && strings.HasPrefix(line, strings.Repeat(" ", key.Column))
		if isIndented || !isBlankOrComment(line) {
			break
		}
		end--
	}
	return end
}

func isBlankOrComment(line string) bool {
	line = strings.TrimSpace(line)
	return line == "" || line[0] == '#'
}
