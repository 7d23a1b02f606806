package lab

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/internal/link/pki"
)

const certLifetime = 10 * 365 * 24 * time.Hour

// makeTrust creates the missing keys and certificates: the root CA, each controller's issuing CA, the certificates of the
// daemons and the admin, the gossip and fleet keys, and the admin's SSH key.
func (l *Lab) makeTrust(now time.Time) error {
	root, err := l.loadOrMakeCA(now)
	if err != nil {
		return err
	}
	issuing, err := l.ensureIssuingCAs(root, now)
	if err != nil {
		return err
	}

	ids := []pki.Identity{{Role: pki.RoleAdmin, Name: "admin"}}
	for _, name := range l.HostNames() {
		ids = append(ids, pki.Identity{Role: pki.RoleAgent, Name: name})
	}
	for _, name := range l.controllerNames() {
		ids = append(ids, pki.Identity{Role: pki.RoleController, Name: name})
	}

	for _, id := range ids {
		cert, key := l.certFiles(id.Name)
		if exists(cert) {
			continue
		}

		// The admin has the root's key, all others ask a controller.
		ca := issuing
		if id.Role == pki.RoleAdmin {
			ca = root
		}
		pair, err := ca.Issue(id, certLifetime, now)
		if err != nil {
			return err
		}
		if err := pair.Write(cert, key); err != nil {
			return err
		}
	}

	for _, name := range []string{"gossip.keys", "fleet.key"} {
		if err := writeIfMissing(l.path("pki", name), 0o600, randomKey); err != nil {
			return err
		}
	}
	// The admin gets a copy, because the list of trusted roots can change while the root's file must not.
	if err := copyIfMissing(l.path("pki", "ca.pem"), l.path("pki", "trusted.pem")); err != nil {
		return err
	}
	return l.makeSSHKey()
}

// copyTrust gives a daemon files of its own with the roots and the gossip's keys: a
// daemon that is off must not learn what another one gets.
func (l *Lab) copyTrust(from, to string) error {
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}
	return errors.Join(
		copyIfMissing(filepath.Join(from, "ca.pem"), filepath.Join(to, "ca.pem")),
		copyIfMissing(filepath.Join(from, "gossip.keys"), filepath.Join(to, "gossip.keys")),
	)
}

func copyIfMissing(from, to string) error {
	return writeIfMissing(to, 0o600, func() ([]byte, error) { return os.ReadFile(from) })
}

func (l *Lab) loadOrMakeCA(now time.Time) (*pki.CA, error) {
	cert := l.path("pki", "ca.pem")
	key := l.path("pki", "ca.key")
	if exists(cert) {
		return pki.LoadCA(cert, key, nil)
	}
	if err := os.MkdirAll(filepath.Dir(cert), 0o700); err != nil {
		return nil, err
	}
	ca, err := pki.NewCA(l.Fleet, certLifetime, now)
	if err != nil {
		return nil, err
	}
	return ca, ca.Write(cert, key)
}

// ensureIssuingCAs creates the controllers' missing issuing CAs and returns the first.
func (l *Lab) ensureIssuingCAs(root *pki.CA, now time.Time) (*pki.CA, error) {
	var first *pki.CA
	for _, name := range l.controllerNames() {
		cert, key := l.issuingFiles(name)
		var ca *pki.CA
		_, err := os.Stat(cert)
		if err == nil {
			ca, err = pki.LoadCA(cert, key, nil)
		} else if ca, err = root.NewIssuingCA(name, certLifetime, now); err == nil {
			err = ca.Write(cert, key)
		}
		if err != nil {
			return nil, err
		}
		if first == nil {
			first = ca
		}
	}
	return first, nil
}

// issuingFiles returns the paths of a controller's issuing CA. It has its own folder, because all other certificates share one.
func (l *Lab) issuingFiles(controller string) (cert, key string) {
	dir := l.path("pki", controller)
	return filepath.Join(dir, "issuing-ca.pem"), filepath.Join(dir, "issuing-ca.key")
}

func (l *Lab) certFiles(name string) (cert, key string) {
	return l.path("pki", name+".pem"), l.path("pki", name+".key")
}

func randomKey() ([]byte, error) {
	key := make([]byte, 32)
	if _, err := rand.Read(key); err != nil {
		return nil, err
	}
	return []byte(base64.StdEncoding.EncodeToString(key) + "\n"), nil
}

// makeSSHKey makes the key with which a person would log in to guests.
func (l *Lab) makeSSHKey() error {
	file := l.path("pki", "id_ed25519")
	if exists(file) {
		return nil
	}

	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	block, err := ssh.MarshalPrivateKey(private, "admin@lab")
	if err != nil {
		return fmt.Errorf("make the admin's SSH key: %w", err)
	}
	pub, err := ssh.NewPublicKey(public)
	if err != nil {
		return err
	}

	if err := writeFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
		return err
	}
	return writeFile(file+".pub", ssh.MarshalAuthorizedKey(pub), 0o644)
}
