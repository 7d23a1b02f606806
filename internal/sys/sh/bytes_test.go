package sh

import (
	"os/exec"
	"testing"
	"unicode/utf8"
)

func TestQuotedBytesAreTextAndReachAProgramUnchanged(t *testing.T) {
	const name = "it's caf\xe9\xff é\n"
	script := "printf %s " + Quote(name)

	got, err := exec.CommandContext(t.Context(), "sh", "-c", script).Output()
	if err != nil || string(got) != name || !utf8.ValidString(script) {
		t.Errorf("%q prints %q, %v; want %q from valid UTF-8", script, got, err, name)
	}
}
