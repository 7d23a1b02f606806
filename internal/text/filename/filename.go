// Package filename writes the names of a guest's files as text, and reads that text again.
//
// A name can have any bytes, but a terminal and the protocol need printable UTF-8. Other names are quoted as in Go, each part of a path
// by itself. Paths travel in that form, and only the host agent turns them into bytes.
package filename

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Quote returns a path in which those names are quoted that could control a terminal, are not UTF-8, or look quoted.
func Quote(path string) string {
	names := strings.Split(path, "/")
	for i, name := range names {
		if !utf8.ValidString(name) || strings.ContainsFunc(name, controlsTerminal) || unquoteName(name) != name {
			names[i] = strconv.Quote(name)
		}
	}
	return strings.Join(names, "/")
}

func controlsTerminal(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
}

// Unquote is the reverse of Quote.
func Unquote(path string) string {
	names := strings.Split(path, "/")
	for i, name := range names {
		names[i] = unquoteName(name)
	}
	return strings.Join(names, "/")
}

// unquoteName leaves quotation marks without an escape alone, because Quote does not write them.
func unquoteName(name string) string {
	if !strings.HasPrefix(name, `"`) || !strings.Contains(name, `\`) {
		return name
	}
	if plain, err := strconv.Unquote(name); err == nil && !strings.ContainsAny(plain, "/\x00") {
		return plain
	}
	return name
}

// Normalize returns a path as Quote writes it. A person may have typed it with or without quotes.
func Normalize(path string) string { return Quote(Unquote(path)) }
