package authority

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// issuingCA is this controller's issuing CA.
type issuingCA struct {
	mu sync.Mutex
	// all has every certificate that the CA ever got, and use only those that chain to roots. Both are nil without
	// a CA.
	all, use *pki.CA
	// roots are the roots that we trust, or are about to trust.
	roots []*x509.Certificate
}

// currentCA returns the CA that signs now, or nil.
func (i *issuingCA) currentCA() *pki.CA {
	ca, _ := i.signingCAAndRoots()
	return ca
}

// signingCAAndRoots returns the CA that signs now, and the roots to which it chains.
func (i *issuingCA) signingCAAndRoots() (*pki.CA, []*x509.Certificate) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.use, i.roots
}

// signWith changes the CA and the roots with which certificates are signed from now on.
func (i *issuingCA) signWith(use *pki.CA, roots []*x509.Certificate) (undo func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	wasUse := i.use
	wasRoots := i.roots
	i.use = use
	i.roots = roots
	return func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.use = wasUse
		i.roots = wasRoots
	}
}

func (i *issuingCA) fullCA() *pki.CA {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.all
}

// loadIssuingCA reads this controller's issuing CA. It returns nil if there is none, as in
// fleets that are older than issuing CAs.
func loadIssuingCA(cfg Config, fleet string) (*pki.CA, error) {
	if _, err := os.Stat(cfg.IssuingCA); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	ca, err := pki.LoadCA(cfg.IssuingCA, cfg.IssuingKey, nil)
	if err != nil {
		return nil, err
	}
	if ca.IsRoot() || ca.Fleet() != fleet {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s is not an issuing CA of fleet %s; correct issuingCA in the configuration", cfg.IssuingCA, fleet)
	}
	return ca, nil
}

// setIssuingCA sets the issuing CA. It signs with those of its certificates that chain to our
// roots.
func (a *Authority) setIssuingCA(ca *pki.CA) error {
	if ca == nil {
		return nil
	}

	roots, err := a.trustedRoots()
	if err != nil {
		return err
	}
	use := ca.ChainingTo(roots)
	if use == nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "no root in the bundle has signed this controller's issuing CA; correct issuingCA in its configuration")
	}

	a.issuing.mu.Lock()
	defer a.issuing.mu.Unlock()
	a.issuing.all = ca
	a.issuing.use = use
	a.issuing.roots = roots
	return nil
}

// issueCertificate issues a certificate. It returns the PEM and the record for the store.
func (a *Authority) issueCertificate(key crypto.PublicKey, id pki.Identity, addresses []string, how string) ([]byte, store.Certificate, error) {
	var ips []netip.Addr
	for _, address := range addresses {
		ip, err := netip.ParseAddr(address)
		if err != nil {
			return nil, store.Certificate{}, errdefs.Errorf(errdefs.ErrInvalid, "address %q: %w", address, err)
		}
		ips = append(ips, ip)
	}

	ca, roots := a.issuing.signingCAAndRoots()
	cert, err := ca.Sign(key, id, ips, a.cfg.CertificateLife, a.now())
	if err != nil {
		return nil, store.Certificate{}, err
	}

	block, _ := pem.Decode(cert)
	leaf, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, store.Certificate{}, fmt.Errorf("read what was signed: %w", err)
	}

	// Record the roots that we sign for, not only those that we trust already. An agent may hear of a new root from
	// another controller and renew just before we trust that root, and it does not renew twice.
	return cert, newCertificateRecord(pki.RootsOf(leaf, ca.Certificates(), roots), leaf, id, how), nil
}

// adoptCrossCertificate adds the certificate that a new root has issued for our issuing CA. The old certificate
// stays, for peers that trust only the old root.
func (a *Authority) adoptCrossCertificate(ctx context.Context, lastOffer *x509.Certificate) error {
	ca := a.issuing.fullCA()
	if ca == nil {
		return nil
	}

	text, err := a.store.Trust.NewIssuingCert(ctx, a.cfg.Name)
	if err != nil || len(text) == 0 {
		return err
	}
	cert, err := parseCertificate(text)
	if err != nil {
		return err
	}
	if !bytes.Equal(cert.RawSubjectPublicKeyInfo, ca.Certificate().RawSubjectPublicKeyInfo) {
		return nil // it came with a backup, and is for the earlier controller of this name
	}

	roots, err := a.trustedRoots()
	if err != nil {
		return err
	}
	if lastOffer != nil {
		roots = append(roots, lastOffer)
	}
	by := issuerOf(cert, roots)
	if by < 0 || anySignedBy(ca.Certificates(), roots[by]) {
		return nil // the certificate is from an earlier rotation, or the CA has one from this root already
	}

	more, err := ca.WithCertificate(cert)
	if err != nil {
		return err
	}
	if a.cfg.IssuingCA != "" {
		if err := durable.Write(a.cfg.IssuingCA, pki.EncodeCertificates(more.Certificates())); err != nil {
			return err
		}
	}

	a.log.Info("the issuing CA has a certificate of another root", "issuer", cert.Issuer.CommonName)
	return a.setIssuingCA(more)
}

// publishIssuingCA tells the other controllers our issuing CA and the number of our bundle, and
// makes their issuing CAs known here.
func (a *Authority) publishIssuingCA(ctx context.Context, offer string) error {
	mine, err := a.creds.Roots()
	if err != nil {
		return err
	}

	own := store.IssuingCA{Controller: a.cfg.Name, Offer: offer, Bundle: pki.BundleNumber(mine)}
	ca := a.issuing.fullCA()
	if ca != nil {
		own.Certificates = pki.EncodeCertificates(ca.Certificates())
	}
	if err := a.store.Trust.PutIssuingCA(ctx, own); err != nil {
		return err
	}

	ownCertificate := a.issuedRecord(a.creds.PresentedChain(), a.creds.Identity(), "own")
	if err := a.store.Certificates.Put(ctx, ownCertificate); err != nil {
		return err
	}

	between, err := a.issuingCAs(ctx, ca)
	if err != nil {
		return err
	}
	a.creds.SetIntermediates(between)
	return nil
}

// allIssuingCAs returns the certificates of the issuing CAs of all controllers, ours first.
func (a *Authority) allIssuingCAs(ctx context.Context) ([]*x509.Certificate, error) {
	return a.issuingCAs(ctx, a.issuing.currentCA())
}

// issuingCAs returns the certificates of our issuing CA, and those of the other controllers'.
func (a *Authority) issuingCAs(ctx context.Context, own *pki.CA) ([]*x509.Certificate, error) {
	var all []*x509.Certificate
	if own != nil {
		all = append(all, own.Certificates()...)
	}

	told, err := a.store.Trust.IssuingCAs(ctx)
	if err != nil {
		return nil, err
	}
	roots, err := a.trustedRoots()
	if err != nil {
		return nil, err
	}

	for _, i := range told {
		for _, cert := range pki.CertificatesIn(i.Certificates) {
			// Ignore CAs whose roots are no longer trusted.
			if !slices.ContainsFunc(all, cert.Equal) && issuerOf(cert, roots) >= 0 {
				all = append(all, cert)
			}
		}
	}
	return all, nil
}
