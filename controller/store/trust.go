package store

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/sleep"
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

// IssuingCA is what one controller tells of its issuing CA.
type IssuingCA struct {
	Controller string `json:"controller"`
	// Certificates are all that it has, PEM, the one in use first; empty when it has no
	// issuing CA.
	Certificates []byte `json:"certificates,omitempty"`
	// Offer is the one that it has seen last, and Bundle the number of the roots that it
	// goes by.
	Offer  string `json:"offer,omitempty"`
	Bundle int64  `json:"bundle,omitempty"`
}

// TrustTable holds what the controllers share about trust: revocations, gossip keys, roots and issuing CAs.
type TrustTable struct{ db *db }

// Revocations is the list of revoked certificates as it was last put, and its
// version for PutRevocations; nothing and 0 when there was none yet.
func (t TrustTable) Revocations(ctx context.Context) (list []byte, version int64, err error) {
	v, err := t.db.get(ctx, revocationsKey)
	return v.data, v.rev, err
}

// PutRevocations remembers a list in the place of the one of that version. It says
// no when somebody else put one in between.
func (t TrustTable) PutRevocations(ctx context.Context, list []byte, version int64) (ok bool, err error) {
	old := value{key: revocationsKey, rev: version}
	return t.db.commit(ctx, "write "+revocationsKey, []clientv3.Cmp{t.db.unchanged(old)}, t.db.put(revocationsKey, list))
}

// KeyRing is the gossip's key ring, sealed by whoever put it; nil when there was none.
func (t TrustTable) KeyRing(ctx context.Context) ([]byte, error) {
	v, err := t.db.get(ctx, ringKey)
	return v.data, err
}

// PutKeyRing remembers the gossip's key ring.
func (t TrustTable) PutKeyRing(ctx context.Context, sealed []byte) error {
	_, err := t.db.commit(ctx, "write "+ringKey, nil, t.db.put(ringKey, sealed))
	return err
}

// Roots is the bundle of roots, sealed by whoever put it, and its version for PutRoots;
// nothing and 0 when there was none yet.
func (t TrustTable) Roots(ctx context.Context) (sealed []byte, version int64, err error) {
	v, err := t.db.get(ctx, rootsKey)
	return v.data, v.rev, err
}

// PutRoots remembers a bundle in the place of the one of that version. It says no when
// somebody else put one in between.
func (t TrustTable) PutRoots(ctx context.Context, sealed []byte, version int64) (ok bool, err error) {
	return t.db.commit(ctx, "write "+rootsKey, []clientv3.Cmp{t.db.unchanged(value{key: rootsKey, rev: version})}, t.db.put(rootsKey, sealed))
}

// Offer is the new root that was offered last, sealed by whoever put it; nil when there
// was none.
func (t TrustTable) Offer(ctx context.Context) ([]byte, error) {
	v, err := t.db.get(ctx, offerKey)
	return v.data, err
}

// PutOffer remembers the root that is offered.
func (t TrustTable) PutOffer(ctx context.Context, sealed []byte) error {
	_, err := t.db.commit(ctx, "write "+offerKey, nil, t.db.put(offerKey, sealed))
	return err
}

// IssuingCAs is what all controllers tell of their issuing CAs.
func (t TrustTable) IssuingCAs(ctx context.Context) ([]IssuingCA, error) {
	return listJSON[IssuingCA](ctx, t.db, issuingPrefix)
}

// PutIssuingCA remembers what a controller tells of its issuing CA.
func (t TrustTable) PutIssuingCA(ctx context.Context, i IssuingCA) error {
	data, err := json.Marshal(i)
	if err != nil {
		return fmt.Errorf("store: %w", err)
	}
	key := issuingPrefix + i.Controller
	old, err := t.db.get(ctx, key)
	if err != nil || bytes.Equal(old.data, data) {
		return err // every write wakes everybody
	}
	_, err = t.db.commit(ctx, "write "+key, nil, t.db.put(key, data))
	return err
}

// NewIssuingCert is the certificate, PEM, that a controller's issuing CA was given by a new
// root; nil when there is none.
func (t TrustTable) NewIssuingCert(ctx context.Context, controller string) ([]byte, error) {
	v, err := t.db.get(ctx, newCertPrefix+controller)
	return v.data, err
}

// PutNewIssuingCert remembers one for a controller to take.
func (t TrustTable) PutNewIssuingCert(ctx context.Context, controller string, cert []byte) error {
	_, err := t.db.commit(ctx, "write "+newCertPrefix+controller, nil, t.db.put(newCertPrefix+controller, cert))
	return err
}

// Watch gives a channel that receives whenever what is remembered of the trust
// may have changed: by any controller, and after a time in which that could not be
// seen. It is closed when ctx ends.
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
				default: // one is waiting there already
				}
			}
			sleep.For(ctx, callTimeout/5)
		}
	}()
	return news
}
