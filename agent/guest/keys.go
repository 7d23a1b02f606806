package guest

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// Keys manages the SSH keys in the agent's state folder: the agent's own key, and one host key for
// each guest and generation.
type Keys struct {
	dir   string
	agent ssh.Signer
}

// OpenKeys opens the keys in the state folder, and generates the agent's key at the first start.
func OpenKeys(state, agentName string) (*Keys, error) {
	k := &Keys{dir: state}
	data, err := k.loadOrGenerate(filepath.Join(state, "ssh_key"), "hl-agent@"+agentName)
	if err != nil {
		return nil, err
	}
	if k.agent, err = ssh.ParsePrivateKey(data); err != nil {
		return nil, fmt.Errorf("key %s: %w", filepath.Join(state, "ssh_key"), err)
	}
	return k, nil
}

// Agent returns the key with which this agent logs in to guests.
func (k *Keys) Agent() ssh.Signer { return k.agent }

// AgentLine returns the agent's public key as a line for authorized_keys.
func (k *Keys) AgentLine() string { return authorizedKeyLine(k.agent.PublicKey()) + " hl-agent" }

// HostKey is a guest's SSH host key.
type HostKey struct {
	Private string // OpenSSH PEM; goes into the guest's user-data only
	Public  string // authorized_keys format, without comment
}

// MakeHostKey returns the host key for a guest's generation, and generates it on first use.
func (k *Keys) MakeHostKey(fleet, guest string, generation int32) (HostKey, error) {
	path, err := k.hostKeyPath(fleet, guest, generation)
	if err != nil {
		return HostKey{}, err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return HostKey{}, err
	}
	data, err := k.loadOrGenerate(path, guest)
	if err != nil {
		return HostKey{}, err
	}
	return parseHostKey(path, data)
}

// HostKey returns the host key for a guest's generation, if this agent has generated one.
func (k *Keys) HostKey(fleet, guest string, generation int32) (HostKey, bool, error) {
	path, err := k.hostKeyPath(fleet, guest, generation)
	if err != nil {
		return HostKey{}, false, err
	}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return HostKey{}, false, nil
	}
	if err != nil {
		return HostKey{}, false, err
	}
	key, err := parseHostKey(path, data)
	return key, err == nil, err
}

// HostKeyNames lists the host keys that this agent has generated, by mark.HostKeyName.
func (k *Keys) HostKeyNames() (names []string) {
	files, _ := os.ReadDir(filepath.Join(k.dir, "hostkeys")) // the folder comes with the first key
	for _, f := range files {
		names = append(names, f.Name())
	}
	return names
}

// RemoveHostKeys deletes those of the named host keys that exist.
func (k *Keys) RemoveHostKeys(names ...string) error {
	for _, name := range k.HostKeyNames() {
		if !slices.Contains(names, name) {
			continue
		}
		if err := durable.Remove(filepath.Join(k.dir, "hostkeys", name)); err != nil {
			return err
		}
	}
	return nil
}

func (k *Keys) hostKeyPath(fleet, guest string, generation int32) (string, error) {
	name := mark.HostKeyName(fleet, guest, generation)
	if !filepath.IsLocal(name) || strings.ContainsRune(name, filepath.Separator) {
		return "", errdefs.Errorf(errdefs.ErrInvalid, "fleet %q, guest %q", fleet, guest)
	}
	return filepath.Join(k.dir, "hostkeys", name), nil
}

func parseHostKey(path string, data []byte) (HostKey, error) {
	signer, err := ssh.ParsePrivateKey(data)
	if err != nil {
		return HostKey{}, fmt.Errorf("key %s: %w", path, err)
	}
	return HostKey{Private: string(data), Public: authorizedKeyLine(signer.PublicKey())}, nil
}

func authorizedKeyLine(key ssh.PublicKey) string {
	return strings.TrimSpace(string(ssh.MarshalAuthorizedKey(key)))
}

// loadOrGenerate reads the private key in path, or generates and stores a new key. It writes atomically, so
// that no guest is created with a key that was not saved.
func (k *Keys) loadOrGenerate(path, comment string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err == nil || !errors.Is(err, fs.ErrNotExist) {
		return data, err
	}
	_, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	block, err := ssh.MarshalPrivateKey(private, comment)
	if err != nil {
		return nil, err
	}
	data = pem.EncodeToMemory(block)
	return data, durable.Write(path, data)
}
