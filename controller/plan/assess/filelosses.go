package assess

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// deletedClaimPeriod is how long an archive is held for deleted claims.
const deletedClaimPeriod = 30 * 24 * time.Hour

// FileLossesOf returns the open losses of a guest's volumes, oldest first. A loss needs an archive that may bring the files back.
func (st *State) FileLossesOf(g *Guest) (all []*homelabv1.FileLoss) {
	history := st.Desired.BackupHistories[cmp.Or(g.UUID, g.Record.UUID)]
	if !history.HasLosses() {
		return nil
	}

	for _, v := range st.withUnseenDisks(g, st.DataToTest(g), history) {
		folder := history.Folders[v.GetPath()]
		for _, loss := range folder.Losses {
			held, ok := folder.FindHeld(loss, func(at int64) bool { return st.findPossibleArchive(g, v, at) != nil })
			if ok && !v.GetLost() { // a lost volume has its own problem and hold
				all = append(all, &homelabv1.FileLoss{
					Name: words.TargetOf(v), Folder: v.GetPath(), Had: totalsMessage(held.Totals), Left: totalsMessage(loss.Totals),
					Noticed: timestamppb.New(time.Unix(loss.At, 0)), Held: st.findPossibleArchive(g, v, held.At),
				})
			}
		}
	}

	slices.SortStableFunc(all, func(a, b *homelabv1.FileLoss) int { return a.GetNoticed().AsTime().Compare(b.GetNoticed().AsTime()) })
	limitHolds(all)
	return all
}

// withUnseenDisks adds the data disks that only the history knows while a guest cannot be probed. The reboot of its host ends no loss.
func (st *State) withUnseenDisks(g *Guest, data []*homelabv1.VolumeStatus, history records.BackupHistory) []*homelabv1.VolumeStatus {
	if g.System() != nil || g.hasLostVM() {
		return data
	}

	for _, folder := range slices.Sorted(maps.Keys(history.Folders)) {
		overlaps := func(v *homelabv1.VolumeStatus) bool {
			return v.GetGuest() == g.Name && diskslot.Overlap(v.GetPath(), folder)
		}
		isJudged := slices.ContainsFunc(slices.Concat(data, st.CoverageOf(g.Name), st.DataDisksOf(g), st.DeletedVolumes()), overlaps)
		if !isJudged && !diskslot.Overlap(k3s.StorageDir, folder) {
			data = append(data, &homelabv1.VolumeStatus{Guest: g.Name, Path: folder, Coverage: homelabv1.Coverage_COVERAGE_UNKNOWN})
		}
	}
	return data
}

// limitHolds leaves the holds to the oldest losses. Those are the ones whose archives the retention would delete first.
func limitHolds(losses []*homelabv1.FileLoss) {
	held := map[string]bool{}
	for _, loss := range losses {
		volid := loss.GetHeld().GetVolid()
		if len(held) < maxLossHolds {
			held[volid] = true
		}
		loss.MayBePruned = !held[volid]
	}
}

// findPossibleArchive returns a volume's archive that began at a time, or nil. While the volume's backups cannot be judged, any
// archive may still exist. It has a volume id if a list has the guest's archive of that time, as after a migration in Proxmox.
func (st *State) findPossibleArchive(g *Guest, v *homelabv1.VolumeStatus, at int64) *homelabv1.ArchiveTime {
	if v.GetCoverage() == homelabv1.Coverage_COVERAGE_UNKNOWN {
		possible := &homelabv1.ArchiveTime{At: timestamppb.New(time.Unix(at, 0))}
		for _, a := range st.archivesOf(g) {
			if a.GetAt().GetSeconds() == at && (possible.GetVolid() == "" || a.list.Storage == st.Spec.BackupStorage()) {
				possible.Volid = a.GetVolid()
			}
		}
		return possible
	}

	if i := slices.IndexFunc(v.GetArchives(), func(a *homelabv1.ArchiveTime) bool { return a.GetAt().GetSeconds() == at }); i >= 0 {
		return v.GetArchives()[i]
	}
	return nil
}

func totalsMessage(t records.Totals) *homelabv1.FileTotals {
	return &homelabv1.FileTotals{Files: t.Files, Bytes: t.Bytes}
}

// findArchiveOfDeletedClaims returns the volume id of the archive with most bytes of the guest's recently deleted claims, or "". Without a
// file list, a claim counts as one byte.
func (st *State) findArchiveOfDeletedClaims(g *Guest) string {
	present := st.CoverageOf(g.Name)
	bytes := map[string]int64{}
	var archives []*homelabv1.ArchiveTime
	for i, v := range st.DeletedVolumes() {
		periods := st.Volumes().Deleted[i].Periods
		isBack := slices.ContainsFunc(present, func(other *homelabv1.VolumeStatus) bool { return other.GetPath() == v.GetPath() })
		if v.GetGuest() != g.Name || isBack || len(periods) == 0 || st.Now.Sub(periods[len(periods)-1].To) > deletedClaimPeriod {
			continue
		}

		counts := st.Desired.BackupHistories[g.UUID].Folders[v.GetPath()].Counts
		for _, a := range v.GetArchives() {
			archives = append(archives, a)
			if at := slices.IndexFunc(counts, func(c records.Count) bool { return c.At == a.GetAt().GetSeconds() }); at >= 0 {
				bytes[a.GetVolid()] += counts[at].Bytes
			} else {
				bytes[a.GetVolid()]++
			}
		}
	}

	var best *homelabv1.ArchiveTime
	for _, a := range archives {
		more := bytes[a.GetVolid()] - bytes[best.GetVolid()]
		if more > 0 || (more == 0 && best != nil && a.GetAt().AsTime().After(best.GetAt().AsTime())) {
			best = a
		}
	}
	return best.GetVolid()
}
