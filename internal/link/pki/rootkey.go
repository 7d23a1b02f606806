package pki

import (
	"crypto"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// RootKey is the key of a root whose certificate is not at hand.
type RootKey struct{ key crypto.Signer }

// LoadRootKey reads a key that Write or WriteEncrypted stored. It returns ErrDenied if the passphrase is missing or
// wrong.
func LoadRootKey(file string, passphrase []byte) (RootKey, error) {
	data, err := textfile.ReadRaw(file)
	if err != nil {
		return RootKey{}, errdefs.Errorf(errdefs.ErrInvalid, "load the root key: %w", err)
	}
	if data, err = decryptKey(data, passphrase); err != nil {
		return RootKey{}, fmt.Errorf("load the root key: %s: %w", file, err)
	}
	key, err := parseKey(data)
	if err != nil {
		return RootKey{}, fmt.Errorf("load the root key: %s: %w", file, err)
	}
	return RootKey{key}, nil
}

// FindRoot returns the root that has this key, or nil.
func (k RootKey) FindRoot(certs []*x509.Certificate) *CA {
	for _, cert := range certs {
		public, ok := cert.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		if ok && public.Equal(k.key.Public()) && IsRoot(cert) && len(cert.Subject.Organization) == 1 {
			return &CA{cert: cert, key: k.key}
		}
	}
	return nil
}

// NewRoot creates a root certificate for this key, valid for lifetime from now.
func (k RootKey) NewRoot(fleet string, lifetime time.Duration, now time.Time) (*CA, error) {
	if err := (Identity{Fleet: fleet, Role: RoleAdmin, Name: "ca"}).Check(); err != nil {
		return nil, err
	}

	template := caTemplate("homelab CA of fleet "+fleet, fleet, lifetime, now)
	// The root can sign issuing CAs, which cannot sign further CAs.
	template.MaxPathLen = 1
	return newCA(template, template, k.key, k.key)
}

// SubstituteRoot returns a substitute for the root that signed one of the certificates, or nil if this key signed none.
// The substitute has the root's name and key, so peers accept what it signs.
func (k RootKey) SubstituteRoot(certs []*x509.Certificate, lifetime time.Duration, now time.Time) *CA {
	for _, cert := range certs {
		if len(cert.Issuer.Organization) != 1 {
			continue
		}
		template := caTemplate(cert.Issuer.CommonName, cert.Issuer.Organization[0], lifetime, now)
		template.MaxPathLen = 1
		template.SubjectKeyId = cert.AuthorityKeyId
		if root, err := newCA(template, template, k.key, k.key); err == nil && cert.CheckSignatureFrom(root.cert) == nil {
			return root
		}
	}
	return nil
}

// Key returns the key of a root.
func (ca *CA) Key() RootKey { return RootKey{ca.key} }
