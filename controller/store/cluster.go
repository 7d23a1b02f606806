package store

import (
	"context"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// ClusterTable holds the record that identifies the k3s cluster of each Spec.
type ClusterTable struct{ db *db }

// Get returns the record, or nil if there is no cluster.
func (t ClusterTable) Get(ctx context.Context, id SpecID) (*homelabv1.ClusterRecord, error) {
	v, err := t.db.get(ctx, id.key("cluster"))
	if err != nil || v.rev == 0 {
		return nil, err
	}
	record := new(homelabv1.ClusterRecord)
	if err := unmarshal(v.data, record); err != nil {
		return nil, err
	}
	return record, nil
}

// Put stores the record.
func (t ClusterTable) Put(ctx context.Context, lock *Lock, id SpecID, record *homelabv1.ClusterRecord) error {
	return t.db.putMessage(ctx, lock, id.key("cluster"), record)
}

// Delete replaces the record with next, or removes it if next is nil. It also records that the guests are no longer
// nodes, and that their k3s belongs to a discarded cluster.
func (t ClusterTable) Delete(ctx context.Context, lock *Lock, id SpecID, guests []string, next *homelabv1.ClusterRecord) error {
	known, err := GuestTable(t).All(ctx)
	if err != nil {
		return err
	}
	for _, name := range guests {
		if !known[name].Lifecycle().InCluster() {
			continue
		}
		if _, err := GuestTable(t).Change(ctx, lock, name, records.MarkClusterDiscarded); err != nil {
			return err
		}
	}

	if err := t.db.deleteKeys(ctx, lock, "forget the unmanaged nodes", id.key(unmanagedKind)); err != nil {
		return err
	}
	if next != nil {
		return t.Put(ctx, lock, id, next)
	}
	return t.db.deleteKeys(ctx, lock, "forget the cluster", id.key("cluster"))
}

const unmanagedKind = "unmanaged-nodes"

// UnmanagedNodes returns the nodes of the cluster that are no guests.
func (t ClusterTable) UnmanagedNodes(ctx context.Context, id SpecID) ([]records.UnmanagedNode, error) {
	return t.db.getOrZero[[]records.UnmanagedNode](ctx, id.key(unmanagedKind))
}

// PutUnmanagedNodes replaces the unmanaged nodes. They come from an observation, so the write needs no lock.
func (t ClusterTable) PutUnmanagedNodes(ctx context.Context, id SpecID, nodes []records.UnmanagedNode) error {
	return t.db.putJSON(ctx, nil, id.key(unmanagedKind), nodes)
}

const checkKind = "check"

// Check returns what the periodic checks know of a Spec's cluster.
func (t ClusterTable) Check(ctx context.Context, id SpecID) (records.ClusterCheck, error) {
	return t.db.getOrZero[records.ClusterCheck](ctx, id.key(checkKind))
}

// PutCheck replaces that record. It comes from observations, so it needs no lock.
func (t ClusterTable) PutCheck(ctx context.Context, id SpecID, check records.ClusterCheck) error {
	return t.db.putJSON(ctx, nil, id.key(checkKind), check)
}
