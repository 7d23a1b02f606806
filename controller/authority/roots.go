package authority

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/durable"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pki"
)

const (
	// rootsPurpose and offerPurpose derive the keys that the bundle of roots and the root
	// that is offered are sealed with in the store, and introduction that of the proofs.
	rootsPurpose = "bundle of roots"
	offerPurpose = "root on offer"
	introduction = "introduction of a root"
)

// issuing is this controller's issuing CA.
type issuing struct {
	mu sync.Mutex
	// all has every certificate that it was ever given, use those below roots; nil when
	// there is none.
	all, use *pki.CA
	// roots are those that we trust, or are about to.
	roots []*x509.Certificate
}

// current is the CA as it signs now, nil if there is none.
func (i *issuing) current() *pki.CA {
	ca, _ := i.signing()
	return ca
}

// signing returns the CA as it signs now, and the roots to which it chains.
func (i *issuing) signing() (*pki.CA, []*x509.Certificate) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.use, i.roots
}

// signWith changes the CA and the roots with which certificates are signed from now on.
func (i *issuing) signWith(use *pki.CA, roots []*x509.Certificate) (undo func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	wasUse, wasRoots := i.use, i.roots
	i.use, i.roots = use, roots
	return func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.use, i.roots = wasUse, wasRoots
	}
}

func (i *issuing) full() *pki.CA {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.all
}

// setIssuing sets the issuing CA. It signs with those of its certificates that chain to our
// roots.
func (a *Authority) setIssuing(ca *pki.CA) error {
	if ca == nil {
		return nil
	}
	roots, err := a.roots()
	if err != nil {
		return err
	}
	use := ca.ChainingTo(roots)
	if use == nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "no root in the bundle has signed this controller's issuing CA; correct issuingCA in its configuration")
	}
	a.issuing.mu.Lock()
	defer a.issuing.mu.Unlock()
	a.issuing.all, a.issuing.use, a.issuing.roots = ca, use, roots
	return nil
}

// roots returns the trusted roots, the latest last.
func (a *Authority) roots() ([]*x509.Certificate, error) {
	bundle, err := a.creds.Roots()
	if err != nil {
		return nil, err
	}
	return pki.ParseRoots(bundle, a.fleet)
}

// storedRoots returns the bundle of roots that all controllers use; nothing if the roots were
// never changed.
func (a *Authority) storedRoots(ctx context.Context) (bundle []byte, version int64, err error) {
	sealed, version, err := a.store.Trust.Roots(ctx)
	if err != nil || len(sealed) == 0 {
		return nil, version, err
	}
	bundle, err = unseal(a.key, rootsPurpose, sealed)
	return bundle, version, err
}

func (a *Authority) putRoots(ctx context.Context, bundle []byte, version int64) (bool, error) {
	sealed, err := seal(a.key, rootsPurpose, bundle)
	if err != nil {
		return false, err
	}
	return a.store.Trust.PutRoots(ctx, sealed, version)
}

// offer is a new root that an admin has offered.
type offer struct {
	ID   string `json:"id"`
	Root []byte `json:"root"` // PEM
}

// lastOffer returns the root that was offered last; nil if there was none.
func (a *Authority) lastOffer(ctx context.Context) (offer, *x509.Certificate, error) {
	var o offer
	sealed, err := a.store.Trust.Offer(ctx)
	if err != nil || len(sealed) == 0 {
		return o, nil, err
	}
	plain, err := unseal(a.key, offerPurpose, sealed)
	if err != nil {
		return o, nil, err
	}
	if err := json.Unmarshal(plain, &o); err != nil {
		return o, nil, err
	}
	roots, err := pki.ParseRoots(o.Root, a.fleet)
	if err != nil {
		return o, nil, err
	}
	return o, roots[0], nil
}

// syncRoots adopts the bundle of roots in the store and publishes which one we use. If ours
// is newer, the store was lost, and gets ours.
func (a *Authority) syncRoots(ctx context.Context) error {
	a.rootsLock.Lock()
	defer a.rootsLock.Unlock()
	o, root, err := a.lastOffer(ctx)
	if err != nil {
		return err
	}
	if err := a.adoptCrossCertificate(ctx, root); err != nil {
		return err
	}
	for range revocationAttempts {
		stored, version, err := a.storedRoots(ctx)
		if err != nil {
			return err
		}
		mine, err := a.creds.Roots()
		if err != nil {
			return err
		}
		is, have := pki.BundleNumber(stored), pki.BundleNumber(mine)
		if is > have {
			if err := a.adoptRoots(ctx, stored); err != nil {
				return err
			}
		}
		if is >= have {
			return a.publishIssuing(ctx, o.ID)
		}
		if _, err := a.putRoots(ctx, mine, version); err != nil {
			return err
		}
	}
	return nil // somebody else is at it; the watch tells
}

// adoptCrossCertificate adds the certificate that a new root has issued for our issuing CA.
// The old one stays, for everybody who trusts only the old root.
func (a *Authority) adoptCrossCertificate(ctx context.Context, lastOffer *x509.Certificate) error {
	ca := a.issuing.full()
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
	roots, err := a.roots()
	if err != nil {
		return err
	}
	if lastOffer != nil {
		roots = append(roots, lastOffer)
	}
	by := issuerOf(cert, roots)
	if by < 0 || anySignedBy(ca.Certificates(), roots[by]) {
		return nil // of another time, or it has one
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
	return a.setIssuing(more)
}

// adoptRoots replaces the bundle of roots, together with our own certificate.
func (a *Authority) adoptRoots(ctx context.Context, bundle []byte) error {
	roots, err := pki.ParseRoots(bundle, a.fleet)
	if err != nil {
		return err
	}
	ca := a.issuing.full()
	if ca == nil {
		_, err = a.creds.SetRoots(bundle)
	} else {
		use := ca.ChainingTo(roots)
		if use == nil {
			return errdefs.Errorf(errdefs.ErrRefused, "none of the roots in the store has signed this controller's issuing CA")
		}
		undo := a.issuing.signWith(use, roots)
		if err = a.renewOwnBelow(ctx, bundle); err != nil {
			undo()
		}
	}
	if err != nil {
		return err
	}
	a.log.Info("the bundle of roots changed", "roots", len(roots), "number", pki.BundleNumber(bundle))
	a.pusher.wake()
	return nil
}

// publishIssuing tells the other controllers our issuing CA and the number of our bundle, and
// makes their issuing CAs known here.
func (a *Authority) publishIssuing(ctx context.Context, offer string) error {
	mine, err := a.creds.Roots()
	if err != nil {
		return err
	}
	own := store.IssuingCA{Controller: a.cfg.Name, Offer: offer, Bundle: pki.BundleNumber(mine)}
	ca := a.issuing.full()
	if ca != nil {
		own.Certificates = pki.EncodeCertificates(ca.Certificates())
	}
	if err := a.store.Trust.PutIssuingCA(ctx, own); err != nil {
		return err
	}
	if err := a.store.Certificates.Put(ctx, a.issuedRecord(a.creds.PresentedChain(), a.creds.Identity(), "own")); err != nil {
		return err
	}
	between, err := a.issuingCAs(ctx, ca)
	if err != nil {
		return err
	}
	a.creds.SetIntermediates(between)
	return nil
}

// issuerOf returns the index of the CA that has signed a certificate, -1 for none.
func issuerOf(cert *x509.Certificate, cas []*x509.Certificate) int {
	return slices.IndexFunc(cas, func(ca *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil })
}

// anySignedBy says whether a root has signed any of the certificates.
func anySignedBy(certs []*x509.Certificate, root *x509.Certificate) bool {
	return slices.ContainsFunc(certs, func(cert *x509.Certificate) bool { return cert.CheckSignatureFrom(root) == nil })
}

func parseCertificate(text []byte) (*x509.Certificate, error) {
	certs := parseCertificates(text)
	if len(certs) != 1 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%d certificates instead of one", len(certs))
	}
	return certs[0], nil
}

// parseCertificates returns the certificates in a PEM text, and ignores everything else.
func parseCertificates(text []byte) []*x509.Certificate {
	var certs []*x509.Certificate
	for rest := text; ; {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return certs
		}
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			certs = append(certs, cert)
		}
	}
}
