package pki

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
)

// maxRoots limits the roots in a bundle. A bundle normally has one root, and two during a rotation.
const maxRoots = 8

// ParseRoots reads a PEM bundle with the roots of a fleet. It returns ErrInvalid when the bundle
// contains anything else, or a root of another fleet.
func ParseRoots(data []byte, fleet string) ([]*x509.Certificate, error) {
	var roots []*x509.Certificate
	for rest := data; ; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			break
		}

		if block.Type != "CERTIFICATE" {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "CA bundle: unexpected %s block", block.Type)
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "CA bundle: %w", err)
		}
		if !cert.IsCA || !IsRoot(cert) || !slices.Equal(cert.Subject.Organization, []string{fleet}) {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "CA bundle: %q is not a root of fleet %s", cert.Subject.CommonName, fleet)
		}
		roots = append(roots, cert)
	}

	if len(roots) == 0 || len(roots) > maxRoots {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "CA bundle: found %d roots, but expected 1 to %d", len(roots), maxRoots)
	}
	return roots, nil
}

// numberLine starts the first line of a numbered bundle. PEM readers skip that line.
const numberLine = "# roots of the fleet, number "

// BundleNumber returns a bundle's sequence number; higher is newer. It returns 0 for a bundle that
// was never changed, which has no number.
func BundleNumber(data []byte) int64 {
	line, _, _ := bytes.Cut(data, []byte("\n"))
	text, ok := bytes.CutPrefix(line, []byte(numberLine))
	n, err := strconv.ParseInt(string(bytes.TrimSpace(text)), 10, 64)
	if !ok || err != nil || n < 0 {
		return 0
	}
	return n
}

// EncodeBundle encodes the roots as a numbered PEM bundle.
func EncodeBundle(number int64, roots []*x509.Certificate) []byte {
	return append(fmt.Appendf(nil, "%s%d\n", numberLine, number), EncodeCertificates(roots)...)
}

// RootHash returns the hex SHA-256 of a root certificate. Tokens contain this hash.
func RootHash(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return hex.EncodeToString(sum[:])
}

// CheckChainsToRoot returns an error if leaf does not chain to one of the roots. It accepts an expired leaf.
func CheckChainsToRoot(leaf *x509.Certificate, intermediates []*x509.Certificate, roots *x509.CertPool, now time.Time) error {
	at := now
	if at.After(leaf.NotAfter) {
		at = leaf.NotAfter
	}
	_, err := Verify(leaf, intermediates, roots, at, x509.ExtKeyUsageAny)
	if err == nil || at.Equal(now) {
		return err
	}
	// The CA certificates may have been issued after the leaf expired.
	_, err = VerifyExpired(leaf, intermediates, roots, now)
	return err
}

// Verify returns the chain from leaf to a root that is valid for the given usage and time.
func Verify(leaf *x509.Certificate, intermediates []*x509.Certificate, roots *x509.CertPool, at time.Time, usage x509.ExtKeyUsage) ([]*x509.Certificate, error) {
	chains, err := leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: Pool(intermediates), CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return nil, err
	}
	return chains[0], nil
}

// VerifyExpired is like Verify, but accepts an expired leaf. The chain of the leaf's issuing CA
// must be valid now.
func VerifyExpired(leaf *x509.Certificate, intermediates []*x509.Certificate, roots *x509.CertPool, now time.Time) ([]*x509.Certificate, error) {
	err := error(x509.UnknownAuthorityError{Cert: leaf})
	for _, ca := range intermediates {
		if leaf.CheckSignatureFrom(ca) != nil {
			continue
		}
		var chain []*x509.Certificate
		if chain, err = Verify(ca, nil, roots, now, x509.ExtKeyUsageAny); err == nil {
			return append([]*x509.Certificate{leaf}, chain...), nil
		}
	}
	return nil, err
}

// Pool returns a pool of the certificates.
func Pool(certs []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, cert := range certs {
		pool.AddCert(cert)
	}
	return pool
}

// ParseCertificates parses DER certificates, and omits invalid ones.
func ParseCertificates(ders [][]byte) []*x509.Certificate {
	var certs []*x509.Certificate
	for _, der := range ders {
		if cert, err := x509.ParseCertificate(der); err == nil {
			certs = append(certs, cert)
		}
	}
	return certs
}

// ServerName returns the DNS name in all certificates of a role. Clients verify it instead of a
// host name, because they dial peers by address and addresses change.
func ServerName(role string) string { return role + ".homelab.internal" }

// CheckChain adds our own checks to a chain that x509 has verified: every certificate must belong
// to this fleet, and the leaf must not be a CA. This keeps fleets separate even if they share a
// root.
func CheckChain(chain []*x509.Certificate, fleet string) error {
	id, err := IdentityOf(chain[0])
	switch {
	case err != nil:
		return err
	case chain[0].IsCA:
		return fmt.Errorf("certificate of %s is a CA certificate", id)
	case id.Fleet != fleet:
		return fmt.Errorf("certificate of %s belongs to fleet %s, but this is fleet %s", id, id.Fleet, fleet)
	case len(chain) > maxChain:
		return fmt.Errorf("certificate of %s has %d CAs in its chain, but the limit is %d", id, len(chain)-1, maxChain-1)
	}

	for _, ca := range chain[1:] {
		if len(ca.Subject.Organization) != 1 || ca.Subject.Organization[0] != fleet {
			return fmt.Errorf("certificate of %s was issued by %q, which is not a CA of fleet %s", id, ca.Subject.CommonName, fleet)
		}
	}
	return nil
}

// maxChain is the longest valid chain: leaf, issuing CA and root.
const maxChain = 3

// CertificatesIn returns the certificates in a PEM text, and ignores everything else.
func CertificatesIn(text []byte) []*x509.Certificate {
	var certs []*x509.Certificate
	for rest := text; ; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		if block == nil {
			return certs
		}
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			certs = append(certs, cert)
		}
	}
}
