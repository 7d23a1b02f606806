package authority

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"slices"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
)

const (
	// Labels for keys that are derived from the fleet's key: to seal the root bundle, to seal the offered root, and
	// to prove an offer.
	rootsPurpose = "bundle of roots"
	offerPurpose = "root on offer"
	proofPurpose = "introduction of a root"
)

// trustedRoots returns the trusted roots, the latest last.
func (a *Authority) trustedRoots() ([]*x509.Certificate, error) {
	bundle, err := a.creds.Roots()
	if err != nil {
		return nil, err
	}
	return pki.ParseRoots(bundle, a.fleet)
}

// storedRoots returns the root bundle that all controllers use, or nil if the roots were never changed.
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

// lastOffer returns the latest offer and its root. The root is nil if there was no offer.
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

// syncRoots adopts the root bundle in the store, and publishes which bundle we use. If ours is newer, the store was
// lost, and syncRoots stores ours.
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

		is := pki.BundleNumber(stored)
		have := pki.BundleNumber(mine)
		if is > have {
			if err := a.adoptRoots(ctx, stored); err != nil {
				return err
			}
		}
		if is >= have {
			return a.publishIssuingCA(ctx, o.ID)
		}
		if _, err := a.putRoots(ctx, mine, version); err != nil {
			return err
		}
	}
	return nil // another controller keeps writing, and the watch reports its result
}

// adoptRoots replaces the bundle of roots, together with our own certificate.
func (a *Authority) adoptRoots(ctx context.Context, bundle []byte) error {
	roots, err := pki.ParseRoots(bundle, a.fleet)
	if err != nil {
		return err
	}

	ca := a.issuing.fullCA()
	if ca == nil {
		_, err = a.creds.SetRoots(bundle)
	} else {
		use := ca.ChainingTo(roots)
		if use == nil {
			return errdefs.Errorf(errdefs.ErrRefused, "none of the roots in the store has signed this controller's issuing CA")
		}
		undo := a.issuing.signWith(use, roots)
		if err = a.renewOwnWithRoots(ctx, bundle); err != nil {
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

// issuerOf returns the index of the CA that signed a certificate, or -1.
func issuerOf(cert *x509.Certificate, cas []*x509.Certificate) int {
	return slices.IndexFunc(cas, func(ca *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil })
}

// anySignedBy reports whether a root has signed any of the certificates.
func anySignedBy(certs []*x509.Certificate, root *x509.Certificate) bool {
	return slices.ContainsFunc(certs, func(cert *x509.Certificate) bool { return cert.CheckSignatureFrom(root) == nil })
}

func parseCertificate(text []byte) (*x509.Certificate, error) {
	certs := pki.CertificatesIn(text)
	if len(certs) != 1 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "expected one certificate, but found %d", len(certs))
	}
	return certs[0], nil
}
