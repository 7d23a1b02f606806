package remote

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// algorithms are the host key algorithms in OpenSSH's order, so that hlctl shows the same key as ssh. Host
// certificates are not requested.
var algorithms = []string{
	ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256,
}

// algorithmsOf returns the algorithms for keys of these types.
func algorithmsOf(types []string) []string {
	var list []string
	for _, t := range types {
		if t == ssh.KeyAlgoRSA {
			list = append(list, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
			continue
		}
		list = append(list, t)
	}
	return list
}

// unknownKeyError means that no key of the host is known.
type unknownKeyError struct{ key ssh.PublicKey }

func (e *unknownKeyError) Error() string { return "the host key is unknown" }

// keyring holds the known keys of one host.
type keyring struct {
	at    string // HOST:PORT as in known_hosts
	check ssh.HostKeyCallback
	known []knownhosts.KnownKey
	// accepted is an unknown key that the user has accepted, or nil.
	accepted ssh.PublicKey
}

// readKeyring reads the files of known hosts that exist. It skips invalid lines, as OpenSSH does. It also skips
// certificate authorities, because host certificates are not requested; such a host counts as unknown.
func readKeyring(p endpoint) (*keyring, error) {
	dir, err := os.MkdirTemp("", "hlctl")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	clean := make(map[string]string)
	var files []string
	for i, name := range p.knownFiles {
		data, err := textfile.ReadRaw(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}

		// Blank the lines instead of removing them, because messages name line numbers.
		lines := bytes.Split(data, []byte("\n"))
		for i, line := range lines {
			if marker, _, _, _, _, err := ssh.ParseKnownHosts(line); err != nil || marker == "cert-authority" {
				lines[i] = nil
			}
		}

		file := filepath.Join(dir, strconv.Itoa(i))
		if err := os.WriteFile(file, bytes.Join(lines, []byte("\n")), 0o600); err != nil {
			return nil, err
		}
		files = append(files, file)
		clean[file] = name
	}

	check, err := knownhosts.New(files...)
	if err != nil {
		return nil, fmt.Errorf("known_hosts: %w", err)
	}
	k := &keyring{at: net.JoinHostPort(p.known, strconv.Itoa(p.port)), check: check}

	// The error for a key that no host has lists the known keys.
	var told *knownhosts.KeyError
	if err := check(k.at, &net.TCPAddr{}, dummyKey{}); errors.As(err, &told) {
		k.known = told.Want
		for i := range k.known {
			k.known[i].Filename = clean[k.known[i].Filename]
		}
	}
	return k, nil
}

// dummyKey is a public key that no host has.
type dummyKey struct{}

func (dummyKey) Type() string                        { return "none" }
func (dummyKey) Marshal() []byte                     { return []byte("none") }
func (dummyKey) Verify([]byte, *ssh.Signature) error { return errors.New("nobody's key") }

// preferredAlgorithms returns the algorithms to request. If keys are known, it requests only theirs: a host with several keys
// might show another one, which would look like a changed key.
func (k *keyring) preferredAlgorithms() []string {
	if k.accepted != nil {
		return algorithmsOf([]string{k.accepted.Type()})
	}
	if len(k.known) == 0 {
		return algorithms
	}
	var types []string
	for _, kk := range k.known {
		if t := kk.Key.Type(); !slices.Contains(types, t) {
			types = append(types, t)
		}
	}
	return algorithmsOf(types)
}

// verify returns an error unless key is a known key of the host. expected is the fingerprint that the user expects, or "".
func (k *keyring) verify(key ssh.PublicKey, expected string) error {
	if k.accepted != nil && bytes.Equal(k.accepted.Marshal(), key.Marshal()) {
		return nil
	}

	print := ssh.FingerprintSHA256(key)
	err := k.check(k.at, &net.TCPAddr{}, key)
	var told *knownhosts.KeyError
	var revoked *knownhosts.RevokedError
	switch {
	case errors.As(err, &revoked):
		return errdefs.Errorf(errdefs.ErrDenied, "the host key %s of %s is marked as revoked in known_hosts", print, k.at)
	case errors.As(err, &told) && len(k.known) == 0:
		return &unknownKeyError{key}
	case err != nil:
		return k.changedKeyError(key)
	case expected != "" && expected != print:
		return errdefs.Errorf(errdefs.ErrDenied, "the host key of %s is %s (see %s:%d), which does not match --host-key %s", k.at, print, k.known[0].Filename, k.known[0].Line, expected)
	}
	return nil
}

// changedKeyError returns the error for a changed host key. key is nil if the host no longer has a key of a known type.
func (k *keyring) changedKeyError(key ssh.PublicKey) error {
	known := k.known[0]
	shown := "but the host no longer has a key of that type"
	file := keyFileOn(known.Key.Type())
	if key != nil {
		shown = "but the host now has " + ssh.FingerprintSHA256(key)
		file = keyFileOn(key.Type())
	}
	return errdefs.Errorf(errdefs.ErrDenied, `the host key of %s has CHANGED: %s:%d has %s, %s
  either the host was reinstalled, or another machine has its address. Nothing was sent to it
  to verify the key, on the host's console: ssh-keygen -lf %s
  if the new key is correct, remove the old key: ssh-keygen -f %s -R %s
  then run this command again`, k.at, known.Filename, known.Line, ssh.FingerprintSHA256(known.Key), shown, file,
		known.Filename, shellName(knownhosts.Normalize(k.at)))
}

// shellName quotes a name with brackets, which shells would read as a pattern.
func shellName(name string) string {
	if strings.ContainsRune(name, '[') {
		return "'" + name + "'"
	}
	return name
}

// keyFileOn returns the path of sshd's public key of a type.
func keyFileOn(keyType string) string {
	kind := "ecdsa"
	switch keyType {
	case ssh.KeyAlgoED25519:
		kind = "ed25519"
	case ssh.KeyAlgoRSA:
		kind = "rsa"
	}
	return "/etc/ssh/ssh_host_" + kind + "_key.pub"
}

// addKnownHost appends a key to the file of known hosts, if one is configured.
func (p endpoint) addKnownHost(at string, key ssh.PublicKey) error {
	file := p.writeTo
	if file == "" {
		return nil
	}

	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	old, err := textfile.ReadRaw(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	line := knownhosts.Line([]string{at}, key)
	if p.hash {
		_, rest, _ := strings.Cut(line, " ")
		line = knownhosts.HashHostname(knownhosts.Normalize(at)) + " " + rest
	}
	if len(old) > 0 && !bytes.HasSuffix(old, []byte("\n")) {
		line = "\n" + line
	}

	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line + "\n")
	return errors.Join(err, f.Close())
}
