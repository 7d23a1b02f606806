// Package sh quotes words for a POSIX shell.
package sh

import "strings"

// Quote quotes s as one shell word.
func Quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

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
		words[i] = a
		if a == "" || strings.ContainsAny(a, " \t\n'\"$&|;<>*?()`\\#~") {
			words[i] = Quote(a)
		}
	}
	return strings.Join(words, " ")
}
