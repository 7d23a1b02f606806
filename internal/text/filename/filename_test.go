package filename

import (
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/test/expect"
)

func TestOnlyNamesThatCouldMisleadAreQuoted(t *testing.T) {
	for name, want := range map[string]string{
		"it's a café.jpg":   "it's a café.jpg",
		"9.41\u202fAM.png":  "9.41\u202fAM.png",
		`"title"`:           `"title"`,
		"2026/a\nb\x1b[31m": `2026/"a\nb\x1b[31m"`,
		"caf\xe9/menu":      `"caf\xe9"/menu`,
		"\u202egpj.exe":     `"\u202egpj.exe"`,
		`"a\n"`:             `"\"a\\n\""`,
	} {
		expect.Equal(t, "the quoted name", Quote(name), want)
	}
}

func TestEachQuotedPathIsReadBack(t *testing.T) {
	parts := rapid.SampledFrom([]string{`"`, `\`, "n", "x2f", "/", "\n", "\xff", "\u202e", "\u202f", " "})
	rapid.Check(t, func(t *rapid.T) {
		path := strings.Join(rapid.SliceOf(parts).Draw(t, "parts"), "")
		quoted := Quote(path)
		if Unquote(quoted) != path || Normalize(quoted) != quoted || !utf8.ValidString(quoted) || strings.ContainsFunc(quoted, controlsTerminal) {
			t.Fatalf("%q is printed as %q, and read as %q", path, quoted, Unquote(quoted))
		}
	})
}
