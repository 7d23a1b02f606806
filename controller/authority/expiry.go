package authority

import (
	"context"
	"crypto/x509"
	"time"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/link/pki"
)

const (
	// userExpiryWarning and caExpiryWarning are how long before their expiry personal certificates and CAs are reported.
	// Only people can renew them.
	userExpiryWarning = 14 * 24 * time.Hour
	caExpiryWarning   = 365 * 24 * time.Hour
)

// ExpiringCertificates returns the certificates that should have been renewed by now.
func (a *Authority) ExpiringCertificates(ctx context.Context) ([]*controllerv1.CertificateStatus, error) {
	roots, err := a.trustedRoots()
	if err != nil {
		return nil, err
	}

	now := a.now()
	latest := roots[len(roots)-1] // older roots are about to be dropped
	var list []*controllerv1.CertificateStatus
	authority := func(ca *x509.Certificate, role string) {
		if now.Add(caExpiryWarning).After(ca.NotAfter) {
			list = append(list, authorityStatus(ca, role))
		}
	}
	authority(latest, "root")

	issuing, err := a.allIssuingCAs(ctx)
	if err != nil {
		return nil, err
	}
	revoked := a.creds.Revocations()
	for _, ca := range issuing {
		if ca.CheckSignatureFrom(latest) == nil && !revoked.Has(pki.Serial(ca)) {
			authority(ca, "issuing")
		}
	}

	issued, err := a.listAndPruneCertificates(ctx)
	if err != nil {
		return nil, err
	}
	for _, i := range overdueCertificates(issued, revoked.Has, now) {
		list = append(list, certificateStatus(i, roots))
	}
	return list, nil
}

// overdueCertificates returns, for each subject, the certificate that expires last, if it should have been renewed by now.
// issued must be sorted by role and name.
func overdueCertificates(issued []store.Certificate, revoked func(serial string) bool, now time.Time) []store.Certificate {
	var last []store.Certificate
	for _, i := range issued {
		n := len(last)
		switch {
		case revoked(i.Serial):
		case n == 0 || last[n-1].Role != i.Role || last[n-1].Name != i.Name:
			last = append(last, i)
		case i.NotAfter.After(last[n-1].NotAfter):
			last[n-1] = i
		}
	}

	var late []store.Certificate
	for _, i := range last {
		at := pki.OverdueAt(i.NotBefore, i.NotAfter)
		if isUserRole(i.Role) {
			if !now.Before(i.NotAfter) {
				continue // an expired personal certificate is out of use
			}
			// Use the later time, so that a certificate for one day is not reported for its whole life.
			if soon := i.NotAfter.Add(-userExpiryWarning); soon.After(at) {
				at = soon
			}
		}
		if !now.Before(at) {
			late = append(late, i)
		}
	}
	return late
}

// isUserRole reports whether a role is that of a user, and not of a daemon.
func isUserRole(role string) bool { return role != pki.RoleAgent && role != pki.RoleController }
