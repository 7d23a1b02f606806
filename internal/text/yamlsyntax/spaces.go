package yamlsyntax

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// Text that is copied from a web page may be indented with no-break spaces. To YAML, they are ordinary characters. The result
// is a syntax error, or a valid document with another structure. Inside a value they are correct, and are not reported.

// isSpecialSpace reports whether r looks like a space, but is none to YAML.
func isSpecialSpace(r rune) bool { return r != ' ' && unicode.Is(unicode.Zs, r) }

func specialSpaceMistake(line, column int, r rune) *Mistake {
	message := fmt.Sprintf("a no-break space or a similar character (%U) cannot indent or separate in YAML: replace each one with a plain space", r)
	return &Mistake{Line: line, Column: column, Message: message}
}

// SpecialIndent returns the first line of a parsed document that is indented with special spaces, or nil.
func SpecialIndent(n *yaml.Node) *Mistake {
	for i, child := range n.Content {
		// A value on the line of its key, or after a dash, may begin with any character.
		isKey := n.Kind == yaml.MappingNode && i%2 == 0
		isBelowKey := n.Kind == yaml.MappingNode && !isKey && child.Line > n.Content[i-1].Line
		isPlain := child.Kind == yaml.ScalarNode && child.Style == 0

		first, _ := utf8.DecodeRuneInString(child.Value)
		if isPlain && isSpecialSpace(first) && (isKey || isBelowKey) {
			return specialSpaceMistake(child.Line, child.Column, first)
		}
		if mistake := SpecialIndent(child); mistake != nil {
			return mistake
		}
	}
	return nil
}

// SpecialSpaceBehind returns the special space that causes a syntax error, or nil if the error has another cause.
func SpecialSpaceBehind(data []byte, err error) *Mistake {
	if !bytes.ContainsFunc(data, isSpecialSpace) || !isValidStream(bytes.Map(toPlainSpace, data)) {
		return nil
	}

	// The parser notices the mistake in its line, or shortly before or after it.
	lines := Lines(data)
	noticed, _ := locateSyntax(lines, err)
	distance := func(line int) int { return max(line-noticed, noticed-line) }

	var nearest *Mistake
	for i, line := range lines {
		at := bytes.IndexFunc(line, isSpecialSpace)
		if at >= 0 && (nearest == nil || distance(i+1) < distance(nearest.Line)) {
			r, _ := utf8.DecodeRune(line[at:])
			nearest = specialSpaceMistake(i+1, utf8.RuneCount(line[:at])+1, r)
		}
	}
	return nearest
}

func toPlainSpace(r rune) rune {
	if isSpecialSpace(r) {
		return ' '
	}
	return r
}

// isValidStream reports whether all documents of a text are valid YAML.
func isValidStream(data []byte) bool {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	for {
		if err := decoder.Decode(new(yaml.Node)); err != nil {
			return errors.Is(err, io.EOF)
		}
	}
}
