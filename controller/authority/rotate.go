package authority

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
)

const (
	// rotatePoll is the polling interval of the waits in a rotation.
	rotatePoll = 100 * time.Millisecond
	// newRootFile, in the state folder, holds a new root that is trusted without an endorsement, because the old
	// root's key is lost. Only the user root on this host can write that file.
	newRootFile = "new-root.pem"
)

// OfferRoot publishes a new root to all controllers, and returns their issuing CAs for the
// new root to sign.
func (a *Authority) OfferRoot(ctx context.Context, req *controllerv1.OfferRootRequest) (*controllerv1.OfferRootResponse, error) {
	if a.issuing.currentCA() == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "this controller has no issuing CA, so its root cannot be replaced")
	}
	given, err := pki.ParseRoots(req.GetRoot(), a.fleet)
	if err != nil {
		return nil, err
	}

	root := given[0]
	key := a.key.Derive(proofPurpose)
	if !hmac.Equal(pki.OfferProof(key, root), req.GetProof()) {
		return nil, errdefs.Errorf(errdefs.ErrDenied, "the new root does not match this fleet's key; name the right file with --fleet-key")
	}
	if err := a.checkEndorsed(root, req.GetVoucher()); err != nil {
		return nil, err
	}

	o := offer{ID: rand.Text(), Root: pki.EncodeCertificates([]*x509.Certificate{root})}
	plain, err := json.Marshal(o)
	if err != nil {
		return nil, err
	}
	sealed, err := seal(a.key, offerPurpose, plain)
	if err != nil {
		return nil, err
	}
	if err := a.store.Trust.PutOffer(ctx, sealed); err != nil {
		return nil, err
	}

	if err := a.syncTrust(ctx); err != nil {
		return nil, err
	}
	all, err := a.awaitControllers(ctx, func(i store.IssuingCA) bool { return i.Offer == o.ID })
	if err != nil {
		return nil, err
	}

	resp := new(controllerv1.OfferRootResponse)
	issuing := make(map[string][]byte)
	for _, i := range all {
		certs := pki.CertificatesIn(i.Certificates)
		if len(certs) == 0 {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "controller %s has no issuing CA, and would be locked out", i.Controller)
		}
		text := pki.EncodeCertificates(certs[:1])
		issuing[i.Controller] = text
		resp.Issuing = append(resp.Issuing, &controllerv1.IssuingCertificate{Controller: i.Controller, Certificate: text})
	}
	resp.Proof = pki.IssuingProof(key, root, issuing)
	return resp, nil
}

// checkEndorsed returns an error unless a trusted root endorses the new root, or newRootFile holds it.
func (a *Authority) checkEndorsed(root *x509.Certificate, voucher []byte) error {
	roots, err := a.trustedRoots()
	if err != nil {
		return err
	}
	for _, old := range roots {
		if old.Equal(root) || pki.IsEndorsed(old, root, voucher) {
			return nil
		}
	}

	file := filepath.Join(a.cfg.State, newRootFile)
	text, err := os.ReadFile(file)
	if err == nil {
		if given, err := pki.ParseRoots(text, a.fleet); err == nil && given[0].Equal(root) {
			return nil
		}
	}
	return errdefs.Errorf(errdefs.ErrDenied, "no trusted root has signed the new root; if the old root key is lost, copy the new certificate to this controller's host as %s", file)
}

// awaitControllers waits until done holds for all controllers. ErrUnavailable names those
// that are late.
func (a *Authority) awaitControllers(ctx context.Context, done func(store.IssuingCA) bool) ([]store.IssuingCA, error) {
	var known, missing []string
	var told, all []store.IssuingCA
	var err error
	ended := wait.Until(ctx, rotatePoll, a.timeouts.agree, func() bool {
		if known, err = a.controllerNames(ctx); err != nil {
			return true
		}
		if told, err = a.store.Trust.IssuingCAs(ctx); err != nil {
			return true
		}

		all = nil
		missing = nil
		for _, name := range known {
			i := slices.IndexFunc(told, func(t store.IssuingCA) bool { return t.Controller == name })
			if i < 0 || !done(told[i]) {
				missing = append(missing, name)
			} else {
				all = append(all, told[i])
			}
		}
		return len(missing) == 0
	})
	if ended {
		return all, err
	}

	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return nil, errdefs.Errorf(errdefs.ErrUnavailable, "some controllers do not respond: %s; %v",
		strings.Join(missing, ", "), remediation.Revoke.To("start hl-controller on those hosts, or if a controller is permanently gone", "controller@"+missing[0]))
}

// awaitCrossSigned waits until a root has signed the issuing CAs of all controllers.
func (a *Authority) awaitCrossSigned(ctx context.Context, root *x509.Certificate) error {
	_, err := a.awaitControllers(ctx, func(i store.IssuingCA) bool { return anySignedBy(pki.CertificatesIn(i.Certificates), root) })
	return err
}

// controllerNames returns the names of all controllers that are known and not revoked.
func (a *Authority) controllerNames(ctx context.Context) ([]string, error) {
	all, err := a.unrevokedCertificates(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, i := range all {
		if i.Role == pki.RoleController && !slices.Contains(names, i.Name) {
			names = append(names, i.Name)
		}
	}
	return names, nil
}

// AddRoot makes the fleet trust the offered root in addition to the present roots.
func (a *Authority) AddRoot(ctx context.Context, req *controllerv1.AddRootRequest) (*controllerv1.AddRootResponse, error) {
	if err := a.recordCertificates(ctx); err != nil {
		return nil, err
	}
	_, root, err := a.lastOffer(ctx)
	if err != nil {
		return nil, err
	}
	if root == nil || pki.RootHash(root) != req.GetSha256() {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "somebody added another root in the meantime; %v", remediation.RotateCA.To("to try again"))
	}

	for _, i := range req.GetIssuing() {
		cert, err := parseCertificate(i.GetCertificate())
		if err != nil || cert.CheckSignatureFrom(root) != nil {
			return nil, errdefs.Errorf(errdefs.ErrInvalid, "the certificate for the issuing CA of controller %s was not signed by the new root", i.GetController())
		}
	}

	for _, i := range req.GetIssuing() {
		if err := a.store.Trust.PutNewIssuingCert(ctx, i.GetController(), i.GetCertificate()); err != nil {
			return nil, err
		}
	}
	if err := a.syncTrust(ctx); err != nil {
		return nil, err
	}

	// Wait before anybody trusts the new root, so that every later renewal chains to both roots.
	if err := a.awaitCrossSigned(ctx, root); err != nil {
		return nil, err
	}
	err = a.changeRoots(ctx, func(roots []*x509.Certificate) []*x509.Certificate {
		if slices.ContainsFunc(roots, root.Equal) {
			return roots
		}
		return append(roots, root)
	})
	if err != nil {
		return nil, err
	}

	// The present revocation list chains only to the old root. From now on, some people trust only the new root.
	if err := a.reissueCRL(ctx); err != nil {
		return nil, err
	}
	if _, err := a.pusher.waitForAgents(ctx, agentsTimeout); err != nil {
		return nil, err
	}

	resp := new(controllerv1.AddRootResponse)
	wait.Until(ctx, rotatePoll, a.timeouts.renew, func() bool {
		resp.Holders, err = a.subjectStates(ctx, root)
		late := slices.ContainsFunc(resp.GetHolders(), func(h *controllerv1.TrustHolder) bool {
			return h.GetState() == controllerv1.TrustState_TRUST_STATE_LATE
		})
		return err != nil || !late
	})
	if err != nil {
		return nil, err
	}

	resp.Roots, err = a.creds.Roots()
	return resp, err
}

// changeRoots replaces the bundle of roots on all controllers.
func (a *Authority) changeRoots(ctx context.Context, change func([]*x509.Certificate) []*x509.Certificate) error {
	for range revocationAttempts {
		if err := a.syncTrust(ctx); err != nil {
			return err
		}
		_, version, err := a.storedRoots(ctx)
		if err != nil {
			return err
		}
		bundle, err := a.creds.Roots()
		if err != nil {
			return err
		}
		roots, err := pki.ParseRoots(bundle, a.fleet)
		if err != nil {
			return err
		}

		next := change(slices.Clone(roots))
		if slices.EqualFunc(next, roots, (*x509.Certificate).Equal) {
			return nil
		}
		changed := pki.EncodeBundle(pki.BundleNumber(bundle)+1, next)
		if _, err := pki.ParseRoots(changed, a.fleet); err != nil {
			return err // too many roots
		}

		ok, err := a.putRoots(ctx, changed, version)
		if err != nil {
			return err
		}
		if !ok {
			continue
		}

		if err := a.syncTrust(ctx); err != nil {
			return err
		}
		number := pki.BundleNumber(changed)
		_, err = a.awaitControllers(ctx, func(i store.IssuingCA) bool { return i.Bundle >= number })
		return err
	}
	return errdefs.Errorf(errdefs.ErrBusy, "other controllers keep changing the roots; try again")
}

// DropRoots ends the trust in all roots except one.
func (a *Authority) DropRoots(ctx context.Context, req *controllerv1.DropRootsRequest) (*controllerv1.DropRootsResponse, error) {
	if err := a.recordCertificates(ctx); err != nil {
		return nil, err
	}
	roots, err := a.trustedRoots()
	if err != nil {
		return nil, err
	}

	i := slices.IndexFunc(roots, func(r *x509.Certificate) bool { return pki.RootHash(r) == req.GetSha256() })
	if i < 0 {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "the root to keep is not trusted; %v", remediation.Trust.See())
	}
	// Only the latest root may stay. Until the old root is dropped, a thief of its key can make any call, including
	// this one.
	if i != len(roots)-1 {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "only the latest root (%q) can be kept", roots[len(roots)-1].Subject.CommonName)
	}

	root := roots[i]
	resp := new(controllerv1.DropRootsResponse)
	if resp.Holders, err = a.subjectStates(ctx, root); err != nil {
		return nil, err
	}

	needed := slices.ContainsFunc(resp.GetHolders(), func(h *controllerv1.TrustHolder) bool {
		return h.GetState() == controllerv1.TrustState_TRUST_STATE_LATE || h.GetState() == controllerv1.TrustState_TRUST_STATE_PERSON
	})
	if len(roots) > 1 && (req.GetForce() || !needed) {
		if err := a.dropRoots(ctx, root); err != nil {
			return nil, err
		}
		if resp.Holders, err = a.subjectStates(ctx, root); err != nil {
			return nil, err
		}
	}

	if roots, err = a.trustedRoots(); err != nil {
		return nil, err
	}
	resp.Dropped = len(roots) == 1
	resp.Roots, err = a.creds.Roots()
	return resp, err
}

func (a *Authority) dropRoots(ctx context.Context, but *x509.Certificate) error {
	// Dropping a root cuts the connections that were opened with older certificates, and so would break a run.
	if run, err := a.controller.CurrentRun(ctx); err != nil || run != 0 {
		return cmp.Or(err, errdefs.Errorf(errdefs.ErrBusy, "run %d is still running; %v",
			run, remediation.RotateCA.To("to remove the old root after the run has finished")))
	}

	if err := a.awaitCrossSigned(ctx, but); err != nil {
		return err
	}
	// A controller may have signed the revocation list before the new root had signed that controller's CA.
	if err := a.reissueCRL(ctx); err != nil {
		return err
	}

	err := a.changeRoots(ctx, func([]*x509.Certificate) []*x509.Certificate { return []*x509.Certificate{but} })
	if err != nil {
		return err
	}
	_, err = a.pusher.waitForAgents(ctx, agentsTimeout)
	return err
}

// subjectStates returns all subjects of certificates, and whether theirs chain to a root.
func (a *Authority) subjectStates(ctx context.Context, root *x509.Certificate) ([]*controllerv1.TrustHolder, error) {
	all, err := a.unrevokedCertificates(ctx)
	if err != nil {
		return nil, err
	}
	alive := make(map[string]bool)
	for name, p := range a.controller.Agents() {
		alive[name] = p.Alive
	}
	return trustStates(all, pki.RootHash(root), alive, a.now()), nil
}

// trustStates reports for each subject whether one of its certificates chains to the new root. all must be sorted
// by role and name. An expired personal certificate does not count; a host's does, because it can still be renewed.
func trustStates(all []store.Certificate, root string, alive map[string]bool, now time.Time) []*controllerv1.TrustHolder {
	var subjects []*controllerv1.TrustHolder
	for _, i := range all {
		person := isUserRole(i.Role)
		if person && !now.Before(i.NotAfter) {
			continue
		}

		name := i.Role + "@" + i.Name
		if n := len(subjects); n == 0 || subjects[n-1].GetHolder() != name {
			h := &controllerv1.TrustHolder{Holder: name, State: controllerv1.TrustState_TRUST_STATE_OFF, NotAfter: timestamppb.New(i.NotAfter)}
			switch {
			case person:
				h.State = controllerv1.TrustState_TRUST_STATE_PERSON
			case i.Role == pki.RoleController || alive[i.Name]:
				h.State = controllerv1.TrustState_TRUST_STATE_LATE
			}
			subjects = append(subjects, h)
		}

		h := subjects[len(subjects)-1]
		if slices.Contains(i.Roots, root) && h.GetState() != controllerv1.TrustState_TRUST_STATE_RENEWED {
			h.State = controllerv1.TrustState_TRUST_STATE_RENEWED
			h.NotAfter = timestamppb.New(i.NotAfter)
		}
	}
	return subjects
}
