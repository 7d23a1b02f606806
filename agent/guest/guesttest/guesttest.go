// Package guesttest simulates the shell of a guest for tests. Package sshtest provides the SSH
// server.
package guesttest

import (
	"bufio"
	"bytes"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
)

// Script extracts the script that a command line runs as root, and reports whether there is one. It
// recognises `sudo -n sh -c 'SCRIPT'`, and the piped form for scripts without stdin.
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

// Sections builds the sectioned output that the scripts of internal/k3s print.
type Sections struct{ bytes.Buffer }

// Add adds a section with its text and exit code.
func (s *Sections) Add(name, text string, exit string) {
	s.WriteString("@@hl begin " + name + "\n" + text + "\n@@hl end " + name + " " + exit + "\n")
}

// RequestedBy returns only the sections that the script requests.
func (s *Sections) RequestedBy(script string) []byte {
	var out []byte
	for _, section := range strings.Split("\n"+s.String(), "\n@@hl begin ")[1:] {
		name, _, _ := strings.Cut(section, "\n")
		if strings.Contains(script, "section "+name+" ") {
			out = append(out, "@@hl begin "+strings.TrimSuffix(section, "\n")+"\n"...)
		}
	}
	return out
}

// ParseKey parses a PEM private key, and fails the test on error.
func ParseKey(t testing.TB, private string) ssh.Signer {
	t.Helper()
	signer, err := ssh.ParsePrivateKey([]byte(private))
	if err != nil {
		t.Fatal(err)
	}
	return signer
}

// WithCachedShells wraps run so that it also serves the open shells of Shell.EnableReuse. run gets each of their
// scripts as a command.
func WithCachedShells(run func(sshtest.Command) int) func(sshtest.Command) int {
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
