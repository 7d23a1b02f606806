package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
)

// NextCA creates the root that will replace old.
func NextCA(old *x509.Certificate, lifetime time.Duration, now time.Time) (*CA, error) {
	if !IsRoot(old) || len(old.Subject.Organization) != 1 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%q is not the root of a fleet", old.Subject.CommonName)
	}
	fleet := old.Subject.Organization[0]
	key, err := newKey("the CA")
	if err != nil {
		return nil, err
	}
	// The name includes the date, so that users can tell the new root from the old.
	template := caTemplate(fmt.Sprintf("homelab CA of fleet %s since %s", fleet, now.UTC().Format("2006-01-02 15:04")), fleet, lifetime, now)
	template.MaxPathLen = 1
	return newCA(template, template, key, key)
}

// Certificate returns the CA's certificate.
func (ca *CA) Certificate() *x509.Certificate { return ca.cert }

// Certificates returns all certificates of the CA. The first is used for signing.
func (ca *CA) Certificates() []*x509.Certificate {
	return append([]*x509.Certificate{ca.cert}, ca.otherCerts...)
}

// CrossSign signs an issuing CA that belongs to another root. The new certificate keeps the key,
// name and serial number, so revoking either certificate revokes both.
func (ca *CA) CrossSign(issuing *x509.Certificate, lifetime time.Duration, now time.Time) (*x509.Certificate, error) {
	if !ca.IsRoot() || ca.cert.MaxPathLen == 0 {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%q is not a root that is allowed to sign other CAs", ca.cert.Subject.CommonName)
	}
	if !issuing.IsCA || IsRoot(issuing) || !slices.Equal(issuing.Subject.Organization, []string{ca.Fleet()}) {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%q is not an issuing CA of fleet %s", issuing.Subject.CommonName, ca.Fleet())
	}

	template := caTemplate("", ca.Fleet(), lifetime, now)
	template.SerialNumber = issuing.SerialNumber
	template.RawSubject = issuing.RawSubject
	template.SubjectKeyId = issuing.SubjectKeyId
	template.MaxPathLenZero = true
	if template.NotAfter.After(ca.cert.NotAfter) {
		template.NotAfter = ca.cert.NotAfter
	}

	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, issuing.PublicKey, ca.key)
	if err != nil {
		return nil, fmt.Errorf("sign %q: %w", issuing.Subject.CommonName, err)
	}
	return x509.ParseCertificate(der)
}

// WithCertificate returns a copy of the CA with cert appended to its certificates. It returns
// ErrRefused if cert has a different key, name or serial number.
func (ca *CA) WithCertificate(cert *x509.Certificate) (*CA, error) {
	key, ok := ca.cert.PublicKey.(*ecdsa.PublicKey)
	switch {
	case ca.IsRoot() || !cert.IsCA || !cert.MaxPathLenZero || cert.KeyUsage&x509.KeyUsageCertSign == 0,
		!ok || !key.Equal(cert.PublicKey),
		!bytes.Equal(cert.RawSubject, ca.cert.RawSubject) || !bytes.Equal(cert.SubjectKeyId, ca.cert.SubjectKeyId),
		cert.SerialNumber.Cmp(ca.cert.SerialNumber) != 0:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the certificate of %q does not belong to the issuing CA %q", cert.Subject.CommonName, ca.cert.Subject.CommonName)
	case slices.ContainsFunc(ca.Certificates(), cert.Equal):
		return ca, nil
	}
	all := append(ca.Certificates(), cert)
	all = all[max(0, len(all)-maxRoots):] // drop the oldest certificates
	return &CA{cert: all[0], key: ca.key, otherCerts: all[1:]}, nil
}

// ChainingTo returns a copy of the issuing CA with only the certificates that these roots signed,
// newest root first. It returns nil if they signed none.
func (ca *CA) ChainingTo(roots []*x509.Certificate) *CA {
	var certs []*x509.Certificate
	for _, root := range slices.Backward(roots) {
		for _, cert := range ca.Certificates() {
			if cert.CheckSignatureFrom(root) == nil {
				certs = append(certs, cert)
			}
		}
	}
	if len(certs) == 0 {
		return nil
	}
	return &CA{cert: certs[0], key: ca.key, otherCerts: certs[1:]}
}

// EncodeCertificates returns the certificates as concatenated PEM blocks.
func EncodeCertificates(certs []*x509.Certificate) []byte {
	var out []byte
	for _, cert := range certs {
		out = append(out, encodePEM("CERTIFICATE", cert.Raw)...)
	}
	return out
}

// RootsOf returns the hashes of the roots that a certificate chains to, directly or through one of
// the intermediate CAs. It ignores validity times.
func RootsOf(leaf *x509.Certificate, intermediates, roots []*x509.Certificate) []string {
	var above []string
	for _, root := range roots {
		if leaf.CheckSignatureFrom(root) == nil || slices.ContainsFunc(intermediates, func(ca *x509.Certificate) bool {
			return leaf.CheckSignatureFrom(ca) == nil && ca.CheckSignatureFrom(root) == nil
		}) {
			above = append(above, RootHash(root))
		}
	}
	return above
}

// Endorse signs the next root with this root's key, so that a process that trusts this root can
// trust the next.
func (ca *CA) Endorse(next *x509.Certificate) ([]byte, error) {
	sum := sha256.Sum256(endorsementText(next))
	return ca.key.Sign(rand.Reader, sum[:], crypto.SHA256)
}

// IsEndorsed reports whether voucher is the old root's signature of the next root.
func IsEndorsed(old, next *x509.Certificate, voucher []byte) bool {
	key, ok := old.PublicKey.(*ecdsa.PublicKey)
	sum := sha256.Sum256(endorsementText(next))
	return ok && ecdsa.VerifyASN1(key, sum[:], voucher)
}

// endorsementText returns the bytes that Endorse signs. The prefix keeps them from being mistaken
// for a certificate, because the same key also signs certificates.
func endorsementText(next *x509.Certificate) []byte {
	return append([]byte("homelab: this root takes my place\n"), next.Raw...)
}

// OfferProof returns the HMAC that authenticates the offer of a new root. key is derived from the
// fleet key, so a stolen root key is not enough to offer a root.
func OfferProof(key []byte, root *x509.Certificate) []byte {
	return mac(key, "offer", root, nil)
}

// IssuingProof returns the HMAC that authenticates the controllers' issuing CAs. issuing is keyed
// by controller name.
func IssuingProof(key []byte, root *x509.Certificate, issuing map[string][]byte) []byte {
	return mac(key, "issuing", root, issuing)
}

func mac(key []byte, what string, root *x509.Certificate, issuing map[string][]byte) []byte {
	names := make([]string, 0, len(issuing))
	for name := range issuing {
		names = append(names, name)
	}
	slices.Sort(names)
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s\n%s\n%s\n", what, RootHash(root), strings.Join(names, " "))
	for _, name := range names {
		fmt.Fprintf(mac, "%x\n", sha256.Sum256(issuing[name]))
	}
	return mac.Sum(nil)
}
