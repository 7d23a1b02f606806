package store

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// SnapshotStatus is what is remembered of the etcd snapshots.
type SnapshotStatus struct {
	// Name is that of the last one, At when it was taken, and Hosts who has it.
	Name  string    `json:"name,omitempty"`
	At    time.Time `json:"at,omitzero"`
	Hosts []string  `json:"hosts,omitempty"`
	// Failed is why there is no newer one, or no second copy; Tried is when that was tried.
	Failed string    `json:"failed,omitempty"`
	Tried  time.Time `json:"tried,omitzero"`
}

// SnapshotTable holds the status of the etcd snapshots of the k3s cluster.
type SnapshotTable struct{ db *db }

// Get is empty when none was ever taken.
func (t SnapshotTable) Get(ctx context.Context) (snapshots SnapshotStatus, err error) {
	snapshots, _, err = getJSON[SnapshotStatus](ctx, t.db, "snapshots")
	return snapshots, err
}

// Put remembers them.
func (t SnapshotTable) Put(ctx context.Context, snapshots SnapshotStatus) error {
	data, err := json.Marshal(snapshots)
	if err != nil {
		return fmt.Errorf("store: snapshots: %w", err)
	}
	return t.db.putHeld(ctx, nil, "snapshots", data)
}
