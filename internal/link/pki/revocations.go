package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"math/big"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

// crlLifetime sets a CRL's NextUpdate. The format requires that date, but our CRLs stay valid until
// a newer CRL replaces them.
const crlLifetime = 20 * 365 * 24 * time.Hour

// MaxRevocationsBytes limits the size of a revocation list, in bytes. About ten thousand certificates
// fit.
const MaxRevocationsBytes = 1 << 20

// Revocations lists a fleet's revoked certificates by serial number. It is encoded as a PEM CRL
// (RFC 5280), followed by the signing CA's certificates: one per root during a rotation. Any CA of
// the fleet can sign a list. Serial numbers are random, so they are unique across all CAs. A
// Revocations is immutable, and nil is the empty list with number 0.
type Revocations struct {
	text    []byte
	number  int64
	revoked map[string]time.Time
	crl     *x509.RevocationList
	signers []*x509.Certificate // never empty
}

// Serial returns a certificate's serial number in hex, the form that revocation lists and users
// use.
func Serial(cert *x509.Certificate) string { return cert.SerialNumber.Text(16) }

// NormalizeSerial converts a typed serial number, which may have colons, capitals or leading zeros,
// to the form that Serial returns. It does not validate the number.
func NormalizeSerial(typed string) string {
	return strings.TrimLeft(strings.ToLower(strings.ReplaceAll(typed, ":", "")), "0")
}

// RetirementEntry returns the entry of a revocation list that retires an issuing CA. The controller that has the CA's key
// is locked out, whatever certificate it signs for itself. The CA's certificates of agents and people stay valid,
// which they would not if the CA were revoked. Versions that do not know such entries ignore them.
func RetirementEntry(ca *x509.Certificate) string {
	sum := sha256.Sum256(append([]byte("retired\x00"), ca.RawSubjectPublicKeyInfo...))
	return new(big.Int).SetBytes(sum[:16]).Text(16)
}

// Number returns the CRL number. A higher number is newer.
func (r *Revocations) Number() int64 {
	if r == nil {
		return 0
	}
	return r.number
}

// PEM returns the list as it is stored and sent; nil for the empty list.
func (r *Revocations) PEM() []byte {
	if r == nil {
		return nil
	}
	return r.text
}

// Serials maps the serial number of each revoked certificate to its revocation time.
func (r *Revocations) Serials() map[string]time.Time {
	if r == nil {
		return map[string]time.Time{}
	}
	return maps.Clone(r.revoked)
}

// Has reports whether the certificate with this serial number is revoked.
func (r *Revocations) Has(serial string) bool {
	if r == nil {
		return false
	}
	_, ok := r.revoked[serial]
	return ok
}

// Signers returns the certificates of the CA that signed the list.
func (r *Revocations) Signers() []*x509.Certificate {
	if r == nil {
		return nil
	}
	return r.signers
}

// SignRevocations creates a revocation list. number must be higher than that of every earlier list.
func (ca *CA) SignRevocations(number int64, revoked map[string]time.Time, now time.Time) (*Revocations, error) {
	template := &x509.RevocationList{
		Number: big.NewInt(number), ThisUpdate: now, NextUpdate: now.Add(crlLifetime),
	}
	for serial, at := range revoked {
		n, ok := new(big.Int).SetString(serial, 16)
		if !ok || n.Sign() <= 0 {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "%q is not the serial number of a certificate; %v", serial, remediation.Trust.See())
		}
		template.RevokedCertificateEntries = append(template.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: n, RevocationTime: at})
	}

	der, err := x509.CreateRevocationList(rand.Reader, template, ca.cert, ca.key)
	if err != nil {
		return nil, fmt.Errorf("sign the list of revoked certificates: %w", err)
	}
	return ParseRevocations(append(encodePEM("X509 CRL", der), EncodeCertificates(ca.Certificates())...))
}

// ParseRevocations parses a revocation list without verifying it. Credentials.SetRevocations
// verifies lists that come from peers.
func ParseRevocations(data []byte) (*Revocations, error) {
	if len(data) > MaxRevocationsBytes {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "list of revoked certificates: %d bytes, %d is the limit", len(data), MaxRevocationsBytes)
	}

	r := &Revocations{text: bytes.Clone(data), revoked: make(map[string]time.Time)}
	for rest := data; ; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			break
		}

		var err error
		switch {
		case block.Type == "X509 CRL" && r.crl == nil:
			r.crl, err = x509.ParseRevocationList(block.Bytes)
		case block.Type == "CERTIFICATE" && r.crl != nil && len(r.signers) < maxRoots:
			var signer *x509.Certificate
			if signer, err = x509.ParseCertificate(block.Bytes); err == nil {
				r.signers = append(r.signers, signer)
			}
		default:
			err = fmt.Errorf("unexpected %s block", block.Type)
		}
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "list of revoked certificates: %w", err)
		}
	}

	numbered := r.crl != nil && r.crl.Number != nil && r.crl.Number.IsInt64() && r.crl.Number.Sign() > 0
	if !numbered || len(r.signers) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "list of revoked certificates: it is not a numbered CRL with the certificate of its CA")
	}

	r.number = r.crl.Number.Int64()
	for _, e := range r.crl.RevokedCertificateEntries {
		r.revoked[e.SerialNumber.Text(16)] = e.RevocationTime
	}
	return r, nil
}

// Verify checks the list's signature. The signer must be a CA of the fleet that was valid at
// signing time, and that neither r nor inForce revokes. One valid certificate of that CA is enough.
func (r *Revocations) Verify(roots *x509.CertPool, fleet string, inForce *Revocations) error {
	var err error
	for _, signer := range r.signers {
		if err = r.verifyBy(signer, roots, fleet, inForce); err == nil {
			return nil
		}
	}
	return err
}

func (r *Revocations) verifyBy(signer *x509.Certificate, roots *x509.CertPool, fleet string, inForce *Revocations) error {
	// Verify at signing time, because a list outlives the CA that signed it.
	chains, err := signer.Verify(x509.VerifyOptions{
		Roots: roots, CurrentTime: r.crl.ThisUpdate, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	if err != nil {
		return errdefs.Errorf(errdefs.ErrDenied, "list of revoked certificates: signed by %q: %w", signer.Subject.CommonName, err)
	}

	for _, ca := range chains[0] {
		switch {
		case len(ca.Subject.Organization) != 1 || ca.Subject.Organization[0] != fleet:
			return errdefs.Errorf(errdefs.ErrDenied, "list of revoked certificates: signed by %q, which is not a CA of fleet %s", ca.Subject.CommonName, fleet)
		case r.Has(Serial(ca)) || inForce.Has(Serial(ca)) || inForce.Has(RetirementEntry(ca)):
			return errdefs.Errorf(errdefs.ErrDenied, "list of revoked certificates: signed by %q, which is revoked", ca.Subject.CommonName)
		}
	}

	if err := r.crl.CheckSignatureFrom(signer); err != nil {
		return errdefs.Errorf(errdefs.ErrDenied, "list of revoked certificates: signature of %q: %w", signer.Subject.CommonName, err)
	}
	return nil
}

// Replaces reports whether r is newer than inForce. It returns ErrRefused for an older list, which
// would make revoked certificates valid again.
func (r *Revocations) Replaces(inForce *Revocations) (bool, error) {
	switch {
	case r.number < inForce.Number():
		return false, errdefs.Errorf(errdefs.ErrRefused, "the list of revoked certificates with number %d is older than the current one, %d", r.number, inForce.Number())
	case r.number > inForce.Number():
		return true, nil
	case maps.EqualFunc(r.revoked, inForce.revoked, time.Time.Equal):
		return false, nil
	}
	return false, errdefs.Errorf(errdefs.ErrRefused, "there are two lists of revoked certificates with number %d; %v",
		r.number, remediation.Trust.To("revoke a certificate again to create a new list"))
}

// RevokedError is the error for a revoked certificate.
type RevokedError struct {
	ID Identity
	// Replaced is true for a controller whose issuing CA is retired.
	Replaced bool
	serial   string
	ca       string // the CA's name, if a CA in the chain is revoked rather than the leaf
}

func (e *RevokedError) Error() string {
	if e.Replaced {
		return fmt.Sprintf("%s was replaced by hlctl recover", e.ID)
	}
	if e.ca != "" {
		return fmt.Sprintf("certificate of %s was issued by %q, whose certificate (%s) was revoked", e.ID, e.ca, e.serial)
	}
	return fmt.Sprintf("certificate of %s (%s) was revoked", e.ID, e.serial)
}

// CheckNotRevoked returns an error when a certificate in a verified chain is revoked.
func (r *Revocations) CheckNotRevoked(chain []*x509.Certificate) error {
	if r == nil {
		return nil
	}

	for i, cert := range chain {
		serial := Serial(cert)
		if !r.Has(serial) && !r.Has(RetirementEntry(cert)) {
			continue
		}
		id, _ := IdentityOf(chain[0]) // the caller has verified the chain
		if !r.Has(serial) && id.Role != RoleController {
			continue
		}

		e := &RevokedError{ID: id, serial: serial, Replaced: !r.Has(serial)}
		if i > 0 {
			e.ca = cert.Subject.CommonName
		}
		return e
	}
	return nil
}
