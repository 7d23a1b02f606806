// Package remotetest fakes the root shell of a host: an SSH server that passes commands to a Go function.
package remotetest

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
)

// Command is one command line that the host is asked to run.
type Command struct {
	// Argv are its words as a shell reads them.
	Argv           []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
}

// Server is the host's sshd. Its fields may be changed under Lock.
type Server struct {
	*sshtest.Server
	// Run handles a command and returns its exit code. `id -u` is answered without it.
	Run func(Command) int
	// UID is the user id after the login. The default is 0.
	UID string
}

// Start starts a server on 127.0.0.1 that stops at the end of the test. Without keys, it generates a host key.
func Start(t testing.TB, keys ...ssh.Signer) *Server {
	t.Helper()
	s := &Server{Server: sshtest.Start(t, keys...), UID: "0"}
	s.Lock()
	defer s.Unlock()
	s.Server.Run = s.run
	return s
}

// NewIdentityFile writes a new private key file, and authorizes the key on the server. passphrase may be empty.
func (s *Server) NewIdentityFile(t testing.TB, passphrase string) (file string) {
	t.Helper()
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	var block *pem.Block
	if passphrase == "" {
		block, err = ssh.MarshalPrivateKey(private, "")
	} else {
		block, err = ssh.MarshalPrivateKeyWithPassphrase(private, "", []byte(passphrase))
	}
	if err != nil {
		t.Fatal(err)
	}

	file = filepath.Join(t.TempDir(), "id")
	if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
		t.Fatal(err)
	}

	s.Lock()
	defer s.Unlock()
	s.Authorized = append(s.Authorized, sshtest.Signer(t, private).PublicKey())
	return file
}

func (s *Server) run(c sshtest.Command) int {
	argv, err := splitShellWords(c.Line)
	if err != nil {
		_, _ = io.WriteString(c.Stderr, err.Error()+"\n")
		return 2
	}

	s.Lock()
	run := s.Run
	uid := s.UID
	s.Unlock()

	switch {
	case strings.Join(argv, " ") == "id -u":
		_, _ = io.WriteString(c.Stdout, uid+"\n")
		return 0
	case run == nil:
		_, _ = io.WriteString(c.Stderr, "sh: "+argv[0]+": not found\n")
		return 127
	}
	return run(Command{Argv: argv, Stdin: c.Stdin, Stdout: c.Stdout, Stderr: c.Stderr})
}

// ParsePut reports whether a command is an upload by Host.Put, and returns its arguments. The command's input is the file's content,
// which has size bytes if the upload is complete.
func (c Command) ParsePut() (path, mode, size string, ok bool) {
	if len(c.Argv) != 7 || c.Argv[0] != "sh" || !strings.Contains(c.Argv[2], ".hlctl.XXXXXXXX") {
		return "", "", "", false
	}
	return c.Argv[4], c.Argv[5], c.Argv[6], true
}

// splitShellWords splits a line as a shell does. It returns an error for anything that a shell would expand, because no caller
// intends an expansion.
func splitShellWords(line string) ([]string, error) {
	var list []string
	var word strings.Builder
	inside := false
	begun := false
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case c == '\'':
			inside = !inside
			begun = true
		case inside:
			word.WriteByte(c)
		case c == '\\' && i+1 < len(line):
			i++
			word.WriteByte(line[i])
			begun = true
		case c == ' ':
			if begun {
				list = append(list, word.String())
			}
			word.Reset()
			begun = false
		default:
			return nil, errors.New("sh: not quoted: " + line)
		}
	}

	if inside {
		return nil, errors.New("sh: unterminated quoted string")
	}
	if begun {
		list = append(list, word.String())
	}
	if len(list) == 0 {
		return nil, errors.New("sh: no command")
	}
	return list, nil
}

// NewKey makes an ed25519 key.
func NewKey(t testing.TB) ssh.Signer { return sshtest.NewKey(t) }

// AuthorizedKeyLine formats a key as in authorized_keys.
func AuthorizedKeyLine(key ssh.PublicKey) string { return sshtest.AuthorizedKeyLine(key) }

// Fingerprint returns a key's SHA-256 fingerprint.
func Fingerprint(key ssh.PublicKey) string { return ssh.FingerprintSHA256(key) }
