package store

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

const (
	trustPrefix    = "trust/"
	revocationsKey = trustPrefix + "revocations"
	ringKey        = trustPrefix + "ring"
	rootsKey       = trustPrefix + "roots"
	offerKey       = trustPrefix + "offer"
	issuingPrefix  = trustPrefix + "issuing/"
	newCertPrefix  = trustPrefix + "given/"
)

// IssuingCA is what one controller publishes about its issuing CA.
type IssuingCA struct {
	Controller string `json:"controller"`
	// Certificates holds all certificates of the CA as PEM, the active one first. It is empty if the controller has
	// no issuing CA.
	Certificates []byte `json:"certificates,omitempty"`
	// Offer is the ID of the last offer that the controller has seen. Bundle is the number of the root bundle that
	// it uses.
	Offer  string `json:"offer,omitempty"`
	Bundle int64  `json:"bundle,omitempty"`
}

// TrustTable holds what the controllers share about trust: revocations, gossip keys, roots and issuing CAs.
type TrustTable struct{ db *db }

// Revocations returns the revocation list, and its version for PutRevocations. Without a list, it returns nil and
// 0.
func (t TrustTable) Revocations(ctx context.Context) (list []byte, version int64, err error) {
	v, err := t.db.get(ctx, revocationsKey)
	return v.data, v.rev, err
}

// PutRevocations replaces the list with that version. It returns false if the version is outdated.
func (t TrustTable) PutRevocations(ctx context.Context, list []byte, version int64) (ok bool, err error) {
	old := value{key: revocationsKey, rev: version}
	return t.db.commitIfUnchanged(ctx, "write "+revocationsKey, old, t.db.put(revocationsKey, list))
}

// KeyRing returns the sealed key ring of the gossip, or nil.
func (t TrustTable) KeyRing(ctx context.Context) ([]byte, error) {
	v, err := t.db.get(ctx, ringKey)
	return v.data, err
}

// PutKeyRing stores the sealed key ring of the gossip.
func (t TrustTable) PutKeyRing(ctx context.Context, sealed []byte) error {
	return t.db.putLocked(ctx, nil, ringKey, sealed)
}

// Roots returns the sealed root bundle, and its version for PutRoots. Without a bundle, it returns nil and 0.
func (t TrustTable) Roots(ctx context.Context) (sealed []byte, version int64, err error) {
	v, err := t.db.get(ctx, rootsKey)
	return v.data, v.rev, err
}

// PutRoots replaces the bundle with that version. It returns false if the version is outdated.
func (t TrustTable) PutRoots(ctx context.Context, sealed []byte, version int64) (ok bool, err error) {
	return t.db.commitIfUnchanged(ctx, "write "+rootsKey, value{key: rootsKey, rev: version}, t.db.put(rootsKey, sealed))
}

// Offer returns the latest sealed offer of a new root, or nil.
func (t TrustTable) Offer(ctx context.Context) ([]byte, error) {
	v, err := t.db.get(ctx, offerKey)
	return v.data, err
}

// PutOffer stores the sealed offer of a new root.
func (t TrustTable) PutOffer(ctx context.Context, sealed []byte) error {
	return t.db.putLocked(ctx, nil, offerKey, sealed)
}

// IssuingCAs returns what the controllers have published about their issuing CAs.
func (t TrustTable) IssuingCAs(ctx context.Context) ([]IssuingCA, error) {
	return t.db.listRecords(ctx, issuingPrefix, decode[IssuingCA])
}

// PutIssuingCA publishes a controller's issuing CA.
func (t TrustTable) PutIssuingCA(ctx context.Context, i IssuingCA) error {
	data, err := json.Marshal(i)
	if err != nil {
		return fmt.Errorf("store: %w", err)
	}
	key := issuingPrefix + i.Controller
	old, err := t.db.get(ctx, key)
	if err != nil || bytes.Equal(old.data, data) {
		return err // a needless write would wake every controller
	}
	return t.db.putLocked(ctx, nil, key, data)
}

// NewIssuingCert returns the certificate (PEM) that a new root signed for a controller's issuing CA, or nil.
func (t TrustTable) NewIssuingCert(ctx context.Context, controller string) ([]byte, error) {
	v, err := t.db.get(ctx, newCertPrefix+controller)
	return v.data, err
}

// PutNewIssuingCert stores such a certificate for its controller to pick up.
func (t TrustTable) PutNewIssuingCert(ctx context.Context, controller string, cert []byte) error {
	return t.db.putLocked(ctx, nil, newCertPrefix+controller, cert)
}

// Watch returns a channel that receives whenever the table may have changed: after a write by any controller, and
// after the watch was interrupted. The channel is closed when ctx ends.
func (t TrustTable) Watch(ctx context.Context) <-chan struct{} {
	news := make(chan struct{}, 1)
	go func() {
		defer close(news)
		for ctx.Err() == nil {
			for resp := range t.db.client.Watch(clientv3.WithRequireLeader(ctx), t.db.key(trustPrefix), clientv3.WithPrefix(), clientv3.WithCreatedNotify()) {
				if resp.Err() != nil {
					break
				}
				select {
				case news <- struct{}{}:
				default: // a signal is pending already
				}
			}
			sleep.For(ctx, callTimeout/5)
		}
	}()
	return news
}
