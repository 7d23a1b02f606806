package rpc

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/text/textfile"
)

// Roots returns the current bundle of roots.
func (c *Credentials) Roots() ([]byte, error) {
	data, err := textfile.ReadRaw(c.ca)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "credentials: %w", err)
	}
	return data, nil
}

// SetRoots replaces the root bundle, and closes connections to peers that the new roots do not
// cover. changed reports whether the bundle was new.
//
// The bundle must contain a root that we already trust, and a root of our own certificate.
// Otherwise we would trust no peer, or no peer would trust us. Its number must not be lower than
// the current one, or a removed root would be trusted again. SetRoots returns ErrRefused for a
// bundle that breaks these rules.
func (c *Credentials) SetRoots(data []byte) (changed bool, err error) {
	l := c.current()
	old, roots, err := c.checkBundle(data, l)
	if err != nil || roots == nil {
		return false, err
	}

	have, err := pki.ParseRoots(old, l.id.Fleet)
	if err != nil {
		return false, fmt.Errorf("%s: %w", c.ca, err)
	}
	isTrusted := func(r *x509.Certificate) bool { return slices.ContainsFunc(have, r.Equal) }
	if !slices.ContainsFunc(roots, isTrusted) {
		return false, errdefs.Errorf(errdefs.ErrRefused, "the new CA bundle has no root in common with %s", c.ca)
	}

	if err := pki.CheckChainsToRoot(l.pair.Leaf, pki.ParseCertificates(l.pair.Certificate[1:]), pki.Pool(roots), c.Now()); err != nil {
		return false, errdefs.Errorf(errdefs.ErrRefused, "the certificate %s does not chain to any root in the new CA bundle: %w", c.cert, err)
	}
	return true, c.putRoots(data, roots)
}

// checkBundle parses a new root bundle and checks its number. roots is nil if the bundle equals the
// current one.
func (c *Credentials) checkBundle(data []byte, l *loadedFiles) (old []byte, roots []*x509.Certificate, err error) {
	if old, err = c.Roots(); err != nil {
		return nil, nil, err
	}
	if bytes.Equal(bytes.TrimSpace(old), bytes.TrimSpace(data)) {
		return old, nil, nil
	}
	if roots, err = pki.ParseRoots(data, l.id.Fleet); err != nil {
		return nil, nil, err
	}

	is := pki.BundleNumber(data)
	was := pki.BundleNumber(old)
	numberReused := is == was && is > 0
	if is < was || numberReused {
		return nil, nil, errdefs.Errorf(errdefs.ErrRefused, "the received CA bundle (version %d) is not newer than %s (version %d)", is, c.ca, was)
	}
	return old, roots, nil
}

func (c *Credentials) putRoots(data []byte, roots []*x509.Certificate) error {
	if err := durable.Write(c.ca, data); err != nil {
		return err
	}
	c.mu.Lock()
	c.seen = [3]fileStamp{} // force a reload
	c.mu.Unlock()
	c.closeUntrusted(pki.Pool(roots))
	return nil
}

// SetCertificateAndRoots replaces our certificate and the root bundle together, with those from a
// trusted controller. This is needed when peers no longer trust our root. The certificate must meet
// SetCertificate's conditions under the new bundle.
func (c *Credentials) SetCertificateAndRoots(cert, bundle []byte) (changed bool, err error) {
	l := c.current()
	if len(bundle) == 0 {
		return false, c.SetCertificate(cert)
	}
	_, roots, err := c.checkBundle(bundle, l)
	if err != nil {
		return false, err
	}
	if roots == nil {
		return false, c.SetCertificate(cert)
	}

	keyPEM, err := textfile.ReadRaw(c.key)
	if err != nil {
		return false, errdefs.Errorf(errdefs.ErrInvalid, "credentials: %w", err)
	}
	if err := pki.CheckRenewed(cert, keyPEM, l.id, pki.Pool(roots), c.Now()); err != nil {
		return false, err
	}

	// Write the roots first. A process that crashes between the two writes can still renew: the new
	// root verifies the controller, and the controller accepts our old certificate.
	if err := c.putRoots(bundle, roots); err != nil {
		return false, err
	}
	return true, c.SetCertificate(cert)
}

// ChainsToAllRoots reports whether the chain that we present leads to every root that we trust.
// This matters because some peers trust only one of the roots.
func (c *Credentials) ChainsToAllRoots() bool {
	l := c.current()
	var roots []*x509.Certificate
	for _, root := range pki.ParseCertificates(l.roots) {
		if pki.IsRoot(root) {
			roots = append(roots, root)
		}
	}
	return len(pki.RootsOf(l.pair.Leaf, pki.ParseCertificates(l.pair.Certificate[1:]), roots)) == len(roots)
}

// RootsOf returns the hashes of the trusted roots that a presented chain leads to.
func (c *Credentials) RootsOf(shown []*x509.Certificate) []string {
	if len(shown) == 0 {
		return nil
	}
	return pki.RootsOf(shown[0], shown[1:], pki.ParseCertificates(c.current().roots))
}

// PresentedChain returns our certificate, followed by the intermediates that we present.
func (c *Credentials) PresentedChain() []*x509.Certificate {
	return pki.ParseCertificates(c.current().pair.Certificate)
}

// SetIntermediates sets issuing CA certificates that peers may lack. They are not trust anchors.
// They only complete a chain to a root, both for processes that renew here and when we verify those
// processes.
func (c *Credentials) SetIntermediates(certs []*x509.Certificate) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.intermediates = certs
}

func (c *Credentials) intermediateCAs() []*x509.Certificate {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.intermediates
}

// closeUntrusted closes the connections to peers that the roots no longer cover. These peers
// connect again with a newer certificate, if they have one.
func (c *Credentials) closeUntrusted(roots *x509.CertPool) {
	l := c.current()
	intermediates := c.intermediateCAs()
	// A controller with a new certificate may not have reconnected yet. Our own intermediates
	// complete its old chain.
	intermediates = append(pki.ParseCertificates(l.pair.Certificate[1:]), intermediates...)

	c.revocation.mu.Lock()
	var cut []*peerConn
	for p := range c.revocation.open {
		above := slices.Concat(p.presented[1:], intermediates)
		if pki.CheckChainsToRoot(p.presented[0], above, roots, c.Now()) != nil {
			cut = append(cut, p)
			delete(c.revocation.open, p)
		}
	}
	c.revocation.mu.Unlock()

	for _, p := range cut {
		c.logger().Info("connection cut", "address", p.raw.RemoteAddr().String(), "error", "its root is not trusted any more")
		_ = p.raw.Close()
	}
}
