package words

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
)

// Backup says in a few words whether a volume is backed up, when and where.
func Backup(v *homelabv1.VolumeStatus, now time.Time) string {
	if v.GetCoverage() != homelabv1.Coverage_COVERAGE_BACKED_UP {
		return strings.ReplaceAll(human.Word(v.GetCoverage(), "COVERAGE_"), "-", " ")
	}
	return ageAndStorage(v.GetBackup(), now)
}

func ageAndStorage(b *homelabv1.VolumeBackup, now time.Time) string {
	text := human.Span(now.Sub(b.GetArchive().GetAt().AsTime())) + " ago on " + parse.Storage(b.GetArchive().GetVolid())
	if b.GetSameHost() {
		text += " (same host)"
	}
	if b.GetUnlocatedServer() != "" {
		text += " (server not located)"
	}
	return text
}

// NewestPerStorage returns the newest backup of a volume on each storage that has one, newest first.
func NewestPerStorage(v *homelabv1.VolumeStatus) (newest []*homelabv1.ArchiveTime) {
	seen := map[string]bool{}
	for _, a := range v.GetArchives() {
		if storage := parse.Storage(a.GetVolid()); !seen[storage] {
			seen[storage] = true
			newest = append(newest, a)
		}
	}
	return newest
}

// recentReading is the age up to which a reading counts as current.
const recentReading = time.Minute

// VolumeRemarks returns what else a person should know of a volume, or "".
func VolumeRemarks(v *homelabv1.VolumeStatus, now time.Time) string {
	remarks := []string{v.GetReason()}
	b := v.GetBackup()
	if v.GetLost() || IsSetAside(v) {
		remarks = append(remarks, Whereabouts(v))
	}

	if b != nil && v.GetCoverage() != homelabv1.Coverage_COVERAGE_BACKED_UP {
		remarks = append(remarks, "that backup is from "+ageAndStorage(b, now))
	}
	if v.GetAwaitsBackup() {
		remarks = append(remarks, "a backup job will save it")
	}
	for _, a := range NewestPerStorage(v) {
		if storage := parse.Storage(a.GetVolid()); storage != parse.Storage(b.GetArchive().GetVolid()) {
			remarks = append(remarks, "another backup is from "+human.Span(now.Sub(a.GetAt().AsTime()))+" ago on "+storage)
		}
	}
	if server := b.GetUnlocatedServer(); server != "" {
		remarks = append(remarks, "it is unknown whether "+server+" runs on "+v.GetHost())
	}
	if b.GetArchive().GetEncrypted() {
		remarks = append(remarks, "the backup is encrypted")
	}
	if age := now.Sub(b.GetListed().AsTime()); b != nil && age > recentReading {
		remarks = append(remarks, "the storage was listed "+human.Span(age)+" ago")
	}
	return human.Join("; ", remarks...)
}

// GreatestBackupAge says how old the backups are that count for the volumes, or returns "" if there are none.
func GreatestBackupAge(volumes []*homelabv1.VolumeStatus, now time.Time) string {
	var ages []time.Duration
	for _, v := range volumes {
		if at := v.GetAge().GetAt(); at != nil {
			ages = append(ages, max(0, now.Sub(at.AsTime())))
		}
	}

	if len(ages) == 0 {
		return ""
	}
	return "at most " + human.Span(slices.Max(ages)) + " old"
}

// VolumeName returns a volume's claim, or its own name if it has none. A data disk has neither.
func VolumeName(v *homelabv1.VolumeStatus) string {
	switch {
	case v.GetWorkload() != "":
		return HostPath(v.GetWorkload(), v.GetPath())
	case v.GetName() == "" && v.GetPath() != "":
		return cmp.Or(v.GetClaim(), v.GetPath()+" of "+v.GetGuest())
	}
	return cmp.Or(v.GetClaim(), v.GetName())
}

// DataOf returns a guest's persistent volumes, and then its other data disks.
func DataOf(g *controllerv1.GuestStatus) []*homelabv1.VolumeStatus {
	return slices.Concat(g.GetVolumes(), g.GetDataDisks())
}

// AllData returns the persistent volumes of a Spec, and then the other data disks of its guests.
func AllData(s *controllerv1.StatusResponse) []*homelabv1.VolumeStatus {
	all := slices.Clone(s.GetCluster().GetVolumes())
	for _, g := range s.GetGuests() {
		all = append(all, g.GetDataDisks()...)
	}
	return all
}

// HostPath names the folder in which a workload keeps data.
func HostPath(workload, folder string) string { return folder + " of " + workload }

// VolumeReading says how old a cluster's list of volumes is, or returns "" if it is current.
func VolumeReading(c *controllerv1.ClusterStatus, now time.Time) string {
	age := now.Sub(c.GetVolumesListed().AsTime())
	switch {
	case c == nil:
	case c.GetVolumesListed() == nil:
		return "the volumes are unknown, because Kubernetes has not listed them yet"
	case age > recentReading, !fact.IsYes(c.GetApi()) && len(c.GetVolumes()) > 0:
		return "Kubernetes last listed the volumes " + human.Span(age) + " ago"
	}
	return ""
}

// FilesWithoutHomelab is where the manual shows how to get files back with Proxmox alone.
const FilesWithoutHomelab = "docs/reference/volumes.md#restore-files-without-homelab"

// RestoreFolder is the folder at the top of a disk that has what restores of files have set aside.
const RestoreFolder = ".hl-restore"

// TargetOf returns the name of a volume for hlctl volumes restore.
func TargetOf(v *homelabv1.VolumeStatus) string {
	return cmp.Or(v.GetClaim(), v.GetGuest()+":"+v.GetPath())
}

// BackupTime returns the time of a backup as --from accepts it.
func BackupTime(at, now time.Time) string { return at.In(now.Location()).Format("2006-01-02 15:04") }

// IsSetAside reports whether a volume's files are intact, but on a disk that its pods cannot reach.
func IsSetAside(v *homelabv1.VolumeStatus) bool {
	return v.GetPlace() == homelabv1.FilesPlace_FILES_PLACE_UNMOUNTED || v.GetPlace() == homelabv1.FilesPlace_FILES_PLACE_RETAINED
}

// Whereabouts says where the files of a volume are.
func Whereabouts(v *homelabv1.VolumeStatus) string {
	switch place := v.GetPlace(); {
	case place == homelabv1.FilesPlace_FILES_PLACE_IN_GUEST, v.GetMovedPath() != "":
		return "the files are in " + v.GetGuest() + ", at " + cmp.Or(v.GetMovedPath(), v.GetPath())
	case place == homelabv1.FilesPlace_FILES_PLACE_UNMOUNTED:
		return "the files are on the unmounted disk " + v.GetSlot() + " of " + v.GetGuest()
	case place == homelabv1.FilesPlace_FILES_PLACE_RETAINED:
		return fmt.Sprintf("the files are on disk %s of %s, which is retained in VM %d", v.GetSlot(), v.GetGuest(), v.GetRetainedVmid())
	case place == homelabv1.FilesPlace_FILES_PLACE_IN_BACKUP:
		return "the files are only in the backup " + v.GetBackup().GetArchive().GetVolid()
	case place == homelabv1.FilesPlace_FILES_PLACE_GONE:
		return "the files are gone, and no Proxmox backup is known to have them"
	case v.GetLost():
		return "the files are missing from the guest"
	}
	return "homelab cannot tell where the files are"
}
