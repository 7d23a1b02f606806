package assess

import (
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/xslices"
)

// MissingFilesAge is the age of the oldest backup from which a folder gets its missing files.
const MissingFilesAge = 30 * 24 * time.Hour

// ComparedFolder says how a target differs from its backups.
type ComparedFolder struct {
	*homelabv1.FolderComparison
	// Archives are the backups that the comparison numbers.
	Archives []VolumeArchive
	// Failure says why there is no comparison.
	Failure string
}

// HasServerDatabase reports whether the target has or had files of PostgreSQL, MySQL or MongoDB.
func (f ComparedFolder) HasServerDatabase() bool {
	return slices.ContainsFunc(f.GetDatabases(), (*homelabv1.FoundDatabase).GetOfServer)
}

// HasFrom reports whether a person has chosen the backup.
func (r *FilesRequest) HasFrom() bool { return r.Archive != "" || !r.Before.IsZero() }

// MayAdd reports whether a target gets only its missing files if it is a folder. Otherwise it goes back in time.
func (r *FilesRequest) MayAdd(t *FileTarget) bool { return !r.Undo && !r.HasFrom() && !t.IsBareClaim }

// Adds reports whether a target gets only its missing files.
func (r *FilesRequest) Adds(t *FileTarget) bool {
	return r.MayAdd(t) && r.Folders[t.Name].GetIsFolder()
}

// ArchivesForMissingFiles returns the backups from which a folder gets its missing files, newest first. The newest usable backup and one
// that is held for a loss count at any age. Those before an accepted loss would bring back what a person has given up.
func (st *State) ArchivesForMissingFiles(t *FileTarget) (recent []VolumeArchive) {
	accepted := st.Desired.BackupHistories[t.Guest.UUID].Folders[t.Volume].AcceptedAt
	losses := st.FileLossesIn(t)
	usable := xslices.Without(t.Archives, func(b VolumeArchive) bool { return st.HasFailedIn(t, b) || st.IsOfEarlierSystemDisk(t, b) })
	for i, b := range usable {
		isHeld := slices.ContainsFunc(losses, func(loss *homelabv1.FileLoss) bool { return loss.GetHeld().GetVolid() == b.Volid() })
		if i == 0 || isHeld || (st.Now.Sub(b.At()) <= MissingFilesAge && b.At().Unix() >= accepted) {
			recent = append(recent, b)
		}
	}
	return recent
}

// FileLossesIn returns the open losses of the volume that has a target, oldest first.
func (st *State) FileLossesIn(t *FileTarget) []*homelabv1.FileLoss {
	return xslices.Filter(st.FileLossesOf(t.Guest), func(loss *homelabv1.FileLoss) bool { return loss.GetFolder() == t.Volume })
}

// HasFailedIn reports whether a volume with files of the target has failed its test in a backup.
func (st *State) HasFailedIn(t *FileTarget, b VolumeArchive) bool {
	return slices.ContainsFunc(st.TestsOfTarget(t), func(test *homelabv1.VolumeTest) bool {
		return words.OutcomeIn(test, b.Volid()) == homelabv1.TestOutcome_TEST_OUTCOME_FAILED
	})
}

// IsOfEarlierSystemDisk reports whether a target is on a system disk, outside of all volumes, and a backup has another system disk.
// After an undo, the VM has the disk of an earlier generation again.
func (st *State) IsOfEarlierSystemDisk(t *FileTarget, b VolumeArchive) bool {
	if t.Volume != "/" {
		return false
	}

	g := t.Guest
	_, saved := st.readMarker(b.GetArchive())
	origin := g.Record.SystemDiskOf(g.UUID, g.Generation)
	return b.GetArchive().GetUuid() != g.UUID || (saved.Generation != g.Generation && saved.Generation != origin.Generation)
}

// DescribeSaved returns the target in each of some backups, for a host agent.
func DescribeSaved(archives []VolumeArchive) (all []*homelabv1.SavedFolder) {
	for _, b := range archives {
		all = append(all, &homelabv1.SavedFolder{Volid: b.Volid(), Vmid: b.GetArchive().GetVmid(), At: b.GetArchive().GetAt(), Path: b.Saved.Path})
	}
	return all
}

// LocalClaims returns those claims of a pod that are on the disk of a guest.
func (st *State) LocalClaims(pod *homelabv1.ClaimUser) []string {
	return xslices.Without(pod.GetClaims(), func(claim string) bool {
		_, reason := st.FindFileTarget(claim)
		return reason.Blocks()
	})
}

// ClaimAround returns the claim that has a target's files, also if the target is a path in its guest. Without one, it returns "".
func (st *State) ClaimAround(t *FileTarget) string {
	for _, v := range st.Volumes().All {
		if _, isInside := diskslot.PathBelow(v.Path, t.FullPath()); t.Claim == "" && isInside && v.Guest == t.Guest.Name && v.Claim != "" {
			return v.Claim
		}
	}
	return t.Claim
}
