package firstspec

import (
	"fmt"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// specText writes a Spec line by line, with a note beside each.
type specText struct {
	strings.Builder
	commented bool // the whole section is commented out
}

const noteColumn = 44

// put writes a line. A line whose value is not known is commented out, as an example.
func (w *specText) put(indent int, known bool, text, note string) {
	line := strings.Repeat("  ", indent)
	switch {
	case w.commented:
		line = "# " + line
	case !known:
		line += "# "
	}
	line += text
	if note != "" {
		line = fmt.Sprintf("%-*s # %s", noteColumn, line, note)
	}
	w.WriteString(line + "\n")
}

// endSection writes the empty line after a section.
func (w *specText) endSection() {
	w.commented = false
	w.WriteByte('\n')
}

// putNested writes a comment that remains a comment when the user uncomments its section.
func (w *specText) putNested(indent int, text string) { w.put(indent, true, "# "+text, "") }

// yamlString quotes a text if YAML would read it as another type, such as null, 007 or 2026-01-01.
func yamlString(text string) string {
	var v any
	if err := yaml.Unmarshal([]byte(text), &v); err != nil || v != any(text) {
		return strconv.Quote(text)
	}
	return text
}
