package store

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// SnapshotStatus describes the latest etcd snapshot, and the latest failure.
type SnapshotStatus struct {
	// Name, At and Hosts are the name and time of the latest snapshot, and the hosts that have it.
	Name  string    `json:"name,omitempty"`
	At    time.Time `json:"at,omitzero"`
	Hosts []string  `json:"hosts,omitempty"`
	// Failed says why there is no newer snapshot, or no second copy. Tried is the time of that attempt.
	Failed string    `json:"failed,omitempty"`
	Tried  time.Time `json:"tried,omitzero"`
}

// SnapshotTable holds the status of the etcd snapshots of the k3s cluster.
type SnapshotTable struct{ db *db }

// Get returns the status, which is empty before the first snapshot.
func (t SnapshotTable) Get(ctx context.Context) (snapshots SnapshotStatus, err error) {
	snapshots, _, err = getJSON[SnapshotStatus](ctx, t.db, "snapshots")
	return snapshots, err
}

// Put stores the status.
func (t SnapshotTable) Put(ctx context.Context, snapshots SnapshotStatus) error {
	data, err := json.Marshal(snapshots)
	if err != nil {
		return fmt.Errorf("store: snapshots: %w", err)
	}
	return t.db.putLocked(ctx, nil, "snapshots", data)
}
