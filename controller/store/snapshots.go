package store

import (
	"context"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/snapshot"
)

// SnapshotStatus describes the latest etcd snapshot, and the latest failure.
type SnapshotStatus struct {
	// Name, At and Hosts are the name and time of the latest snapshot, and the hosts that have it.
	Name  string    `json:"name,omitempty"`
	At    time.Time `json:"at,omitzero"`
	Hosts []string  `json:"hosts,omitempty"`
	// Cluster is the id of its cluster. It is empty in the records of earlier releases.
	Cluster string `json:"cluster,omitempty"`
	// Failed says why there is no newer snapshot, or no second copy. Tried is the time of that attempt.
	Failed string    `json:"failed,omitempty"`
	Tried  time.Time `json:"tried,omitzero"`
}

// Of returns what the status says about a cluster. It leaves out the snapshot and the failure of an earlier one.
func (s SnapshotStatus) Of(cluster *homelabv1.ClusterRecord) SnapshotStatus {
	created, _ := time.Parse(time.RFC3339, cluster.GetCreated()) // unknown after a loss of the records
	id := snapshot.ClusterID(cluster)
	own := s.Cluster == id
	if s.Cluster == "" {
		own = !s.At.Before(created)
	}
	switch {
	case id == "" || own:
		return s
	case s.Tried.After(created):
		return SnapshotStatus{Failed: s.Failed, Tried: s.Tried}
	}
	return SnapshotStatus{}
}

// SnapshotTable holds the status of the etcd snapshots of each Spec's cluster.
type SnapshotTable struct{ db *db }

// Get returns the status, which is empty before the first snapshot.
func (t SnapshotTable) Get(ctx context.Context, id SpecID) (SnapshotStatus, error) {
	return t.db.getOrZero[SnapshotStatus](ctx, id.key("snapshots"))
}

// Put stores the status.
func (t SnapshotTable) Put(ctx context.Context, id SpecID, snapshots SnapshotStatus) error {
	return t.db.putJSON(ctx, nil, id.key("snapshots"), snapshots)
}
