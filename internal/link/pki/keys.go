package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// IssuedAt returns the real issue time of a certificate, whose NotBefore is backdated.
func IssuedAt(cert *x509.Certificate) time.Time { return cert.NotBefore.Add(backdate) }

// RenewAt returns the time to renew a certificate: after two thirds of its lifetime.
func RenewAt(cert *x509.Certificate) time.Time {
	issued := IssuedAt(cert)
	return issued.Add(cert.NotAfter.Sub(issued) * 2 / 3)
}

// OverdueAt returns the time at which a renewal becomes overdue: the start of the last sixth of the
// certificate's lifetime.
func OverdueAt(notBefore, notAfter time.Time) time.Time {
	return notAfter.Add(-notAfter.Sub(notBefore.Add(backdate)) / 6)
}

// CheckRenewed checks that a renewed certificate matches our key and identity, and chains to the
// roots.
func CheckRenewed(data, keyPEM []byte, want Identity, roots *x509.CertPool, now time.Time) error {
	pair, err := tls.X509KeyPair(data, keyPEM)
	if err != nil {
		return errdefs.Errorf(errdefs.ErrRefused, "the new certificate does not match the private key: %w", err)
	}
	if id, err := IdentityOf(pair.Leaf); err != nil || id != want {
		return errdefs.Errorf(errdefs.ErrRefused, "the new certificate is for %s instead of %s", id, want)
	}

	above := x509.NewCertPool()
	for _, der := range pair.Certificate[1:] {
		if ca, err := x509.ParseCertificate(der); err == nil {
			above.AddCert(ca)
		}
	}
	_, err = pair.Leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: above, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	if err != nil {
		return errdefs.Errorf(errdefs.ErrRefused, "new certificate: %w", err)
	}
	return nil
}

// CheckEnrolled checks a controller's response to an enrolment. The bundle must contain the root
// that the token names. The certificate must match our key and the token's identity.
func (t Token) CheckEnrolled(cert, bundle []byte, key crypto.Signer, now time.Time) error {
	roots, err := ParseRoots(bundle, t.Fleet)
	if err != nil {
		return err
	}

	pool := x509.NewCertPool()
	named := false
	for _, root := range roots {
		pool.AddCert(root)
		named = named || RootHash(root) == t.Root
	}
	if !named {
		return errdefs.Errorf(errdefs.ErrRefused, "the CA bundle does not contain the token's root")
	}

	keyPEM, err := encodeKey(key)
	if err != nil {
		return err
	}
	return CheckRenewed(cert, keyPEM, t.Identity, pool, now)
}

// LoadOrCreateKey reads the private key in a file. It creates the key (0600) when there is no file.
func LoadOrCreateKey(file string) (crypto.Signer, error) {
	data, err := textfile.ReadRaw(file)
	if errors.Is(err, fs.ErrNotExist) {
		key, err := newKey(file)
		if err != nil {
			return nil, err
		}
		if data, err = encodeKey(key); err != nil {
			return nil, err
		}
		return key, writeFile(file, data)
	}
	if err != nil {
		return nil, err
	}

	key, err := parseKey(data)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s: %w; move the file away to generate a new key", file, err)
	}
	return key, nil
}

// NewCSR creates a certificate request for a key (PKCS #10, DER). The request proves that the
// caller has the key, and contains nothing else.
func NewCSR(key crypto.Signer) ([]byte, error) {
	der, err := x509.CreateCertificateRequest(rand.Reader, new(x509.CertificateRequest), key)
	if err != nil {
		return nil, fmt.Errorf("make a certificate request: %w", err)
	}
	return der, nil
}

// CSRKey verifies a certificate request's signature and returns its public key. It ignores the rest
// of the request.
func CSRKey(der []byte) (crypto.PublicKey, error) {
	req, err := x509.ParseCertificateRequest(der)
	if err == nil {
		err = req.CheckSignature()
	}
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "certificate request: %w", err)
	}
	// All our keys are P-256. Large keys of other types would cost CPU time.
	if key, ok := req.PublicKey.(*ecdsa.PublicKey); !ok || key.Curve != elliptic.P256() {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "certificate request: the key must be ECDSA P-256")
	}
	return req.PublicKey, nil
}

// LoadKeyPair is like tls.LoadX509KeyPair, but limits the size, because a file that a user named may be endless.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := textfile.ReadRaw(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := textfile.ReadRaw(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
