package authority

import (
	"context"
	"crypto/x509"
	"fmt"
	"time"

	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
)

// renewalGrace is how long after its expiry a certificate can still be renewed.
const renewalGrace = 365 * 24 * time.Hour

// Renew issues a new certificate for one that may have expired.
func (a enrolService) Renew(ctx context.Context, _ *trustv1.RenewRequest) (*trustv1.RenewResponse, error) {
	old, id, err := a.creds.VerifyCaller(ctx, renewalGrace)
	if err == nil && isUserRole(id.Role) {
		// A certificate on a stolen laptop must expire some day.
		err = errdefs.Errorf(errdefs.ErrDenied, "%s is a personal certificate, which controllers do not renew; %v; %v",
			id, remediation.RenewTrust.To("to renew your own certificate"), remediation.AddUser.To("for somebody else", "NAME"))
	}
	if err == nil {
		err = a.checkHostNotRemoved(ctx, id)
	}
	if err != nil {
		r := Refusal{Source: rpc.PeerIP(ctx), Call: "Renew", Reason: err.Error()}
		if id.Name != "" {
			r.Who = id.String() // without a name, the certificate was not verified
		}
		a.controller.Refused(r)
		return nil, err
	}

	// The caller may be renewing because another controller told it of a new root.
	if err := a.syncTrust(ctx); err != nil {
		return nil, err
	}
	cert, given, err := a.issueCertificate(old.PublicKey, id, addressesOf(old), "renewal of "+pki.Serial(old))
	if err != nil {
		return nil, err
	}
	if err := a.store.Certificates.Put(ctx, given); err != nil {
		return nil, err
	}

	// From here on, a revocation of the subject finds the new certificate too. Check again for a revocation that
	// came before.
	if err := a.syncTrust(ctx); err != nil {
		return nil, err
	}
	if _, _, err := a.creds.VerifyCaller(ctx, renewalGrace); err != nil {
		a.controller.Refused(Refusal{Source: rpc.PeerIP(ctx), Call: "Renew", Who: id.String(), Reason: err.Error()})
		return nil, err
	}

	t, err := a.trustMessage()
	if err != nil {
		return nil, err
	}
	a.controller.Enrolled(id.String(), "renew", fmt.Sprintf("certificate %s replaces %s", given.Serial, pki.Serial(old)))
	return &trustv1.RenewResponse{Certificate: cert, Trust: t}, nil
}

// renewOwnCertificate renews this controller's own certificate.
func (a *Authority) renewOwnCertificate(ctx context.Context) error {
	return a.renewOwnWithRoots(ctx, nil)
}

// renewOwnWithRoots renews this controller's own certificate, and adopts a root bundle in the same step. A nil
// bundle keeps the present one.
func (a *Authority) renewOwnWithRoots(ctx context.Context, bundle []byte) error {
	if err := a.checkRemoved(ctx); err != nil {
		return err
	}

	leaf := a.creds.Leaf()
	cert, given, err := a.issueCertificate(a.creds.PublicKey(), a.creds.Identity(), addressesOf(leaf), "renewal of "+pki.Serial(leaf))
	if err != nil {
		return err
	}
	if err := a.store.Certificates.Put(ctx, given); err != nil {
		return err
	}

	_, err = a.creds.SetCertificateAndRoots(cert, bundle)
	return err
}

// addressesOf returns the IP addresses for which a certificate is valid.
func addressesOf(cert *x509.Certificate) []string {
	var addresses []string
	for _, ip := range cert.IPAddresses {
		addresses = append(addresses, ip.String())
	}
	return addresses
}

// useOwnIssuingCA renews this controller's certificate if another controller has signed it.
// That controller may be removed some day, and its issuing CA revoked.
func (a *Authority) useOwnIssuingCA(ctx context.Context) error {
	leaf := a.creds.Leaf()
	ca := a.issuing.currentCA()
	if ca == nil || leaf.CheckSignatureFrom(ca.Certificate()) == nil {
		return nil
	}
	roots, err := a.trustedRoots()
	if err != nil || issuerOf(leaf, roots) >= 0 {
		return err
	}
	return a.renewOwnCertificate(ctx)
}
