package cli

import (
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestFileNamesCannotControlTheTerminal(t *testing.T) {
	for name, want := range map[string]string{
		"it's a café.jpg": "it's a café.jpg",
		"a\nb\x1b[31m":    `"a\nb\x1b[31m"`,
		"caf\xe9":         `"caf\xe9"`,
		"\u202egpj.exe":   `"\u202egpj.exe"`,
	} {
		expect.Equal(t, "name", escapeName(name), want)
	}
}
