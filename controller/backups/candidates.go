package backups

import (
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/xslices"
)

// maxCopiesToTry is how many of the hosts' files a backup tries for one cluster: both copies of the newest two snapshots.
const maxCopiesToTry = 4

// candidates are copies of one cluster's snapshots. A backup holds the first that can be read.
type candidates []snapshotCopy

// snapshotCandidates returns the candidates for each snapshot of the next backup: one for the cluster of each Spec, then one for the
// last cluster of each Spec that has no snapshot of a present one. Any other cluster gets one only if no host has its
// newest snapshot, because the rotation of backups would take that away.
func snapshotCandidates(clusters fleet.Clusters, copies []snapshotCopy) (all []candidates) {
	described := make([]*homelabv1.Snapshot, len(copies))
	for i, c := range copies {
		described[i] = c.Snapshot
	}
	clusters.IdentifySnapshots(described)

	// Of equal copies, that in an earlier backup comes first, because it needs no transfer.
	rest := slices.Concat(filterCopies(copies, snapshotCopy.inBackup), filterCopies(copies, snapshotCopy.onHost))
	slices.SortStableFunc(rest, func(a, b snapshotCopy) int { return b.GetAt().AsTime().Compare(a.GetAt().AsTime()) })

	take := func(match func(*homelabv1.Snapshot) bool) bool {
		var found candidates
		fromHosts := 0
		rest = slices.DeleteFunc(rest, func(c snapshotCopy) bool {
			if !match(c.Snapshot) {
				return false
			}
			if c.onHost() {
				fromHosts++
			}
			if c.inBackup() || fromHosts <= maxCopiesToTry {
				found = append(found, c)
			}
			return true
		})
		if len(found) > 0 {
			all = append(all, found)
		}
		return len(found) > 0
	}

	var without fleet.Clusters
	for _, c := range clusters {
		if !take(c.HasSnapshot) {
			without = append(without, c)
		}
	}

	for _, c := range without {
		if i := slices.IndexFunc(rest, func(s snapshotCopy) bool { return c.TookSnapshot(s.Snapshot) }); i >= 0 {
			id := rest[i].GetCluster()
			take(func(s *homelabv1.Snapshot) bool { return s.GetCluster() == id && (id != "" || c.TookSnapshot(s)) })
		}
	}

	for _, carried := range filterCopies(rest, snapshotCopy.inBackup) {
		same := func(s *homelabv1.Snapshot) bool { return s.GetCluster() == carried.GetCluster() }
		safe := slices.ContainsFunc(rest, func(c snapshotCopy) bool {
			return c.onHost() && same(c.Snapshot) && !c.GetAt().AsTime().Before(carried.GetAt().AsTime())
		})
		if !safe {
			take(same)
		}
	}
	return all
}

func filterCopies(copies []snapshotCopy, match func(snapshotCopy) bool) []snapshotCopy {
	return xslices.Filter(copies, func(c snapshotCopy) bool { return match(c) })
}
