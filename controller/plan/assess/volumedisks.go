package assess

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/xslices"
)

// persistentVolumes returns the volumes that exist now. If there is provably no cluster, there are none.
func (st *State) persistentVolumes() (all []cluster.PersistentVolume, known bool) {
	if st.Cluster.ListsVolumes() {
		return append(st.Cluster.PersistentVolumes(), st.hostPathVolumes()...), true
	}
	return nil, !st.ClusterExists && st.Desired.Cluster == nil && st.InRecreation == nil && len(st.Fleet.Unseen) == 0
}

// locateVolumes returns the records of the persistent volumes, with what the guests show of their folders.
func locateVolumes(st *State) records.Volumes {
	last := st.Desired.Volumes
	next := records.Volumes{Listed: last.Listed, All: slices.Clone(last.All), Deleted: slices.Clone(last.Deleted)}
	if listed, known := st.persistentVolumes(); known {
		earlier := slices.Concat(last.Deleted, last.All)
		next = records.Volumes{Listed: st.Now}
		for _, v := range listed {
			next.All = append(next.All, volumeRecordOf(st, v, earlier))
		}
		next.Deleted = findDeletedVolumes(st, next.All)
	}

	for _, volumes := range [][]records.Volume{next.All, next.Deleted} {
		for i, v := range volumes {
			if g := st.GuestOfNode(v.Node); g != nil {
				locateFolder(st, g, &volumes[i])
			} else if v.Guest == "" && v.Node != "" && st.Cluster.Node(v.Node) == nil {
				volumes[i].Guest = st.formerGuestOf(v.Node)
			}
		}
	}
	return next
}

// findDeletedVolumes returns the recorded volumes on guests that are no longer listed.
func findDeletedVolumes(st *State, listed []records.Volume) []records.Volume {
	deleted := slices.Clone(st.Desired.Volumes.All)
	for i, v := range deleted {
		if !st.Cluster.ListsVolumes() && st.Desired.LastSnapshotAt.After(v.Created) {
			deleted[i].Snapshot = st.Desired.LastSnapshot
		}
		if !k3s.InStorageDir(v.Path) && v.Folder == records.FolderPresent { // nobody looks at that folder any more
			deleted[i].Folder = records.FolderMissing
		}
	}

	return slices.DeleteFunc(append(deleted, st.Desired.Volumes.Deleted...), func(v records.Volume) bool {
		isListed := slices.ContainsFunc(listed, func(now records.Volume) bool { return now.Name == v.Name && now.Created.Equal(v.Created) })
		return isListed || v.Guest == "" || v.Workload != ""
	})
}

// volumeRecordOf returns the record of a listed volume, with what the last records say of its folder.
func volumeRecordOf(st *State, listed cluster.PersistentVolume, last []records.Volume) records.Volume {
	v := records.Volume{Name: listed.Name, Path: listed.Path, Created: listed.Created}
	nodes := listed.Nodes
	onAnyNode := slices.Contains(nodes, "")
	if onAnyNode {
		nodes = nodesWithFiles(st, v.Path)
	}
	if len(nodes) == 1 {
		v.Node = nodes[0]
	}

	for _, old := range last {
		sameNode := old.Node == v.Node || (onAnyNode && len(nodes) == 0)
		if old.Name == v.Name && old.Path == v.Path && sameNode && old.Created.Equal(v.Created) {
			v = old
		}
	}
	v.Claim = listed.Claim
	v.Workload = listed.Workload
	v.Snapshot = ""
	v.Gone = false
	return v
}

func nodesWithFiles(st *State, folder string) (nodes []string) {
	for _, g := range st.Guests {
		if g.Want.IsK3sNode() && g.folderState(folder) == folderHasFiles {
			nodes = append(nodes, g.Want.NodeName())
		}
	}
	return nodes
}

// locateFolder adds what the guest shows of a volume's folder to its record.
func locateFolder(st *State, g *Guest, v *records.Volume) {
	v.Guest = g.Name
	if g.VM == nil {
		return
	}

	generation := g.Record.SystemDiskOf(g.UUID, g.Generation).Generation
	replaced := v.Disk.UUID != g.UUID || (!diskslot.IsData(v.Disk.Slot) && v.Generation != generation)
	if replaced && v.Folder == records.FolderPresent {
		v.Extend(g.Record.Began)
		v.Folder = records.FolderMissing
	}

	mounts := g.Disks().Mounts()
	unmounted := v.Mount != "" && mounts[v.Slot] != v.Mount
	seen := g.Probe.GetVolumeFolders().GetDisks()[v.Path]
	slot := provenSlot(g, seen)
	switch state := g.folderState(v.Path); {
	case state == folderUnknown:
	case state == folderMissing, state == folderEmpty && (unmounted || v.Folder == records.FolderMissing): // the kubelet may create an empty folder
		v.Folder = records.FolderMissing
		v.Erased = v.Erased || (!replaced && !unmounted && mounts.contains(v.Disk.Slot, v.Path))
	case slot == "":
		v.Folder = records.FolderUnproven
	default:
		period := records.Period{From: st.Now, To: st.Now}
		if len(v.Periods) == 0 {
			period.From = findFolderStart(st, g, seen)
		}
		v.MarkPresent(records.VolumeDisk{VMID: g.VMID, UUID: g.UUID, Slot: slot}, period)
		v.Generation = generation
	}
}

// findFolderStart returns since when a folder that has no record is known to be on its disk.
func findFolderStart(st *State, g *Guest, seen *homelabv1.FolderDisk) time.Time {
	start := st.Now
	if seen.GetCreated() != nil && g.Record.Disk.UUID == "" { // after an undo, the VM had another disk in between
		start = seen.GetCreated().AsTime()
	}

	// The disks of a restored VM came from its archive.
	source := st.Desired.BackupHistories[g.UUID].RestoredFrom
	if before := source.Add(-time.Second); !source.IsZero() && before.Before(start) {
		start = before
	}
	return start
}

// provenSlot returns the slot of a folder's disk, or "". The root file system of a VM with one disk needs no further proof.
func provenSlot(g *Guest, seen *homelabv1.FolderDisk) string {
	disks := xslices.Without(g.VM.GetDrives(), func(d *homelabv1.Drive) bool {
		return d.GetCdrom() || parse.IsUnusedSlot(d.GetSlot()) || slices.Contains([]string{"", "efidisk0", "tpmstate0"}, d.GetSlot())
	})
	if seen.GetRoot() && len(disks) == 1 && len(g.VM.GetHardware().GetPci()) == 0 {
		return disks[0].GetSlot()
	}
	return seen.GetSlot()
}
