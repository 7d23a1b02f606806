package authority

import (
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
)

// adminCertLifetime is the lifetime of a certificate from IssueAdmin.
const adminCertLifetime = 365 * 24 * time.Hour

// IssueAdmin signs an admin's certificate with the issuing CA on this host. It serves a person who has lost their
// certificate and is root here. The controller need not run.
func IssueAdmin(cfg Config, name string, now time.Time) (*pki.Pair, error) {
	creds, err := rpc.LoadTLS(cfg.CA, cfg.Cert, cfg.Key)
	if err != nil {
		return nil, err
	}
	issuing, err := loadIssuingCA(cfg, creds.Identity().Fleet)
	if err != nil {
		return nil, err
	}
	if issuing == nil {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "this host has no issuing CA %s; %v", cfg.IssuingCA, remediation.RenewTrust.To("with the root key"))
	}

	bundle, err := creds.Roots()
	if err != nil {
		return nil, err
	}
	roots, err := pki.ParseRoots(bundle, issuing.Fleet())
	if err != nil {
		return nil, err
	}
	issuing = issuing.ChainingTo(roots)
	if issuing == nil {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "%s was not signed by any root in %s", cfg.IssuingCA, cfg.CA)
	}

	return issuing.Issue(pki.Identity{Role: pki.RoleAdmin, Name: name}, adminCertLifetime, now)
}
