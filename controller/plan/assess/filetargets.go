package assess

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/filename"
	"github.com/homeiac/homelab/internal/xslices"
)

// FilesRequest asks for files from the backups of VMs.
type FilesRequest struct {
	Targets []string
	// Archive is a volume id or a file name. Since and Before limit the time of the backup. Each may be zero.
	Archive       string
	Since, Before time.Time
	Undo          bool
	// ID begins the names of this restore's folders in the guests.
	ID string
	// Zone is the user's time zone, with the newest period first.
	Zone []ZonePeriod
	// Listed is what the file lists of the backups say about the targets.
	Listed map[SavedPath]*homelabv1.ListedFile
	// Indexed has the volume ids of the backups that need not be read in full.
	Indexed []string
	// Folders has the comparisons of the targets, and of the other claims of their pods, by FileTarget.Name.
	Folders map[string]ComparedFolder
}

// RestoreIDLayout formats the time of a request as its ID.
const RestoreIDLayout = "20060102T150405.000Z"

// ZonePeriod is a period in which a time zone is Offset seconds east of UTC.
type ZonePeriod struct {
	Since  time.Time
	Offset int
}

// FormatTime returns a time as the user writes it in --from. A request without a zone uses that of the controller.
func (st *State) FormatTime(at time.Time) string {
	if op := st.Desired.Operation; op != nil && op.Files != nil {
		for _, period := range op.Files.Zone {
			if !at.Before(period.Since) {
				return words.BackupTime(at, at.In(time.FixedZone("", period.Offset)))
			}
		}
	}
	return words.BackupTime(at, st.Now)
}

// FileTarget is a volume, or a file or folder in a volume, that a person wants back.
type FileTarget struct {
	Name  string // as it was typed, but clean, and quoted as package filename does
	Guest *Guest
	Claim string // empty for a data disk or a hostPath
	// IsBareClaim is true for NAMESPACE/CLAIM without a further slash.
	IsBareClaim bool
	// Volume is the folder of the claim or the disk, and Mount the mount point of its disk. Path is below Volume, or empty, and is quoted too.
	Mount, Volume, Path string
	// Backups are sorted newest first. Doubt says why there may be more.
	Archives []VolumeArchive
	Doubt    string
	// Lacking are the backups that a plan has removed from Backups, because their file lists lack the target.
	Lacking []VolumeArchive
	// Failed are those that it has removed because the target has failed its test in them.
	Failed []VolumeArchive
}

// VolumeArchive is a backup that has a target's volume.
type VolumeArchive struct {
	*homelabv1.VolumeBackup
	// Slot is the disk in the backup, and Folder the volume on that disk, without a leading slash.
	Slot, Folder string
	// OfDeleted is true if the volume is that of an earlier claim with the same name.
	OfDeleted bool
	// Unproven is true if only --from says that the backup has the volume.
	Unproven bool
	// Saved is where the target was, and Listed what the backup's file list says about it. A plan fills Listed and Indexed.
	Saved   SavedPath
	Listed  *homelabv1.ListedFile
	Indexed bool
}

// At returns when the backup began.
func (b VolumeArchive) At() time.Time { return timeOfArchive(b.VolumeBackup) }

// Volid returns the volume id of the backup's archive.
func (b VolumeArchive) Volid() string { return b.GetArchive().GetVolid() }

// FullPath returns the target's path in its guest.
func (t *FileTarget) FullPath() string { return path.Join(t.Volume, t.Path) }

// IsWholeClaim reports whether the target is the folder that a claim's pods have mounted. A mount point cannot be replaced, so the files
// of a claim that has a whole disk are replaced under its pods.
func (t *FileTarget) IsWholeClaim() bool { return t.Claim != "" && t.Path == "" && t.Volume != t.Mount }

// FindFileTarget resolves NAMESPACE/CLAIM, a path below that, or GUEST:/PATH.
func (st *State) FindFileTarget(name string) (*FileTarget, blocker.Reason) {
	name = filename.Normalize(name)
	parts := strings.Split(name, "/")
	if len(parts) < 2 || slices.Contains(parts, "..") || slices.Contains(parts, words.RestoreFolder) {
		return nil, blocker.Refused(fmt.Sprintf("%q is not a target: write NAMESPACE/CLAIM, a path below that, or GUEST:/PATH, and no \"..\"", name)).With(seeVolumes)
	}

	isBare := len(parts) == 2
	name = path.Clean(name)
	if guest, folder, _ := strings.Cut(name, ":"); strings.HasSuffix(parts[0], ":") {
		return findGuestTarget(st, name, guest, folder)
	}
	parts = append(strings.SplitN(name, "/", 3), "", "")
	if parts[2] == "" && !isBare {
		name += "/"
	}

	t, reason := findClaimTarget(st, name, parts[0]+"/"+parts[1], parts[2])
	if !reason.Blocks() {
		t.IsBareClaim = isBare
	}
	return t, reason
}

var seeVolumes = remediation.ListBackups.To("to see the claims and the data disks")

func findClaimTarget(st *State, name, claim, below string) (*FileTarget, blocker.Reason) {
	volumes := st.Volumes()
	var live []records.Volume
	for _, v := range volumes.All {
		if v.Claim == claim {
			live = append(live, v)
		}
	}
	deleted := xslices.Filter(volumes.Deleted, func(v records.Volume) bool { return v.Claim == claim })

	switch {
	case len(live) == 0 && len(deleted) > 0:
		return nil, blocker.Refused("the claim " + claim + " was deleted").With(
			remediation.Manual("install its application again, wait until it runs, and repeat this command"))
	case len(live) == 0:
		return nil, blocker.Refused("there is no claim " + claim + " with a volume").With(seeVolumes)
	}

	// A volume with the policy Retain still names its deleted claim.
	slices.SortStableFunc(live, func(a, b records.Volume) int { return b.Created.Compare(a.Created) })
	return volumeTarget(st, name, below, live[0], slices.Concat(live[1:], deleted))
}

// volumeTarget returns a target in a volume. earlier are the volumes that its claim had before.
func volumeTarget(st *State, name, below string, v records.Volume, earlier []records.Volume) (*FileTarget, blocker.Reason) {
	g := st.Guest(v.Guest)
	if v.Guest == "" || g == nil {
		return nil, blocker.Refused("the volume of " + v.Claim + " is not on the disk of one guest, so no Proxmox backup has it").With(
			remediation.Manual("restore it with the tools of its storage, such as the snapshots of a NAS or the backups of Longhorn"))
	}

	mounts := g.allMounts()
	t := &FileTarget{Name: name, Guest: g, Claim: v.Claim, Volume: path.Clean(v.Path), Path: below, Mount: cmp.Or(mounts[mounts.slotOf(v.Path)], "/")}
	t.addArchives(st, v, false)
	for _, old := range earlier {
		t.addArchives(st, old, true)
	}
	return t, blocker.Reason{}
}

func findGuestTarget(st *State, name, guest, folder string) (*FileTarget, blocker.Reason) {
	g := st.Guest(guest)
	if g == nil {
		return nil, blocker.Refused("there is no guest " + guest).With(remediation.Guests.To("see"))
	}

	mounts := g.allMounts()
	slot := mounts.slotOf(folder)
	if below, ok := diskslot.PathBelow(mounts[slot], folder); ok && slot != diskslot.System {
		disk := g.wholeDisk(slot)
		disk.Path = mounts[slot]
		disk.Mount = mounts[slot]
		t := &FileTarget{Name: name, Guest: g, Mount: disk.Mount, Volume: disk.Path, Path: below}
		t.addArchives(st, disk, false)
		return t, blocker.Reason{}
	}

	for _, v := range st.Volumes().All { // a hostPath on the system disk
		if below, ok := diskslot.PathBelow(v.Path, folder); ok && v.Guest == guest {
			return volumeTarget(st, name, below, v, nil)
		}
	}
	if folder == "" {
		return nil, blocker.Refused("the whole system disk of " + guest + " is not a target; name a file or folder on it").With(seeVolumes)
	}

	disk := g.wholeDisk(diskslot.System)
	disk.Path = "/"
	t := &FileTarget{Name: name, Guest: g, Mount: "/", Volume: "/", Path: folder[1:]}
	t.addArchives(st, disk, false)
	return t, blocker.Reason{}
}

// addArchives adds the backups of a volume.
func (t *FileTarget) addArchives(st *State, v records.Volume, ofDeleted bool) {
	if len(v.Periods) == 0 {
		return
	}
	mount := v.Mount
	if g := st.Guest(v.Guest); mount == "" && g != nil { // a person has mounted that disk
		mount = g.allMounts()[v.Disk.Slot]
	}
	folder := folderBelow(mount, v.Path)

	found := searchArchives(st, v, t.Guest.Want.Host, false)
	t.Doubt = cmp.Or(t.Doubt, found.doubt, found.mismatch)
	for _, b := range found.proven {
		// A volume may have been created again for the folder of a deleted one.
		isSame := func(other VolumeArchive) bool {
			return other.Volid() == b.GetArchive().GetVolid() && other.Folder == folder
		}
		if !slices.ContainsFunc(t.Archives, isSame) {
			saved := SavedPath{b.GetArchive().GetVolid(), path.Join(v.Path, t.Path)}
			t.Archives = append(t.Archives, VolumeArchive{VolumeBackup: b, Slot: v.Disk.Slot, Folder: folder, OfDeleted: ofDeleted, Saved: saved})
		}
	}
	slices.SortStableFunc(t.Archives, func(a, b VolumeArchive) int { return b.At().Compare(a.At()) })
}

// folderBelow returns a folder's path from the mount point of its disk, without a leading slash.
func folderBelow(mount, folder string) string {
	return strings.Trim(strings.TrimPrefix(path.Clean(folder), mount), "/")
}

// LastRestore returns what the last restore of the target has left that was not undone, or nil.
func (t *FileTarget) LastRestore() *homelabv1.SetAsideFiles {
	for _, aside := range slices.Backward(t.Guest.Probe.GetSetAside()) {
		if aside.GetTarget() == t.FullPath() && !aside.GetUndone() {
			return aside
		}
	}
	return nil
}

// ClaimsOnOldFiles returns the guest's claims whose pods still use the files that a restore has set aside.
func (st *State) ClaimsOnOldFiles(g *Guest) (claims []string) {
	for _, aside := range g.Probe.GetSetAside() {
		if !aside.GetInUse() {
			continue
		}
		for _, v := range st.Volumes().All {
			if v.Guest == g.Name && v.Claim != "" && path.Clean(v.Path) == aside.GetTarget() && !slices.Contains(claims, v.Claim) {
				claims = append(claims, v.Claim)
			}
		}
	}
	return claims
}
