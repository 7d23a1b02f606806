package remote

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

func keyNamed(name string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(name))
	return ed25519.NewKeyFromSeed(seed[:])
}

// keyFileNamed returns a private key, or for NAME.pub its public key with the comment me@NAME.
func keyFileNamed(t *testing.T, file string) []byte {
	t.Helper()
	name, public := strings.CutSuffix(file, ".pub")
	if public {
		key, err := ssh.NewPublicKey(keyNamed(name).Public())
		if err != nil {
			t.Fatal(err)
		}
		return []byte(strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key))) + " me@" + name + "\n")
	}
	block, err := ssh.MarshalPrivateKey(keyNamed(name), "")
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(block)
}

// serveKeys runs an SSH agent for one connection.
func serveKeys(t *testing.T, socket string, names []string) {
	t.Helper()
	ring := agent.NewKeyring()
	for _, name := range names {
		if err := ring.Add(agent.AddedKey{PrivateKey: keyNamed(name), Comment: "held\n" + name}); err != nil {
			t.Fatal(err)
		}
	}
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			_ = agent.ServeAgent(ring, conn)
		}
	}()
}

func TestGuestsGetTheKeysThatTheUserLogsInWith(t *testing.T) {
	for name, c := range map[string]struct {
		files, config, agent string
		want                 []string
	}{
		"usual name": {files: "id_rsa.pub work work.pub", config: "", agent: "vault", want: []string{"me@id_rsa"}},
		"for every host": {
			files:  "id_rsa.pub lab lab.pub git git.pub",
			config: "Host git\n IdentityFile ~/.ssh/git\nHost *\n IdentityFile ~/.ssh/lab", agent: "",
			want: []string{"me@id_rsa", "me@lab"},
		},
		"private half only": {files: "lab", config: "IdentityFile ~/.ssh/lab", agent: "", want: []string{"lab"}},
		"public half named": {files: "vault.pub", config: "IdentityFile ~/.ssh/vault.pub", agent: "vault work", want: []string{"me@vault"}},
		"pairs and agent":   {files: "lab lab.pub friend.pub", config: "", agent: "lab vault", want: []string{"me@lab", "held vault"}},
		"agent turned off":  {files: "friend.pub", config: "IdentityAgent none", agent: "vault", want: nil},
		"broken config":     {files: "", config: "Match nonsense", agent: "vault", want: []string{"held vault"}},
	} {
		t.Run(name, func(t *testing.T) {
			home := t.TempDir()
			t.Chdir(home) // the path of a socket must be short
			t.Setenv("HOME", home)
			t.Setenv("SSH_AUTH_SOCK", "agent")
			serveKeys(t, "agent", strings.Fields(c.agent))

			files := map[string][]byte{"config": []byte(c.config + "\n")}
			for file := range strings.FieldsSeq(c.files) {
				files[file] = keyFileNamed(t, file)
			}
			if err := os.Mkdir(".ssh", 0o700); err != nil {
				t.Fatal(err)
			}
			for file, data := range files {
				if err := os.WriteFile(filepath.Join(".ssh", file), data, 0o600); err != nil {
					t.Fatal(err)
				}
			}

			var got []string
			for _, line := range PublicKeys(t.Context()) {
				got = append(got, strings.SplitN(line, " ", 3)[2])
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
