package assess

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// HasFiles reports whether a disk or a backup is known to have the files of a volume.
func HasFiles(v *homelabv1.VolumeStatus) bool {
	return v.GetBackup() != nil || v.GetPlace() == homelabv1.FilesPlace_FILES_PLACE_IN_GUEST || words.IsSetAside(v)
}

// locateFiles adds to a volume's record and status which disk has its files. It reports whether they are proven to be on none.
func locateFiles(st *State, v *records.Volume, s *homelabv1.VolumeStatus) (onNoDisk bool) {
	g := st.Guest(v.Guest)
	if g == nil { // the record of a deleted guest goes with its last disk
		g = &Guest{Name: v.Guest, Want: &spec.Guest{}, Record: &records.Guest{}, Situation: Absent}
	}

	state := g.folderState(v.Path)
	inGuest := state == folderHasFiles || (state == folderEmpty && v.Folder != records.FolderMissing)
	if inGuest || v.Slot == "" {
		v.Slot = cmp.Or(v.Disk.Slot, g.Disks().Mounts().slotOf(v.Path))
		v.Mount = g.Disks().Mounts()[v.Slot]
	}
	if inGuest {
		v.Erased = false
		s.Place = homelabv1.FilesPlace_FILES_PLACE_IN_GUEST
		return false
	}

	slot := v.Slot
	mount := g.Disks().Mounts()[slot]
	lastSeenUnmounted := state == folderUnknown && v.Folder == records.FolderMissing && v.Disk.UUID == g.UUID
	isElsewhere := v.Mount != "" && (mount != v.Mount || g.Disks().MountFailed(slot) || lastSeenUnmounted)
	s.Slot = slot
	switch at := findRetainingVM(st, g, v, slot); {
	case v.Erased:
	case at != nil:
		s.Place = homelabv1.FilesPlace_FILES_PLACE_RETAINED
		s.Host = at.Host
		s.RetainedVmid = at.VM.GetVmid()
		s.Lost = slot == diskslot.System // only an undo gives that disk back
		return false
	case isElsewhere && g.Disks().Has(slot):
		s.Place = homelabv1.FilesPlace_FILES_PLACE_UNMOUNTED
		if mount != "" && mount != v.Mount {
			s.MovedPath = path.Join(mount, strings.TrimPrefix(v.Path, v.Mount))
		}
		return false
	}

	s.Lost = v.Folder == records.FolderMissing || g.hasLostDisk(slot)
	return v.Erased || g.hasLostDisk(slot) || (state != folderUnknown && slot == diskslot.System)
}

// findRetainingVM returns the placeholder VM that has the disk with a volume's files, or nil.
func findRetainingVM(st *State, g *Guest, v *records.Volume, slot string) *inventory.Place {
	for _, at := range slices.Concat(st.Fleet.Ours[PlaceholderName(g.Name)], g.OtherPlaceholders) {
		if HasDiskAt(at.VM.GetDisks(), slot) {
			return &at
		}
	}

	for _, k := range st.RetainedDisksOf(g.Name) {
		_, recorded := st.retainedSystemOf(k).Claims[v.Name]
		seenThere := v.Disk.Slot == diskslot.System && v.Generation == k.Owner.Generation
		if slot == diskslot.System && HasDiskAt(k.VM.GetDisks(), slot) && (seenThere || (v.Disk.Slot == "" && recorded)) {
			return &k.Place
		}
	}
	return nil
}

// slotOf returns the slot of the disk that has a folder.
func (mounts Mounts) slotOf(folder string) string {
	slot := diskslot.System
	for candidate, mount := range mounts {
		if strings.HasPrefix(folder+"/", mount+"/") && len(mount) > len(mounts[slot]) {
			slot = candidate
		}
	}
	return slot
}

// VolumesRetainedIn returns the existing and the deleted volumes whose files are in a placeholder VM.
func (st *State) VolumesRetainedIn(host string, vmid int32) []*homelabv1.VolumeStatus {
	return slices.DeleteFunc(slices.Concat(st.Coverage(), st.DeletedVolumes()), func(v *homelabv1.VolumeStatus) bool {
		return v.GetHost() != host || v.GetRetainedVmid() != vmid
	})
}

// ReturnNodeFix returns the fix for the volumes of a node that has left the Spec.
func ReturnNodeFix(g *Guest) remediation.Fix {
	return remediation.Edit("guests."+g.Name, "", "to use the files again, put "+g.Name+" back into the Spec as a k3s node (in a pool, raise the count)").Then(remediation.Apply)
}

// ReturnDiskFix returns the fix that puts a data disk back under its claims.
func (st *State) ReturnDiskFix(g *Guest, slot, mount string) remediation.Fix {
	if g.SpecEntry == nil || g.SpecEntry.K3s == nil {
		return ReturnNodeFix(g)
	}
	if g.SpecEntry.Mounts()[slot] == mount {
		return remediation.Apply.To("to use the files again")
	}

	disk := cmp.Or(DiskAt(g.VM.GetDisks(), slot), DiskAt(g.Disks().InPlaceholder(), slot))
	entry := fmt.Sprintf("{slot: %s, size: %s, mount: %s}", slot, spec.FormatSize(disk.GetSizeBytes()), mount)
	return remediation.Edit("guests."+g.Name+".dataDisks", "", "to use the files, list this disk in the guest's dataDisks, beside any other disks: "+entry).Then(remediation.Apply)
}

// HasFolderOfVolume reports whether a guest has files in the folder that k3s names after a volume.
func (st *State) HasFolderOfVolume(name string) bool {
	return slices.ContainsFunc(st.Guests, func(g *Guest) bool {
		return slices.ContainsFunc(st.volumeFolders(g), func(v cluster.Volume) bool { return v.Name == name })
	})
}
