package terminal

import (
	"encoding/json"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/human"
)

// Print writes v as JSON or YAML, or calls table.
func (t *Terminal) Print(v any, table func()) error {
	switch t.Format {
	case "json":
		enc := json.NewEncoder(t.Out)
		enc.SetIndent("", "  ")
		enc.SetEscapeHTML(false)
		return enc.Encode(v)
	case "yaml":
		return t.printYAML(v)
	}
	table()
	return nil
}

// Printf writes formatted text to standard output.
func (t *Terminal) Printf(format string, a ...any) { fmt.Fprintf(t.Out, format, a...) }

// Println writes a line to standard output.
func (t *Terminal) Println(a ...any) { fmt.Fprintln(t.Out, a...) }

// printYAML writes v as YAML, with the field names and order of its JSON.
func (t *Terminal) printYAML(v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	var node yaml.Node
	if err := yaml.Unmarshal(data, &node); err != nil {
		return err
	}
	setPlainStyle(&node)

	enc := yaml.NewEncoder(t.Out)
	enc.SetIndent(2)
	if err := enc.Encode(&node); err != nil {
		return err
	}
	return enc.Close()
}

// setPlainStyle drops JSON's brackets and the quotes that YAML does not need.
func setPlainStyle(n *yaml.Node) {
	n.Style = 0
	for _, c := range n.Content {
		setPlainStyle(c)
	}
}

// Colours show a state, and always accompany a word that says the same.
const (
	Red    = "31"
	Green  = "32"
	Yellow = "33"
	Dim    = "2"
)

// Paint colours a text if the terminal supports colours.
func (t *Terminal) Paint(code, text string) string {
	if !t.colour || code == "" {
		return text
	}
	return "\x1b[" + code + "m" + text + "\x1b[0m"
}

// FormatUsage formats a part of a size, such as "9.1/31 GiB".
func FormatUsage(b, of int64) string {
	number, unit, _ := strings.Cut(human.Size(b), " ")
	total, totalUnit, _ := strings.Cut(human.Size(of), " ")
	if unit == totalUnit {
		return number + "/" + total + " " + unit
	}
	return human.Size(b) + "/" + human.Size(of)
}

// EmptyIfNil replaces a nil slice with an empty one, so that JSON shows [] and not null.
func EmptyIfNil[T any](in []T) []T {
	if in == nil {
		return []T{}
	}
	return in
}

// Plural formats a number with its noun.
func Plural(n int, one, many string) string {
	if n == 1 {
		return fmt.Sprintf("1 %s", one)
	}
	return fmt.Sprintf("%d %s", n, many)
}

// ClearScreen clears the terminal and moves the cursor to the top.
const ClearScreen = "\x1b[H\x1b[2J"
