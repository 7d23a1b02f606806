package authority

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/gossip"
	"github.com/homeiac/homelab/internal/pki"
)

// revocationAttempts bounds how often a list is signed again because another controller
// changed it meanwhile.
const revocationAttempts = 8

// revocationTimeout bounds a revocation, whose caller may be gone.
const revocationTimeout = 10 * time.Second

// loadIssuing reads this controller's issuing CA. It returns nil if there is none, as in
// fleets that are older than issuing CAs.
func loadIssuing(cfg Config, fleet string) (*pki.CA, error) {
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

// trustService serves the trust in force to agents.
type trustService struct {
	trustv1.UnimplementedTrustServiceServer
	*Authority
}

// Present returns the trust in force.
func (a trustService) Present(context.Context, *trustv1.PresentRequest) (*trustv1.PresentResponse, error) {
	t, err := a.trust()
	if err != nil {
		return nil, err
	}
	return &trustv1.PresentResponse{Trust: t}, nil
}

// trust is what this controller trusts, as it sends it to agents.
func (a *Authority) trust() (*trustv1.Trust, error) {
	roots, err := a.creds.Roots()
	if err != nil {
		return nil, err
	}
	t := &trustv1.Trust{
		Revocations: a.creds.Revocations().PEM(), Roots: roots,
		Controller: &trustv1.ControllerAddress{Name: a.creds.Identity().Name, Address: a.address, Enrol: a.enrolAddress},
	}
	if a.cfg.GossipKeys != "" {
		if t.GossipKeys, err = gossip.ReadKeys(a.cfg.GossipKeys); err != nil {
			return nil, err
		}
	}
	return t, nil
}

// checkRemoved returns an error if this controller was removed from the fleet. It could still
// issue a new certificate for itself, and must not. So the list in the store counts even
// before it is ours.
func (a *Authority) checkRemoved(ctx context.Context) error {
	lists := []*pki.Revocations{a.creds.Revocations()}
	if text, _, err := a.store.Trust.Revocations(ctx); err == nil {
		if list, err := parseCRL(text); err == nil {
			lists = append(lists, list)
		}
	}
	return a.checkOwn(func(serial string) bool {
		return slices.ContainsFunc(lists, func(list *pki.Revocations) bool { return list.Has(serial) })
	})
}

// checkOwn returns an error if revoked holds for our own certificate or issuing CA.
func (a *Authority) checkOwn(revoked func(serial string) bool) error {
	own := []*x509.Certificate{a.creds.Leaf()}
	if ca := a.issuing.current(); ca != nil {
		own = append(own, ca.Certificate())
	}
	for _, cert := range own {
		if revoked(pki.Serial(cert)) {
			return errdefs.Errorf(errdefs.ErrInvalid, "the certificate of %s (%s, %q) was revoked, so this controller does not start; to add it again, on your machine: hlctl hosts remove HOST --purge, then hlctl hosts add --controller root@HOST",
				a.creds.Identity(), pki.Serial(cert), cert.Subject.CommonName)
		}
	}
	return nil
}

// checkRevocable refuses to revoke our own certificate, issuing CA or root. Nobody accepts a
// CRL that a revoked CA signed, nor any later one.
func (a *Authority) checkRevocable(serial string) error {
	roots, err := a.roots()
	if err != nil {
		return err
	}
	for _, root := range roots {
		if pki.Serial(root) == serial {
			return errdefs.Errorf(errdefs.ErrRefused, "%s is the root %q, on which all certificates depend; to replace it: hlctl trust rotate-ca", serial, root.Subject.CommonName)
		}
	}
	ca := a.issuing.current()
	if pki.Serial(a.creds.Leaf()) != serial && (ca == nil || pki.Serial(ca.Certificate()) != serial) {
		return nil
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%s belongs to %s, the controller that you are using, which cannot revoke its own; use another controller (hlctl hosts remove HOST does); the only controller cannot be removed", serial, a.creds.Identity())
}

// RevokeCertificate revokes one certificate, or all of a holder. It goes on when the caller
// goes away, since the caller's own certificate may be among them.
func (a *Authority) RevokeCertificate(ctx context.Context, req *controllerv1.RevokeCertificateRequest) (*controllerv1.RevokeCertificateResponse, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), revocationTimeout)
	defer cancel()
	var added []string
	var err error
	switch holder := req.GetHolder(); {
	case holder == "":
		added, err = a.revokeSerial(ctx, req.GetSerial())
	case req.GetSerial() != "" || !strings.Contains(holder, "@"):
		err = errdefs.Errorf(errdefs.ErrInvalid, "%q: give either a serial number or ROLE@NAME", holder)
	default:
		added, err = a.revokeHolder(ctx, holder)
	}
	if err != nil {
		return nil, err
	}
	return &controllerv1.RevokeCertificateResponse{Serials: added, Number: a.creds.Revocations().Number()}, nil
}

// revoke adds certificates to the list of revoked ones, stores it and sends it to the agents.
// It returns those that were not on the list.
func (a *Authority) revoke(ctx context.Context, serials ...string) ([]string, error) {
	more := make(map[string]time.Time, len(serials))
	for _, s := range serials {
		more[s] = a.now().UTC().Truncate(time.Second)
	}
	return a.updateCRL(ctx, more, -1)
}

// updateCRL signs a list with more certificates, each with the time of its revocation. The
// number of the new list is higher than above.
func (a *Authority) updateCRL(ctx context.Context, more map[string]time.Time, above int64) ([]string, error) {
	ca := a.issuing.current()
	if ca == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "this controller has no issuing CA, and cannot sign a list of revoked certificates")
	}
	for range revocationAttempts {
		text, version, err := a.store.Trust.Revocations(ctx)
		if err != nil {
			return nil, err
		}
		stored, err := parseCRL(text)
		if err != nil {
			return nil, err
		}
		mine := a.creds.Revocations()
		all := mine.Serials()
		maps.Copy(all, stored.Serials())
		var added []string
		for serial, at := range more {
			if _, ok := all[serial]; !ok {
				all[serial] = at
				added = append(added, serial)
			}
		}
		// A list signed by who is on it could be taken by nobody, and none after it.
		if err := a.checkOwn(func(serial string) bool { _, is := all[serial]; return is }); err != nil {
			return nil, err
		}
		slices.Sort(added)
		number := max(mine.Number(), stored.Number(), above)
		if len(added) == 0 && number == stored.Number() && number == mine.Number() && above < number {
			return nil, nil
		}
		list, err := ca.SignRevocations(number+1, all, a.now())
		if err != nil {
			return nil, err
		}
		ok, err := a.store.Trust.PutRevocations(ctx, list.PEM(), version)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		if _, err := a.creds.SetRevocations(list.PEM()); err != nil {
			return nil, err
		}
		a.log.Info("certificates revoked", "serials", added, "list", list.Number())
		a.pusher.wake()
		return added, nil
	}
	return nil, errdefs.Errorf(errdefs.ErrBusy, "other controllers keep revoking certificates; try again")
}

func parseCRL(text []byte) (*pki.Revocations, error) {
	if len(text) == 0 {
		return nil, nil
	}
	return pki.ParseRevocations(text)
}

// mergeCRL adopts another list of revoked certificates. If one of the two lacks something, a
// new list has both: a controller that lost its store must not make a revoked certificate
// valid again.
func (a *Authority) mergeCRL(ctx context.Context, text []byte) error {
	mine := a.creds.Revocations()
	theirs, err := parseCRL(text)
	if err != nil {
		return err
	}
	if theirs.Number() < mine.Number() || theirs.Number() == mine.Number() && maps.EqualFunc(theirs.Serials(), mine.Serials(), time.Time.Equal) {
		return nil
	}
	if err := a.creds.VerifyRevocations(theirs); err != nil {
		return err
	}
	for serial := range mine.Serials() {
		if !theirs.Has(serial) || theirs.Number() == mine.Number() {
			_, err := a.updateCRL(ctx, theirs.Serials(), theirs.Number())
			return err
		}
	}
	_, err = a.creds.SetRevocations(text)
	if err == nil {
		a.pusher.wake()
	}
	return err
}

// syncTrust adopts the gossip keys, roots and revocations of the store, or stores ours where
// they are newer.
func (a *Authority) syncTrust(ctx context.Context) error {
	if err := a.syncKeyring(ctx); err != nil {
		return err
	}
	if err := a.syncRoots(ctx); err != nil {
		return err
	}
	for range revocationAttempts {
		text, version, err := a.store.Trust.Revocations(ctx)
		if err != nil {
			return err
		}
		if err := a.mergeCRL(ctx, text); err != nil {
			return fmt.Errorf("the list of revoked certificates in the store: %w", err)
		}
		stored, err := parseCRL(text)
		if err != nil {
			return err
		}
		mine := a.creds.Revocations()
		if stored.Number() >= mine.Number() {
			return nil
		}
		if ok, err := a.store.Trust.PutRevocations(ctx, mine.PEM(), version); ok || err != nil {
			return err
		}
	}
	return nil // somebody else is at it; the watch tells
}

// watchTrust adopts the changes of other controllers until ctx ends. After each new list of
// revoked certificates it has all hosts observed, so that removed ones are shown as such.
func (a *Authority) watchTrust(ctx context.Context) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	number := a.creds.Revocations().Number()
	for range a.store.Trust.Watch(ctx) {
		if err := a.syncTrust(ctx); err != nil && ctx.Err() == nil {
			a.log.Warn("trust", "error", err)
		}
		if err := a.checkRemoved(ctx); err != nil {
			return err
		}
		a.pusher.wake()
		if now := a.creds.Revocations().Number(); now != number {
			number = now
			asking.Go(func() { a.controller.Observe(ctx) })
		}
	}
	return nil
}
