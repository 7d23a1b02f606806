package fleet

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/snapshot"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// Cluster is a stored Spec with what ties etcd snapshots to it.
type Cluster struct {
	ID store.SpecID
	// Spec has only its name and the names of its guests if a release set it aside.
	Spec *spec.Spec
	// Recovered is as in Stored.IsRecovered.
	Recovered bool
	// Record is nil if the Spec has no cluster now.
	Record *homelabv1.ClusterRecord
	// Last is the last snapshot that was taken for the Spec. It can be of an earlier cluster.
	Last store.SnapshotStatus
}

// HasSnapshot reports whether a snapshot is of the Spec's present cluster.
func (c Cluster) HasSnapshot(snap *homelabv1.Snapshot) bool {
	return snapshot.BelongsToCluster(snap, c.Spec, c.Record)
}

// TookSnapshot reports whether a snapshot was taken for this Spec, of any of its clusters.
func (c Cluster) TookSnapshot(snap *homelabv1.Snapshot) bool {
	likeLast := c.Last.Cluster != "" && c.Last.Cluster == snap.GetCluster()
	if snap.GetSpec() == "" {
		return likeLast || c.Last.Name == snap.GetName() || c.Spec.Guests[snap.GetGuest()] != nil
	}
	return likeLast || snap.GetSpec() == c.Spec.Name
}

// Clusters has an entry for each stored Spec.
type Clusters []Cluster

// Clusters reads the cluster of each Spec from the store. The default Spec comes first.
func (f *Fleet) Clusters(ctx context.Context) (Clusters, error) {
	set, err := f.Specs(ctx)
	if err != nil {
		return nil, err
	}

	var all Clusters
	setAside := xslices.Filter(set.All, func(one *specs.Spec) bool { return one.SetAside })
	for _, one := range slices.Concat(set.Managed(), setAside) {
		c := Cluster{ID: one.ID, Spec: one.Complete, Recovered: one.Recovered}
		if one.SetAside {
			c.Spec = &spec.Spec{Name: one.Name, Guests: map[string]*spec.Guest{}}
			for _, guest := range one.DroppedGuests {
				c.Spec.Guests[guest] = &spec.Guest{}
			}
		}

		if c.Record, err = f.Store.Cluster.Get(ctx, one.ID); err != nil {
			return nil, err
		}
		if c.Last, err = f.Store.Snapshots.Get(ctx, one.ID); err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// IdentifySnapshots fills in the cluster of the snapshot copies that older releases have taken or store.
func (all Clusters) IdentifySnapshots(copies []*homelabv1.Snapshot) {
	for _, snap := range copies {
		for _, other := range copies {
			knowsMore := other.GetSpec() != "" || snap.GetCluster() == ""
			if snap.GetSpec() == "" && knowsMore && snapshot.Same(snap, other) {
				snap.Cluster = other.GetCluster()
				snap.Spec = other.GetSpec()
			}
		}
		if i := slices.IndexFunc(all, func(c Cluster) bool { return c.HasSnapshot(snap) }); i >= 0 {
			snap.Cluster = snapshot.ClusterID(all[i].Record)
		}
	}
}

// SnapshotsOfSpec returns the snapshots of the clusters that one Spec has or had. It includes snapshots whose cluster is
// unknown, unless they were taken for another Spec.
func (all Clusters) SnapshotsOfSpec(name string, copies []*homelabv1.Snapshot) []*homelabv1.Snapshot {
	owners := all.SpecNames()
	ownerOf := func(snap *homelabv1.Snapshot) string {
		if i := slices.IndexFunc(all, func(c Cluster) bool { return c.TookSnapshot(snap) }); i >= 0 {
			return all[i].Spec.Name
		}
		return ""
	}
	for _, snap := range copies {
		if id := snap.GetCluster(); id != "" && owners[id] == "" {
			owners[id] = ownerOf(snap)
		}
	}

	return slices.DeleteFunc(copies, func(snap *homelabv1.Snapshot) bool {
		if snap.GetCluster() == "" {
			return cmp.Or(ownerOf(snap), name) != name
		}
		return owners[snap.GetCluster()] != name
	})
}

// SpecNames returns the name of each Spec that has a cluster, by the id of that cluster.
func (all Clusters) SpecNames() map[string]string {
	names := map[string]string{}
	for _, c := range all {
		if id := snapshot.ClusterID(c.Record); id != "" {
			names[id] = c.Spec.Name
		}
	}
	return names
}

// NewClusterID returns the id for a cluster that cannot use the hash of its CA, because it is a copy of another cluster.
func NewClusterID() string { return fmt.Sprintf("%x", sha256.Sum256([]byte(rand.Text()))) }
