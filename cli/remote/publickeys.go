package remote

import (
	"cmp"
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"

	"github.com/homeiac/homelab/internal/text/textfile"
)

// keySearchTimeout bounds ssh -G and the SSH agent's list, each. A plan waits for them.
const keySearchTimeout = 3 * time.Second

// PublicKeys returns the user's public SSH keys, for the guests of a short Spec that names none: the keys with ssh's
// usual names, and those that its configuration names for every host. If there are none, it returns those of the SSH
// agent and the other key pairs in ~/.ssh. It skips what it cannot read, because the plan names the result.
func PublicKeys(ctx context.Context) []string {
	home, err := os.UserHomeDir()
	if err != nil {
		return nil
	}

	var keys publicKeys
	dir := filepath.Join(home, ".ssh")
	config := defaultEndpoint(ctx)
	for _, name := range []string{"id_ed25519", "id_ecdsa", "id_rsa"} {
		keys.addIdentity(filepath.Join(dir, name))
	}
	for _, file := range config.identities {
		keys.addIdentity(file)
	}

	if len(keys) == 0 {
		keys.addPairs(dir)
		keys.addAgent(ctx, config.agent)
	}
	return keys
}

// defaultEndpoint returns the SSH configuration of a host that no section names. New guests have no address yet.
func defaultEndpoint(ctx context.Context) endpoint {
	ctx, cancel := context.WithTimeout(ctx, keySearchTimeout)
	defer cancel()
	p, err := resolveEndpoint(ctx, Target{User: "guest", Address: "0.0.0.0"}, Options{}) // ssh -G might look up a name
	if err != nil {
		return endpoint{agent: os.Getenv("SSH_AUTH_SOCK")}
	}
	return p
}

// publicKeys are lines for authorized_keys, each key once. The comment is what a plan shows of a key.
type publicKeys []string

func (all *publicKeys) add(key ssh.PublicKey, comment string) {
	line := strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key))) + " "
	_, isCertificate := key.(*ssh.Certificate)
	if !isCertificate && !slices.ContainsFunc(*all, func(other string) bool { return strings.HasPrefix(other, line) }) {
		*all = append(*all, line+strings.Join(strings.Fields(strings.ToValidUTF8(comment, "")), " "))
	}
}

// addIdentity adds the public key of an IdentityFile. It opens the private key only if there is no .pub file.
func (all *publicKeys) addIdentity(file string) {
	text, err := textfile.Read(strings.TrimSuffix(file, ".pub") + ".pub")
	if err != nil {
		if _, key, _ := readPrivateKey(file, nil); key != nil {
			all.add(key, filepath.Base(file))
		}
	}
	for line := range strings.Lines(string(text)) {
		if key, comment, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err == nil {
			all.add(key, cmp.Or(comment, filepath.Base(file)))
		}
	}
}

// addPairs adds the keys of which a folder has both halves. A public key alone may be somebody else's.
func (all *publicKeys) addPairs(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		file := filepath.Join(dir, entry.Name())
		if _, err := os.Stat(file + ".pub"); err == nil {
			all.addIdentity(file)
		}
	}
}

func (all *publicKeys) addAgent(ctx context.Context, socket string) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if err != nil {
		return
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(keySearchTimeout))
	agentKeys, _ := agent.NewClient(conn).List()
	for _, h := range agentKeys {
		if key, err := ssh.ParsePublicKey(h.Blob); err == nil {
			all.add(key, cmp.Or(h.Comment, "ssh-agent"))
		}
	}
}
