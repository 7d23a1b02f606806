package assess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// Coverage returns each persistent volume with its newest backup, sorted by claim. Nobody may change the result.
func (st *State) Coverage() []*homelabv1.VolumeStatus {
	return st.coverage().existing
}

// Volumes returns the records of the persistent volumes, with the current observation added. Nobody may change the result.
func (st *State) Volumes() records.Volumes {
	return st.coverage().records
}

// DeletedVolumes is Coverage for the volumes that Kubernetes no longer has, newest first.
func (st *State) DeletedVolumes() []*homelabv1.VolumeStatus { return st.coverage().deleted }

// CoverageOf is Coverage for the volumes of one guest.
func (st *State) CoverageOf(guest string) (all []*homelabv1.VolumeStatus) {
	for _, v := range st.Coverage() {
		if v.GetGuest() == guest {
			all = append(all, v)
		}
	}
	return all
}

type judgedVolumes struct {
	records           records.Volumes
	existing, deleted []*homelabv1.VolumeStatus
}

// maxDeletedWithoutFiles limits the records that only give the plan of a restore the names of claims.
const maxDeletedWithoutFiles = 100

func judgeVolumes(st *State) judgedVolumes {
	located := locateVolumes(st)
	j := judgedVolumes{records: records.Volumes{Listed: located.Listed, All: located.All}}
	for i := range located.All {
		j.existing = append(j.existing, judgeVolume(st, &located.All[i]))
	}
	j.records.DataDisks = recordDataDisks(st, j.existing)

	withoutFiles := 0
	for _, v := range located.Deleted {
		s := judgeVolume(st, &v)
		v.Gone = s.GetPlace() == homelabv1.FilesPlace_FILES_PLACE_GONE
		if !HasFiles(s) {
			withoutFiles++
		}
		if HasFiles(s) || withoutFiles <= maxDeletedWithoutFiles {
			j.records.Deleted = append(j.records.Deleted, v)
			j.deleted = append(j.deleted, s)
		}
	}
	return j
}

// judgeVolume returns the status of a volume, and adds its backups to its record.
func judgeVolume(st *State, v *records.Volume) *homelabv1.VolumeStatus {
	s := &homelabv1.VolumeStatus{Name: v.Name, Claim: v.Claim, Workload: v.Workload, Node: v.Node, Guest: v.Guest, Path: v.Path, Slot: v.Disk.Slot, Snapshot: v.Snapshot}
	if v.Guest == "" {
		s.Coverage = homelabv1.Coverage_COVERAGE_NOT_CHECKED
		return s
	}
	g := st.Guest(v.Guest)
	if g != nil {
		s.Host = cmp.Or(g.Record.Host, g.Want.Host)
		s.Usage = g.usageAt(v.Path)
	}

	onNoDisk := locateFiles(st, v, s)
	if v.Folder == records.FolderUnproven || len(v.Periods) == 0 {
		s.Coverage = homelabv1.Coverage_COVERAGE_UNKNOWN
		s.Reason = "the guest has not shown which disk holds the files"
		if !words.IsSetAside(s) {
			s.Slot = ""
		}
		return s
	}

	found := judgeCoverage(st, *v, s)
	v.Backups = found.series
	if !s.GetLost() && !words.IsSetAside(s) {
		s.Age, s.Stopped = judgeArchiveAge(st, g, found, st.Desired.Guests[v.Guest].BackupsDismissed)
		judgeSelection(st, g, v.Created, s)
	}

	switch {
	case onNoDisk && s.GetBackup() != nil:
		s.Place = homelabv1.FilesPlace_FILES_PLACE_IN_BACKUP
	case onNoDisk && s.GetCoverage() == homelabv1.Coverage_COVERAGE_NONE && areArchivesListedAfter(st, v.Periods[len(v.Periods)-1].To):
		s.Place = homelabv1.FilesPlace_FILES_PLACE_GONE
	}
	return s
}

func areArchivesListedAfter(st *State, t time.Time) bool {
	for _, list := range st.Desired.Archives {
		if list.Listed.Before(t) && !isStorageRemoved(st, list) && !st.Desired.Removed[list.Host] {
			return false
		}
	}
	return true
}

// Losses returns what the guest has lost, each with its newest backup: its volumes, and last a VM that had data. The status of such
// a VM has no name.
func (st *State) Losses(g *Guest) []*homelabv1.VolumeStatus {
	lost := slices.DeleteFunc(st.CoverageOf(g.Name), func(v *homelabv1.VolumeStatus) bool { return !v.GetLost() })
	lostInRecreation := g.Record.Recreating && g.SpecEntry != nil && g.hasLostDisksInRecreation()
	if !g.hasLostVM() || (len(g.Placeholders) > 0 && !lostInRecreation) {
		return lost
	}

	r := st.Desired.Guests[g.Name]
	hadData := !r.IsBeforeFirstBoot() && !r.Recreating && (r.Role != spec.RoleAgent || len(r.DataDisks) > 0)
	if (!hadData && !lostInRecreation) || r.Lifecycle().VM != records.HasVM {
		return lost
	}

	whole := records.Volume{Guest: g.Name}
	whole.MarkPresent(records.VolumeDisk{VMID: r.VMID, UUID: r.UUID}, records.Period{})
	vm := &homelabv1.VolumeStatus{Guest: g.Name, Host: r.Host, Slot: diskslot.System, Lost: true}
	judgeCoverage(st, whole, vm)
	return append(lost, vm)
}

// isMissing reports whether no host shows the guest's VM, or the VM is on a removed host.
func (g *Guest) isMissing() bool { return g.Situation == Absent || (g.Host != nil && g.Host.Removed) }

// hasLostVM is isMissing, except for a node that still reports.
func (g *Guest) hasLostVM() bool { return g.isMissing() && !g.reportsWithoutVM }

// hasLostDisk reports whether the disk of a slot is neither in the guest's VM, nor detached, nor in a placeholder VM.
func (g *Guest) hasLostDisk(slot string) bool {
	mayBeDetached := slices.ContainsFunc(g.VM.GetVolumes(), func(v *homelabv1.Volume) bool { return parse.IsUnusedSlot(v.GetSlot()) })
	absent := g.hasLostVM() || slices.Contains(g.Disks().Lacking(), slot)
	return absent && !mayBeDetached && !HasDiskAt(g.Disks().InPlaceholder(), slot)
}

// judgeCoverage completes the status of a volume whose disk is known.
func judgeCoverage(st *State, v records.Volume, s *homelabv1.VolumeStatus) archiveSearch {
	found := searchArchives(st, v, s.GetHost(), s.GetLost())
	for _, b := range found.proven {
		s.Archives = append(s.Archives, &homelabv1.ArchiveTime{Volid: b.GetArchive().GetVolid(), At: b.GetArchive().GetAt()})
	}
	// Standalone hosts each list the same NAS.
	s.Archives = slices.CompactFunc(s.Archives, func(a, b *homelabv1.ArchiveTime) bool { return a.GetVolid() == b.GetVolid() })

	switch {
	case len(found.proven) > 0:
		s.Coverage = homelabv1.Coverage_COVERAGE_BACKED_UP
		s.Backup = found.proven[0]
		if i := slices.IndexFunc(found.proven, func(b *homelabv1.VolumeBackup) bool { return !b.GetSameHost() }); i > 0 {
			s.OffHost = found.proven[i]
		}
	case found.doubt != "":
		s.Coverage = homelabv1.Coverage_COVERAGE_UNKNOWN
		s.Reason = found.doubt
		s.Backup = found.lastSeen
		if found.lastSeen != nil {
			s.Reason += "; the last known backup is " + found.lastSeen.GetArchive().GetVolid()
		}
	default:
		s.Coverage = homelabv1.Coverage_COVERAGE_NONE
		s.Reason = found.mismatch
	}
	return found
}

// archiveSearch is what the storages have for one volume.
type archiveSearch struct {
	proven   []*homelabv1.VolumeBackup // newest first
	lastSeen *homelabv1.VolumeBackup   // on a storage that no longer answers
	doubt    string                    // why there may be further backups
	mismatch string                    // why a backup of the VM does not count

	// These are by the key of an ArchiveList. newest lacks a storage unless its last list proves which archives are left.
	series map[string]records.ArchiveSeries
	newest map[string]time.Time
}

// searchArchives finds the backups of a volume. An empty slot stands for the whole VM. For a volume that is lost, the last list of
// a storage still counts after the storage was removed, because a newly installed host lacks all its storages.
func searchArchives(st *State, v records.Volume, host string, lost bool) archiveSearch {
	found := archiveSearch{doubt: whyUnlisted(st, host, v.Disk.VMID), series: map[string]records.ArchiveSeries{}, newest: map[string]time.Time{}}
	maps.Copy(found.series, v.Backups)

	record := st.Desired.Guests[v.Guest]
	vmids := append(record.VMIDs(), v.Disk.VMID)
	vm := lineage{names: []string{v.Guest}, uuid: v.Disk.UUID, began: record.Began, exists: len(st.Fleet.Ours[v.Guest]) > 0}
	for _, key := range slices.Sorted(maps.Keys(st.Desired.Archives)) {
		list := st.Desired.Archives[key]
		removed := isStorageRemoved(st, list)
		wentWithHost := st.Desired.Removed[list.Host] && !list.Shared
		if wentWithHost || (removed && !lost) {
			continue
		}

		var newest, unreadable time.Time
		for _, a := range list.Archives {
			_, hasDisk := a.GetDisks()[v.Disk.Slot]
			at := a.GetAt().AsTime()
			switch {
			case !slices.Contains(vmids, a.GetVmid()) && !st.hasOwnMarker(a): // lost records lack the former VMIDs
			case !at.After(v.Created) || !v.WasOnDiskAt(at):
			case a.GetUnreadable() != "":
				found.doubt = cmp.Or(found.doubt, a.GetVolid()+" could not be read: "+human.FirstLine(a.GetUnreadable()))
				unreadable = laterOf(unreadable, at)
			case st.kinshipOf(a, vm) != ofThisVM:
			case !hasDisk && v.Disk.Slot != "":
				found.mismatch = fmt.Sprintf("the backups of VM %d exclude disk %s", a.GetVmid(), v.Disk.Slot)
			default:
				found.add(key, list, describeArchive(st, a, list, host), list.Failure == "" && !removed && !st.Desired.Removed[list.Host])
				newest = laterOf(newest, at)
			}
		}
		if !unreadable.After(newest) && slices.Contains(list.VMIDs, v.Disk.VMID) {
			found.newest[key] = newest
		}
	}

	slices.SortStableFunc(found.proven, func(a, b *homelabv1.VolumeBackup) int { return timeOfArchive(b).Compare(timeOfArchive(a)) })
	return found
}

// add adds a backup that contains the volume. answers is false if its storage can no longer be listed.
func (found *archiveSearch) add(key string, list records.ArchiveList, b *homelabv1.VolumeBackup, answers bool) {
	series := found.series[key].Add(timeOfArchive(b), b.GetSameHost())
	series.Storage = list.Storage
	found.series[key] = series

	if answers {
		found.proven = append(found.proven, b)
		return
	}
	found.doubt = cmp.Or(found.doubt, "storage "+list.Storage+" can no longer be listed on "+list.Host)
	if timeOfArchive(b).After(timeOfArchive(found.lastSeen)) {
		found.lastSeen = b
	}
}

func timeOfArchive(b *homelabv1.VolumeBackup) time.Time { return b.GetArchive().GetAt().AsTime() }

// whyUnlisted names a backup storage of a host that has no valid list for a VMID, or returns "".
func whyUnlisted(st *State, host string, vmid int32) string {
	h := st.Fleet.Hosts[host]
	if h == nil || !fact.IsYes(h.Seen.Observation.GetStoragesKnown()) {
		return "the storages of " + host + " are unknown"
	}

	storages := records.BackupStorages(host, h.Seen.Observation)
	for _, key := range slices.Sorted(maps.Keys(storages)) {
		switch list := st.Desired.Archives[key]; {
		case list.Failure != "":
			return "storage " + list.Storage + " could not be listed: " + list.Failure
		case !slices.Contains(list.VMIDs, vmid):
			return "storage " + storages[key].GetName() + " has not been listed yet"
		}
	}
	return ""
}

// isStorageRemoved reports whether the host of a list shows that it has no such storage for backups.
func isStorageRemoved(st *State, list records.ArchiveList) bool {
	h := st.Fleet.Hosts[list.Host]
	return h != nil && fact.IsYes(h.Obs.GetStoragesKnown()) && !slices.Contains(h.Storages[list.Storage].GetContent(), "backup")
}

func describeArchive(st *State, a *homelabv1.Archive, list records.ArchiveList, host string) *homelabv1.VolumeBackup {
	b := &homelabv1.VolumeBackup{Archive: a, Listed: timestamppb.New(list.Listed)}
	if !list.Shared {
		b.Host = list.Host
	}

	site := locateStorage(st, list, host)
	b.SameHost = site.sameHost
	b.UnlocatedServer = site.unlocated
	return b
}
