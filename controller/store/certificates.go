package store

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Certificate is what is remembered of a certificate.
type Certificate struct {
	// Serial is in hex; Name and Role are the holder's.
	Serial string `json:"serial"`
	Name   string `json:"name"`
	Role   string `json:"role"`
	// Issuer is the name of the CA that signed it.
	Issuer string `json:"issuer"`
	// NotBefore and NotAfter are its times.
	NotBefore time.Time `json:"notBefore"`
	NotAfter  time.Time `json:"notAfter"`
	// How it came to be known, for people.
	How string `json:"how"`
	// Roots are those that it was seen to be below, or was given to be, by their hashes;
	// none when that was not looked at.
	Roots []string `json:"roots,omitempty"`
}

// CertificateTable holds a record for each known certificate.
type CertificateTable struct{ db *db }

// Put remembers a certificate. Of one that is remembered already nothing changes
// but that it is below more roots.
func (t CertificateTable) Put(ctx context.Context, i Certificate) error {
	key := issuedPrefix + i.Serial
	for range 3 {
		old, err := t.db.get(ctx, key)
		if err != nil {
			return err
		}
		if old.rev != 0 {
			was := Certificate{}
			if err := json.Unmarshal(old.data, &was); err != nil {
				return fmt.Errorf("store: %s: %w", key, err)
			}
			more := slices.DeleteFunc(slices.Clone(i.Roots), func(r string) bool { return slices.Contains(was.Roots, r) })
			if len(more) == 0 {
				return nil
			}
			was.Roots = append(was.Roots, more...)
			i = was
		}
		data, err := json.Marshal(i)
		if err != nil {
			return fmt.Errorf("store: %w", err)
		}
		if ok, err := t.db.commit(ctx, "write a certificate", []clientv3.Cmp{t.db.unchanged(old)}, t.db.put(key, data)); ok || err != nil {
			return err
		}
	}
	return nil // others know it too
}

// Forget forgets a certificate.
func (t CertificateTable) Forget(ctx context.Context, serial string) error {
	_, err := t.db.commit(ctx, "forget a certificate", nil, deleteOp(t.db.key(issuedPrefix+serial)))
	return err
}

// All are all certificates that are remembered.
func (t CertificateTable) All(ctx context.Context) ([]Certificate, error) {
	return listJSON[Certificate](ctx, t.db, issuedPrefix)
}
