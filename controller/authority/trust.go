package authority

import (
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"sync"

	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
)

// trustService serves the present trust to agents.
type trustService struct {
	trustv1.UnimplementedTrustServiceServer
	*Authority
}

// Present returns the roots, revocations and gossip keys.
func (a trustService) Present(ctx context.Context, _ *trustv1.PresentRequest) (*trustv1.PresentResponse, error) {
	id, err := rpc.PeerIdentity(ctx)
	if err != nil {
		return nil, err
	}
	if err := a.checkHostNotRemoved(ctx, id); err != nil {
		return nil, err
	}

	t, err := a.trustMessage()
	if err != nil {
		return nil, err
	}
	return &trustv1.PresentResponse{Trust: t}, nil
}

// CurrentTrust returns the roots, revocations and gossip keys.
func (a *Authority) CurrentTrust() (*trustv1.Trust, error) { return a.trustMessage() }

// trustMessage returns the message that this controller sends to agents.
func (a *Authority) trustMessage() (*trustv1.Trust, error) {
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

// checkRemoved returns an error if this controller was removed from the fleet. Such a controller could still issue
// itself a new certificate, and must not. So the revocation list in the store counts even before it is adopted.
func (a *Authority) checkRemoved(ctx context.Context) error {
	lists := []*pki.Revocations{a.creds.Revocations()}
	if text, _, err := a.store.Trust.Revocations(ctx); err == nil {
		if list, err := parseCRL(text); err == nil {
			lists = append(lists, list)
		}
	}
	return a.checkOwnChain(func(serial string) bool {
		return slices.ContainsFunc(lists, func(list *pki.Revocations) bool { return list.Has(serial) })
	})
}

// checkOwnChain returns an error if revoked holds for our own certificate or issuing CA.
func (a *Authority) checkOwnChain(revoked func(serial string) bool) error {
	own := []*x509.Certificate{a.creds.Leaf()}
	if ca := a.issuing.currentCA(); ca != nil {
		own = append(own, ca.Certificate())
		if revoked(pki.RetirementEntry(ca.Certificate())) {
			return errdefs.Errorf(errdefs.ErrInvalid, "%s was replaced by hlctl recover, so it does not start; %v",
				a.creds.Identity(), remediation.OnHost("", "on this host", "systemctl disable --now hl-controller"))
		}
	}

	for _, cert := range own {
		if revoked(pki.Serial(cert)) {
			remove := remediation.RemoveHost.To("to add it again, on your machine", "HOST", "--purge")
			add := remediation.AddHost.To("then", "--controller", "root@HOST")
			return errdefs.Errorf(errdefs.ErrInvalid, "the certificate of %s (%s, %q) was revoked, so this controller does not start; %v; %v",
				a.creds.Identity(), pki.Serial(cert), cert.Subject.CommonName, remove, add)
		}
	}
	return nil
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
	return nil // another controller keeps writing, and the watch reports its result
}

// watchTrust adopts the changes of other controllers until ctx ends. After each new revocation list, it observes
// all hosts, so that removed hosts are shown as removed.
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
