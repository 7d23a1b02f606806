package records

import (
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Volumes are the persistent volumes of a cluster, as Kubernetes last listed them.
type Volumes struct {
	Listed time.Time `json:"listed"`
	All    []Volume  `json:"all,omitempty"`
	// Deleted were on a guest's disk until Kubernetes no longer listed them, newest first. A restore may bring them back.
	Deleted []Volume `json:"deleted,omitempty"`
	// DataDisks stand for the data disks that have no persistent volume. They remember the backups of these disks.
	DataDisks []Volume `json:"dataDisks,omitempty"`
}

// Volume is a persistent volume, with what was seen of its folder.
type Volume struct {
	Name    string    `json:"name"`
	Claim   string    `json:"claim,omitempty"`
	Path    string    `json:"path,omitempty"`
	Created time.Time `json:"created,omitzero"`
	// Workload is set for a hostPath of pods, which has no claim.
	Workload string `json:"workload,omitempty"`
	// Node is empty unless the volume is on exactly one. Guest has or had that Node.
	Node  string `json:"node,omitempty"`
	Guest string `json:"guest,omitempty"`

	Folder FolderState `json:"folder,omitempty"`
	// Disk is where the folder was last seen, and Periods say when it was there, oldest first.
	Disk    VolumeDisk `json:"disk,omitzero"`
	Periods []Period   `json:"periods,omitempty"`
	// Generation is that of the system disk, if Disk is one.
	Generation int32 `json:"generation,omitempty"`
	// Slot is that of Disk, or without a proof the slot that the guest's mounts imply. Mount is where that data disk was mounted.
	Slot  string `json:"slot,omitempty"`
	Mount string `json:"mount,omitempty"`
	// Erased is true if Disk was seen in its place, but without the folder.
	Erased bool `json:"erased,omitempty"`
	// Gone is true for a deleted volume that no disk has, and no archive in a list from after its deletion.
	Gone bool `json:"gone,omitempty"`
	// Snapshot is set if the volume went with its whole cluster. It names the last etcd snapshot of that cluster.
	Snapshot string `json:"snapshot,omitempty"`
	// Backups are those that were ever seen of Disk, by the key of their ArchiveList.
	Backups map[string]ArchiveSeries `json:"backups,omitempty"`
}

// ArchiveSeries has the last backups of a volume on one storage. It outlives their archives, so it shows the interval of a job
// that keeps only one.
type ArchiveSeries struct {
	Storage  string      `json:"storage"`
	SameHost bool        `json:"sameHost,omitempty"`
	Times    []time.Time `json:"times"` // newest first, at most three
}

// Add returns the series with one more backup. After a guest has moved, the backups on its former host are elsewhere, but no job
// has made them for that purpose. So only a new backup can clear SameHost.
func (s ArchiveSeries) Add(at time.Time, sameHost bool) ArchiveSeries {
	isNew := len(s.Times) == 0 || at.After(s.Times[0])
	s.SameHost = sameHost || (s.SameHost && !isNew)

	times := append([]time.Time{at}, s.Times...)
	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	times = slices.CompactFunc(times, time.Time.Equal)
	s.Times = times[:min(3, len(times))]
	return s
}

// FolderState says whether a volume's folder is still on its recorded disk.
type FolderState string

// The states of a folder.
const (
	FolderUnproven FolderState = ""
	FolderPresent  FolderState = "present"
	FolderMissing  FolderState = "missing"
)

// VolumeDisk identifies a disk as a backup does.
type VolumeDisk struct {
	VMID int32  `json:"vmid"`
	UUID string `json:"uuid"`
	Slot string `json:"slot"`
}

// Period is a span of time.
type Period struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// maxPeriods limits the size of a record.
const maxPeriods = 16

// MarkPresent records that the folder is on a disk. The start of the period counts only if the folder was not there before.
func (v *Volume) MarkPresent(disk VolumeDisk, seen Period) {
	switch {
	case disk.UUID != v.Disk.UUID || disk.Slot != v.Disk.Slot: // a restore may change the VMID
		v.Periods = []Period{seen}
		v.Backups = nil
	case v.Folder == FolderPresent:
		v.Extend(seen.To)
	default:
		v.Periods = slices.Concat(v.Periods[max(0, len(v.Periods)-maxPeriods):], []Period{seen})
	}
	v.Disk = disk
	v.Folder = FolderPresent
}

// Extend records that a present folder has stayed on its disk until t.
func (v *Volume) Extend(t time.Time) {
	if last := len(v.Periods) - 1; t.After(v.Periods[last].To) {
		v.Periods = slices.Clone(v.Periods) // other observations read the record
		v.Periods[last].To = t
	}
}

// WasOnDiskAt reports whether the folder was on its recorded disk at t.
func (v *Volume) WasOnDiskAt(t time.Time) bool {
	for i, p := range v.Periods {
		lasts := v.Folder == FolderPresent && i == len(v.Periods)-1
		if t.After(p.From) && (lasts || !t.After(p.To)) {
			return true
		}
	}
	return false
}

// ArchiveList is what is known of the backups on one storage.
type ArchiveList struct {
	// Host was asked at Asked. Failure says why the storage could not be listed then.
	Host    string    `json:"host"`
	Shared  bool      `json:"shared,omitempty"`
	Storage string    `json:"storage"`
	Asked   time.Time `json:"asked"`
	Failure string    `json:"failure,omitempty"`
	// Inactive is true if Proxmox did not show the storage as active then.
	Inactive bool `json:"inactive,omitempty"`
	// Archives are those of the VMIDs at Listed, the time of the last answer.
	Listed   time.Time            `json:"listed,omitzero"`
	VMIDs    []int32              `json:"vmids,omitempty"`
	Archives []*homelabv1.Archive `json:"archives,omitempty"`
	// Damaged are further archives, which count for nothing. Only a list for the planner has them apart.
	Damaged []*homelabv1.Archive `json:"-"`
	// Stale are the archives of copies of a VM that are not its guest. Only a list in an assessed state has them apart.
	Stale []*homelabv1.Archive `json:"-"`
	// Archived are all VMIDs that had archives at Listed. It is incomplete unless NamesAll is true, as in a list that an earlier release has stored.
	Archived []int32 `json:"archived,omitempty"`
	NamesAll bool    `json:"namesAll,omitempty"`
	// NewestOfAll is true if Archives also has the newest archives of each other VMID.
	NewestOfAll bool `json:"newestOfAll,omitempty"`
	// LastTask is the end of the last backup to the storage that was known at Asked, by the clock of its host.
	LastTask time.Time `json:"lastTask,omitzero"`
	// Templates are the templates of notes that homelab's jobs were seen to have. A person may change a job's template.
	Templates []string `json:"templates,omitempty"`
	// FreeBytes and TotalBytes are from the last listing at which Proxmox knew them.
	FreeBytes  int64 `json:"freeBytes,omitempty"`
	TotalBytes int64 `json:"totalBytes,omitempty"`
	// Neighbours says where the storage's server ran at Listed, as Host saw it.
	Neighbours *homelabv1.HostInspection `json:"neighbours,omitempty"`
}

// Has reports whether Archives has the archive with a volume id.
func (l ArchiveList) Has(volid string) bool {
	return slices.ContainsFunc(l.Archives, func(a *homelabv1.Archive) bool { return a.GetVolid() == volid })
}

// All returns the archives, including the damaged and the stale ones.
func (l ArchiveList) All() []*homelabv1.Archive { return slices.Concat(l.Archives, l.Damaged, l.Stale) }

// Covers reports whether Archives has all archives that a VMID had at Listed.
func (l ArchiveList) Covers(vmid int32) bool {
	return slices.Contains(l.VMIDs, vmid) || (l.NamesAll && !slices.Contains(l.Archived, vmid))
}

// ProtectedArchive is an archive whose flag f3ac961c or an earlier release has set. The pruning turns it into words in the archive's notes.
type ProtectedArchive struct {
	Host  string `json:"host"`
	Volid string `json:"volid"`
	// RestoredUUID is the VM that was restored from the archive, or empty. A backup of that VM after Restored ends this reason.
	// Restored is zero until the restore has ended.
	RestoredUUID string    `json:"restoredUuid,omitempty"`
	Restored     time.Time `json:"restored,omitzero"`
	// Passed is true while the archive is the newest of its guest that has passed a test.
	Passed bool `json:"passed,omitempty"`
	// LostBy is the guest of which the archive is the newest with a lost volume, or empty.
	LostBy string `json:"lostBy,omitempty"`
}

// DamagedArchive is an archive that a test or a restore has proven to be damaged.
type DamagedArchive struct {
	At time.Time `json:"at"`
}

// BackupStorages returns the storages that a host can write backups to, by the key of their ArchiveList. A job may enable a
// disabled storage while it runs.
func BackupStorages(host string, o *homelabv1.Observation) map[string]*homelabv1.Storage {
	all := map[string]*homelabv1.Storage{}
	for _, s := range o.GetStorages() {
		ofOtherNodes := s.GetAssignment() == homelabv1.Assignment_ASSIGNMENT_NONE && !s.GetDisabled()
		switch {
		case ofOtherNodes, !slices.Contains(s.GetContent(), "backup"):
		case s.GetShared() && o.GetPveClusterName() != "":
			all["cluster/"+o.GetPveClusterName()+"/"+s.GetName()] = s
		default:
			all["host/"+host+"/"+s.GetName()] = s
		}
	}
	return all
}
