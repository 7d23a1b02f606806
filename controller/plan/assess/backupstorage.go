package assess

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/backupjob"
)

// These rules keep a slow or an absent backup storage from harming the guests and their hosts.

// minFleecingFree is the part of a storage that must be free for fleecing.
const minFleecingFree = 0.2

// chooseFleecing turns fleecing on for a new or a released job, and turns homelab's own fleecing off once its storage is unfit.
// Without fleecing, a guest's writes wait for the backup storage.
func (j *BackupJob) chooseFleecing() {
	job := j.settings()
	j.Want.Fleecing = job.GetFleecing()

	record, _ := backupjob.ParseComment(job.GetComment())
	isOurs := record.Fleecing != "" && backupjob.SameFleecing(job.GetFleecing(), backupjob.Fleecing(record.Fleecing))
	switch {
	case isOurs && slices.ContainsFunc(j.Guests, func(g *Guest) bool { return fact.IsNo(mayFleece(g.Host, record.Fleecing)) }):
		j.Want.Fleecing = ""
	case isOurs:
		j.Record.Fleecing = record.Fleecing
	case job.GetFleecing() == "" && (job == nil || isReleasedJob(job)):
		if j.Record.Fleecing = j.findFleecingStorage(); j.Record.Fleecing != "" {
			j.Want.Fleecing = backupjob.Fleecing(j.Record.Fleecing)
		}
	}
}

// findFleecingStorage returns a storage that is fit for fleecing on each host of the job, or "".
func (j *BackupJob) findFleecingStorage() string {
	for _, name := range slices.Sorted(maps.Keys(j.Host.Storages)) {
		if !slices.ContainsFunc(j.Guests, func(g *Guest) bool { return !fact.IsYes(mayFleece(g.Host, name)) }) {
			return name
		}
	}
	return ""
}

// mayFleece reports whether a host's storage can hold fleecing images. On other types, an image would take the size of its disk.
func mayFleece(h *inventory.Host, name string) *homelabv1.Fact {
	if h == nil || !fact.IsYes(h.Obs.GetStoragesKnown()) {
		return fact.Unknownf("the storages are unknown")
	}

	s := h.Storages[name]
	isSparseZFS := s.GetType() == "zfspool" && s.GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THIN
	isThin := s.GetType() == "lvmthin" || s.GetType() == "rbd" || isSparseZFS
	switch {
	case !isThin, !slices.Contains(s.GetContent(), contentImages), s.GetAssignment() == homelabv1.Assignment_ASSIGNMENT_NONE:
		return fact.No("it holds no thin disks")
	case !fact.IsYes(s.GetSpaceKnown()):
		return s.GetSpaceKnown()
	case float64(s.GetFreeBytes()) < minFleecingFree*float64(s.GetTotalBytes()):
		return fact.No("it is too full")
	}
	return fact.Yes("")
}

// findUnexpectedMount returns the mount point that the job's storage should expect, or "". All nodes of a PVE cluster share that
// setting, so each node that has the storage must have the same mount.
func (j *BackupJob) findUnexpectedMount(st *State) string {
	var points []string
	seen := 0
	for _, h := range st.Fleet.SortedHosts {
		if h.Obs == nil || inventory.PVEKey(h) != inventory.PVEKey(j.Host) {
			continue
		}
		seen++
		if s := h.Storages[j.Want.GetStorage()]; s.GetAssignment() != homelabv1.Assignment_ASSIGNMENT_NONE {
			points = append(points, s.GetUnexpectedMount())
		}
	}

	isOnAllNodes := !slices.ContainsFunc(st.Fleet.SortedHosts, func(h *inventory.Host) bool {
		return h.Storages[j.Want.GetStorage()].GetAssignment() == homelabv1.Assignment_ASSIGNMENT_THIS_NODE
	})
	hasUnseenNodes := isOnAllNodes && seen < len(j.Host.Obs.GetPveNodes())
	if points = slices.Compact(points); len(points) != 1 || hasUnseenNodes {
		return ""
	}
	return points[0]
}
