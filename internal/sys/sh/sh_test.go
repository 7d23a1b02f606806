package sh

import (
	"os/exec"
	"testing"
)

func TestShellReadsEachWordUnchanged(t *testing.T) {
	argv := []string{"printf", "%s|", "", "a b", "it's", `$HOME "x" \n`, "`id`; rm -rf /", "two\nlines", "-n", "*"}
	out, err := exec.Command("sh", "-c", Line(argv)).Output()
	if err != nil {
		t.Fatalf("run the line: %v", err)
	}
	if got, want := string(out), "|a b|it's|"+`$HOME "x" \n`+"|`id`; rm -rf /|two\nlines|-n|*|"; got != want {
		t.Errorf("output = %q, want %q", got, want)
	}
}

func TestWordsAreQuotedOnlyIfNeeded(t *testing.T) {
	if got, want := ReadableLine([]string{"qm", "set", "201", "--description", "it's mine", ""}), `qm set 201 --description 'it'\''s mine' ''`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
