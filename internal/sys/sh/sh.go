// Package sh quotes words for a POSIX shell.
package sh

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Quote quotes s as one shell word. The word is valid UTF-8 even if s is not, because a script may travel as text.
func Quote(s string) string {
	quoted := "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	if utf8.ValidString(quoted) {
		return quoted
	}

	var word strings.Builder
	for quoted != "" {
		r, size := utf8.DecodeRuneInString(quoted)
		if r == utf8.RuneError && size == 1 {
			fmt.Fprintf(&word, `'"$(printf '\%o')"'`, quoted[0])
		} else {
			word.WriteString(quoted[:size])
		}
		quoted = quoted[size:]
	}
	return word.String()
}

// Line returns a command line that passes each argument unchanged.
func Line(argv []string) string {
	words := make([]string, len(argv))
	for i, a := range argv {
		words[i] = Quote(a)
	}
	return strings.Join(words, " ")
}

// WithArgs returns the script after a line that sets $1, $2 and so on.
func WithArgs(script string, args ...string) string {
	return "set -- " + Line(args) + "\n" + script
}

// ReadableLine is like Line, but quotes only the words that need it, as a user would.
func ReadableLine(argv []string) string {
	words := make([]string, len(argv))
	for i, a := range argv {
		words[i] = Word(a)
	}
	return strings.Join(words, " ")
}

// Word quotes s if a shell would not pass it on unchanged.
func Word(s string) string {
	if s == "" || strings.ContainsAny(s, " \t\n'\"$&|;<>*?()`\\#~{}[]!") {
		return Quote(s)
	}
	return s
}

// Code is a part of a command line in which all words are quoted already.
type Code string

// Format is like fmt.Sprintf for a command line. Each argument of type string becomes one word.
func Format(format string, args ...any) string {
	quoted := slices.Clone(args)
	for i, arg := range args {
		if word, ok := arg.(string); ok {
			quoted[i] = Word(word)
		}
	}
	return fmt.Sprintf(format, quoted...)
}
