package store

import (
	"context"

	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// ClusterTable holds the record that identifies the k3s cluster.
type ClusterTable struct{ db *db }

// Get is what is remembered of the k3s cluster; nil when there is none.
func (t ClusterTable) Get(ctx context.Context) (*homelabv1.ClusterRecord, error) {
	v, err := t.db.get(ctx, "cluster")
	if err != nil || v.rev == 0 {
		return nil, err
	}
	record := new(homelabv1.ClusterRecord)
	if err := unmarshal(v.data, record); err != nil {
		return nil, err
	}
	return record, nil
}

// Put remembers the cluster.
func (t ClusterTable) Put(ctx context.Context, lock *Lock, record *homelabv1.ClusterRecord) error {
	return t.db.putMessage(ctx, lock, "cluster", record)
}

// Forget forgets the cluster, and that these guests were members of it. What is known of the next one
// takes its place; nil for nothing.
func (t ClusterTable) Forget(ctx context.Context, lock *Lock, guests []string, next *homelabv1.ClusterRecord) error {
	known, err := GuestTable{t.db}.All(ctx)
	if err != nil {
		return err
	}
	for _, name := range guests {
		if !known[name].Joined {
			continue
		}
		if _, err := (GuestTable{t.db}).Change(ctx, lock, name, func(g *records.Guest) error {
			g.Joined = false
			return nil
		}); err != nil {
			return err
		}
	}
	if next != nil {
		return t.Put(ctx, lock, next)
	}
	ok, err := t.db.commit(ctx, "forget the cluster", lock.guard(), deleteOp(t.db.key("cluster")))
	if err == nil && !ok {
		err = ErrLockLost
	}
	return err
}
