package authority

import (
	"context"
	"errors"
	"maps"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/homeiac/homelab/controller/store"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
)

// RemovedHosts returns the hosts whose agents have only revoked certificates. The controller no longer observes them. A
// host without a known certificate does not count: the store may have been lost, and an agent with a revoked
// certificate is denied anyway.
func (a *Authority) RemovedHosts(ctx context.Context) map[string]bool {
	removals, err := a.findRemovals(ctx)
	if err != nil {
		a.log.Debug("certificates not read", "error", err)
	}

	hosts := map[string]bool{}
	for name := range removals {
		hosts[name] = true
	}
	return hosts
}

// findRemovals returns when the last certificate of each removed host was revoked.
func (a *Authority) findRemovals(ctx context.Context) (map[string]time.Time, error) {
	list := a.creds.Revocations()
	if list.Number() == 0 {
		return nil, nil
	}

	issued, err := a.store.Certificates.All(ctx)
	if err != nil {
		return nil, err
	}

	revoked := list.Serials()
	removals := map[string]time.Time{}
	hasValid := map[string]bool{}
	for _, i := range issued {
		switch at, isRevoked := revoked[i.Serial]; {
		case i.Role != pki.RoleAgent:
		case !isRevoked:
			hasValid[i.Name] = true
		case at.After(removals[i.Name]):
			removals[i.Name] = at
		}
	}
	maps.DeleteFunc(removals, func(name string, _ time.Time) bool { return hasValid[name] })
	return removals, nil
}

// revokeHost revokes the certificates of a host's agent. After the loss of the store, a host that is off has no known certificate.
// A revoked record then stands for that certificate, so that the host counts as removed.
func (a *Authority) revokeHost(ctx context.Context, name string) ([]string, error) {
	serials, err := a.revokeSubject(ctx, pki.RoleAgent+"@"+name)
	if !errors.Is(err, errdefs.ErrNotFound) || a.RemovedHosts(ctx)[name] {
		return serials, err
	}

	now := a.now().UTC()
	unknown := store.Certificate{
		Serial: pki.NewSerial(), Name: name, Role: pki.RoleAgent, NotBefore: now, NotAfter: now.Add(a.cfg.CertificateLife),
		How: "stands for an unknown certificate",
	}
	return a.recordAsRevoked(ctx, unknown)
}

// checkHostNotRemoved revokes and denies the certificate of a removed host that the store did not know at the removal. A
// certificate that was issued later brings the host back.
func (a *Authority) checkHostNotRemoved(ctx context.Context, id pki.Identity) error {
	if id.Role != pki.RoleAgent {
		return nil
	}

	removals, err := a.findRemovals(ctx)
	if err != nil {
		return err
	}

	caller, _ := peer.FromContext(ctx)
	chain := rpc.PeerCertificates(caller)
	if !pki.IssuedAt(chain[0]).Before(removals[id.Name]) {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), revocationTimeout) // the revocation closes the caller's connection
	defer cancel()
	if _, err := a.recordAsRevoked(ctx, a.issuedRecord(chain, id, "seen")); err != nil {
		return err
	}
	return errdefs.Errorf(errdefs.ErrDenied, "%s was removed from the fleet; %v", id.Name, remediation.AddHost.To("to add it again", "root@ADDRESS"))
}

// recordAsRevoked revokes first, because the record of a valid certificate would end the removal.
func (a *Authority) recordAsRevoked(ctx context.Context, cert store.Certificate) ([]string, error) {
	serials, err := a.revokeSerials(ctx, cert.Serial)
	if err != nil {
		return nil, err
	}
	return serials, a.store.Certificates.Put(ctx, cert)
}
