// Package guesttest is what a guest for tests answers, as far as a shell in it is
// concerned; its SSH server is sshtest's.
package guesttest

import (
	"bufio"
	"bytes"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/sshexec/sshtest"
)

// Script gives the script that a command line runs as root, and whether it does: with
// `sudo -n sh -c 'SCRIPT'` or, where the script has no input, through a pipe.
func Script(c sshtest.Command) (string, bool) {
	quoted, ok := strings.CutPrefix(c.Line, "sudo -n sh -c '")
	if !ok {
		quoted, ok = strings.CutPrefix(strings.TrimSuffix(c.Line, " | sudo -n sh"), `printf '{\n%s\n}\n' '`)
	}
	if !ok || !strings.HasSuffix(quoted, "'") {
		return "", false
	}
	return strings.ReplaceAll(strings.TrimSuffix(quoted, "'"), `'\''`, "'"), true
}

// Sections prints what a script of internal/k3s prints for the named sections.
type Sections struct{ bytes.Buffer }

// Add adds a section with its text and exit code.
func (s *Sections) Add(name, text string, exit string) {
	s.WriteString("@@hl begin " + name + "\n" + text + "\n@@hl end " + name + " " + exit + "\n")
}

// Of leaves those sections that a script asks for.
func (s *Sections) Of(script string) []byte {
	var out []byte
	for _, section := range strings.Split("\n"+s.String(), "\n@@hl begin ")[1:] {
		name, _, _ := strings.Cut(section, "\n")
		if strings.Contains(script, "section "+name+" ") {
			out = append(out, "@@hl begin "+strings.TrimSuffix(section, "\n")+"\n"...)
		}
	}
	return out
}

// Parse reads a private key in PEM.
func Parse(t testing.TB, private string) ssh.Signer {
	t.Helper()
	signer, err := ssh.ParsePrivateKey([]byte(private))
	if err != nil {
		t.Fatal(err)
	}
	return signer
}

// Keeping answers like run, and also serves a shell that stays open: run gets each of its scripts as a command.
func Keeping(run func(sshtest.Command) int) func(sshtest.Command) int {
	return func(c sshtest.Command) int {
		_, end, kept := strings.Cut(c.Line, "; done' hl-agent ")
		if !kept {
			return run(c)
		}
		for lines := bufio.NewScanner(c.Stdin); lines.Scan(); {
			script := strings.ReplaceAll(lines.Text(), `'"$nl"'`, "\n")
			exit := run(sshtest.Command{Line: "sudo -n sh -c " + script, Stdin: strings.NewReader(""), Stdout: c.Stdout, Stderr: c.Stdout})
			fmt.Fprintf(c.Stdout, "\n%s %d\n", end, exit)
		}
		return 0
	}
}
