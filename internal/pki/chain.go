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

// maxRoots limits a bundle. It contains one root, and two while they change.
const maxRoots = 8

// ParseRoots reads a PEM bundle with the roots of a fleet. It returns ErrInvalid when the bundle
// contains anything else, or a root of another fleet.
func ParseRoots(data []byte, fleet string) ([]*x509.Certificate, error) {
	var roots []*x509.Certificate
	for rest := data; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "bundle of roots: it holds a %s", block.Type)
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "bundle of roots: %w", err)
		}
		if !cert.IsCA || !IsRoot(cert) || !slices.Equal(cert.Subject.Organization, []string{fleet}) {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "bundle of roots: %q is not a root of fleet %s", cert.Subject.CommonName, fleet)
		}
		roots = append(roots, cert)
	}
	if len(roots) == 0 || len(roots) > maxRoots {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "bundle of roots: it holds %d roots, 1 to %d may be", len(roots), maxRoots)
	}
	return roots, nil
}

// numberLine is the first line of a bundle with a number. PEM readers skip it.
const numberLine = "# roots of the fleet, number "

// BundleNumber returns the number of a bundle. A higher number is newer. A bundle that was never
// changed has none, which is 0.
func BundleNumber(data []byte) int64 {
	line, _, _ := bytes.Cut(data, []byte("\n"))
	text, ok := bytes.CutPrefix(line, []byte(numberLine))
	n, err := strconv.ParseInt(string(bytes.TrimSpace(text)), 10, 64)
	if !ok || err != nil || n < 0 {
		return 0
	}
	return n
}

// EncodeBundle writes a bundle with its number.
func EncodeBundle(number int64, roots []*x509.Certificate) []byte {
	return append(fmt.Appendf(nil, "%s%d\n", numberLine, number), EncodeCertificates(roots)...)
}

// RootHash returns the SHA-256 of a root's certificate in hex, as a token contains it.
func RootHash(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.Raw)
	return hex.EncodeToString(sum[:])
}

// ChainsTo returns an error when a certificate does not chain to the roots. The certificate itself
// can have expired.
func ChainsTo(leaf *x509.Certificate, intermediates []*x509.Certificate, roots *x509.CertPool, now time.Time) error {
	at := now
	if at.After(leaf.NotAfter) {
		at = leaf.NotAfter
	}
	_, err := Verify(leaf, intermediates, roots, at, x509.ExtKeyUsageAny)
	if err == nil || at.Equal(now) {
		return err
	}
	// Its CAs can be newer than its end.
	_, err = VerifyExpired(leaf, intermediates, roots, now)
	return err
}

// Verify returns the chain from a certificate to a root, for one usage and one time.
func Verify(leaf *x509.Certificate, intermediates []*x509.Certificate, roots *x509.CertPool, at time.Time, usage x509.ExtKeyUsage) ([]*x509.Certificate, error) {
	chains, err := leaf.Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: Pool(intermediates), CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return nil, err
	}
	return chains[0], nil
}

// VerifyExpired is Verify for a certificate that has expired. It finds the issuing CA, whose own
// chain must be valid now.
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

// ServerName returns the DNS name that the certificates of a role have. Clients verify it instead
// of a host name. They find peers by address, and addresses change. What matters is the role.
func ServerName(role string) string { return role + ".homelab.internal" }

// CheckChain checks what x509 does not check in a verified chain: every certificate must be of this
// fleet, and the first one must not be a CA's. Several fleets with one root stay separate fleets.
func CheckChain(chain []*x509.Certificate, fleet string) error {
	id, err := IdentityOf(chain[0])
	switch {
	case err != nil:
		return err
	case chain[0].IsCA:
		return fmt.Errorf("certificate of %s is a CA's", id)
	case id.Fleet != fleet:
		return fmt.Errorf("certificate of %s of fleet %s, this is fleet %s", id, id.Fleet, fleet)
	case len(chain) > maxChain:
		return fmt.Errorf("certificate of %s has %d CAs above it, %d may be", id, len(chain)-1, maxChain-1)
	}
	for _, ca := range chain[1:] {
		if len(ca.Subject.Organization) != 1 || ca.Subject.Organization[0] != fleet {
			return fmt.Errorf("certificate of %s was issued by %q, which is not a CA of fleet %s", id, ca.Subject.CommonName, fleet)
		}
	}
	return nil
}

// maxChain is a certificate, an issuing CA and a root.
const maxChain = 3
