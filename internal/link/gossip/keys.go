package gossip

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/memberlist"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// NewKey creates a key of 32 random bytes (AES-256).
func NewKey() []byte {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // does not fail since Go 1.24
	return key
}

// ReadKeys reads a file with one base64 key per line. The first key encrypts. Empty lines and lines
// that start with # are ignored. Errors are errdefs.ErrInvalid, and never quote a key.
func ReadKeys(file string) ([][]byte, error) {
	data, err := textfile.ReadRaw(file)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip keys: %w", err)
	}

	var keys [][]byte
	for i, line := range strings.Split(string(data), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		key, err := base64.StdEncoding.DecodeString(line)
		if err != nil || memberlist.ValidateKey(key) != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip keys: %s:%d is not 16, 24 or 32 bytes in base64", file, i+1)
		}
		keys = append(keys, key)
	}

	if len(keys) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip keys: %s contains no key", file)
	}
	return keys, nil
}

// EncodeKeys returns the content of a file for ReadKeys.
func EncodeKeys(keys [][]byte) []byte {
	var b bytes.Buffer
	for _, key := range keys {
		b.WriteString(base64.StdEncoding.EncodeToString(key) + "\n")
	}
	return b.Bytes()
}

// WriteKeys writes a file for ReadKeys atomically, with mode 0600.
func WriteKeys(file string, keys [][]byte) error { return durable.Write(file, EncodeKeys(keys)) }

// CheckKeys returns ErrInvalid when the keys cannot be used.
func CheckKeys(keys [][]byte) error {
	_, err := newKeyring(keys)
	return err
}

// SetKeys changes the keys of a running gossip. The first key encrypts from now on. Keys that are
// not in the list no longer decrypt.
func (g *Gossip) SetKeys(keys [][]byte) error {
	if err := CheckKeys(keys); err != nil {
		return err
	}

	for _, key := range keys {
		if err := g.ring.AddKey(key); err != nil {
			return fmt.Errorf("gossip: %w", err)
		}
	}
	if err := g.ring.UseKey(keys[0]); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}

	for _, old := range g.ring.GetKeys() {
		if slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, old) }) {
			continue
		}
		if err := g.ring.RemoveKey(old); err != nil {
			return fmt.Errorf("gossip: %w", err)
		}
	}
	return nil
}

func newKeyring(keys [][]byte) (*memberlist.Keyring, error) {
	if len(keys) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip: no key, but encryption is required")
	}
	ring, err := memberlist.NewKeyring(keys, keys[0])
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "gossip: a key must have 16, 24 or 32 bytes")
	}
	return ring, nil
}
