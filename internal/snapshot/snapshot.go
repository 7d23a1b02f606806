// Package snapshot says which cluster an etcd snapshot is of, and names that cluster for people. It is pure. Agents
// store and rotate the files, and the controller decides when one is taken.
package snapshot

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// ClusterID returns the cluster id that the snapshots of a cluster carry, or "" if there is no cluster yet.
func ClusterID(record *homelabv1.ClusterRecord) string {
	return cmp.Or(record.GetId(), record.GetCaHash())
}

// BelongsToCluster reports whether a snapshot is known to belong to the recorded cluster of a Spec. A snapshot from an older release
// may name no cluster, or only a CA that was rotated since. Such a snapshot counts if a guest of this cluster took it.
func BelongsToCluster(snap *homelabv1.Snapshot, sp *spec.Spec, record *homelabv1.ClusterRecord) bool {
	id := ClusterID(record)
	if id == "" {
		return false
	}
	if snap.GetCluster() == id {
		return true
	}
	created, err := time.Parse(time.RFC3339, record.GetCreated())
	takenSince := err == nil && !snap.GetAt().AsTime().Before(created)
	return snap.GetSpec() == "" && takenSince && sp.Guests[snap.GetGuest()] != nil
}

// Same reports whether a and b are copies of one snapshot.
func Same(a, b *homelabv1.Snapshot) bool {
	return a.GetName() == b.GetName() && a.GetSha256() == b.GetSha256()
}

// Row is one snapshot with all its copies.
type Row struct {
	*homelabv1.Snapshot
	Hosts []string
	// Label names the cluster: by its Spec, and with its id in brackets if that Spec has another cluster now, or none.
	Label string
}

// Rows merges the copies of each snapshot, and keeps their order, which must be newest first. specs has the name of
// each Spec by its present cluster.
func Rows(copies []*homelabv1.Snapshot, specs map[string]string) []Row {
	lastName := map[string]string{}
	for _, snap := range copies {
		lastName[snap.GetCluster()] = cmp.Or(lastName[snap.GetCluster()], snap.GetSpec())
	}

	var rows []Row
	for _, snap := range copies {
		if i := slices.IndexFunc(rows, func(r Row) bool { return Same(r.Snapshot, snap) }); i >= 0 {
			rows[i].Hosts = append(rows[i].Hosts, snap.GetHost())
			continue
		}

		id := snap.GetCluster()
		label := "unknown"
		if id != "" {
			label = cmp.Or(specs[id], strings.TrimSpace(fmt.Sprintf("%s (%.6s)", lastName[id], id)))
		}
		rows = append(rows, Row{snap, []string{snap.GetHost()}, label})
	}
	return rows
}

// SeveralClusters reports whether a list must tell clusters apart.
func SeveralClusters(rows []Row) bool {
	return slices.ContainsFunc(rows, func(r Row) bool { return r.GetCluster() != rows[0].GetCluster() })
}

// NameAmong returns the name of one of n snapshots. If there are several, it adds the Spec that it was taken for.
func NameAmong(snap *homelabv1.Snapshot, n int) string {
	if n == 1 || snap.GetSpec() == "" {
		return snap.GetName()
	}
	return snap.GetName() + " of " + snap.GetSpec()
}

// BeforeDestroy begins the name of the snapshot that is taken before a cluster is destroyed.
const BeforeDestroy = "before-destroy-"
