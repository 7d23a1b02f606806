package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/test/expect"
)

// afterPruning returns the words and the flag that an archive has after the pruning, or "deleted".
func (w jobWorld) afterPruning(a *homelabv1.Archive, change func(*assess.Desired)) string {
	p := w.PlanWith(func(want *assess.Desired) {
		want.Operation = &assess.Operation{Kind: assess.OpPruneArchives}
		change(want)
	})

	result := &homelabv1.ArchiveChange{Words: a.GetWords(), Protected: a.GetProtected()}
	for _, s := range p.GetSteps() {
		isIt := func(c *homelabv1.ArchiveChange) bool { return c.GetArchive().GetVolid() == a.GetVolid() }
		if i := slices.IndexFunc(s.GetPruning().GetChanges(), isIt); i >= 0 {
			result = s.GetPruning().GetChanges()[i]
			continue // the agent would refuse to delete an archive that it has changed
		}
		for _, deleted := range s.GetPruning().GetDeletes() {
			if deleted.GetVolid() == a.GetVolid() {
				return "deleted"
			}
		}
	}
	return strings.ReplaceAll(fmt.Sprint(result.GetWords(), " flag ", result.GetProtected()), "homelab-", "")
}

func TestFlagIsSetOnlyWhereOthersPruneAndClearedOnlyIfItIsOurs(t *testing.T) {
	ours := []string{backupjob.Passed, backupjob.Protected}
	for name, c := range map[string]struct {
		othersPrune, hasPassed, isProtected bool
		words                               []string
		edit, want                          string
		inherited                           *records.ProtectedArchive
	}{
		"a hold on a NAS":             {hasPassed: true, want: "[passed] flag false"},
		"a hold where others prune":   {hasPassed: true, othersPrune: true, want: "[passed protected] flag true"},
		"a hold on the owner's flag":  {hasPassed: true, othersPrune: true, isProtected: true, want: "[passed] flag true"},
		"the end of that hold":        {othersPrune: true, isProtected: true, words: ours[:1], want: "[] flag true"},
		"the end of our flag":         {othersPrune: true, isProtected: true, words: ours, want: "[] flag false"},
		"our flag with changed notes": {othersPrune: true, isProtected: true, words: ours, edit: " keep", want: "[] flag true"},
		"a release's test":            {hasPassed: true, isProtected: true, inherited: &records.ProtectedArchive{Passed: true}, want: "[passed] flag false"},
		"a release's loss":            {isProtected: true, inherited: &records.ProtectedArchive{LostBy: "worker-1"}, want: "[before-loss] flag false"},
		"a release's restore":         {isProtected: true, inherited: &records.ProtectedArchive{RestoredUUID: "1"}, want: "[before-loss] flag false"},
		"no hold":                     {want: "deleted"},
	} {
		w := newPruningWorld(t)
		good := w.addNoted(day, jobNotes)
		w.addNoted(2*day, jobNotes)
		w.addNoted(3*day, jobNotes)
		a := w.addNoted(4*day, jobNotes+c.edit)
		a.Words = c.words
		a.Protected = c.isProtected
		if c.othersPrune {
			w.nas().Retention = "keep-last=9"
		}
		if c.hasPassed {
			good = a
		}
		record := w.Records["worker-1"]
		record.Tests.Good = good.GetVolid()
		w.Records["worker-1"] = record

		expect.Equal(t, name, w.afterPruning(a, func(want *assess.Desired) {
			if c.inherited != nil {
				want.Protected = map[string]records.ProtectedArchive{a.GetVolid(): *c.inherited}
			}
		}), c.want)
	}
}

func TestArchivesOfAStaleCopyPushNothingOut(t *testing.T) {
	w := newPruningWorld(t)
	var archives []*homelabv1.Archive
	for age, generation := range []string{"old", "", "live", "live", "old"} { // a copy may have no vmgenid
		archives = append(archives, w.addNoted(time.Duration(age)*day, jobNotes))
		archives[age].Vmgenid = generation
	}
	results := func(seen time.Duration) (all []string) {
		for _, a := range archives {
			all = append(all, w.afterPruning(a, func(want *assess.Desired) {
				want.BackupHistories = map[string]records.BackupHistory{a.GetUuid(): {Generation: records.Generation{ID: "live", Seen: w.Now.Add(-seen)}}}
			}))
		}
		return all
	}

	const kept = "[] flag false"
	w.host.VMs[201].Vmgenid = "live"
	expect.DeepEqual(t, "after a host has come back", results(0), []string{"[stale] flag false", "deleted", kept, kept, "deleted"})

	w.nas().Retention = "keep-last=9"
	expect.Equal(t, "the guest's newest where others prune", results(0)[2], "[before-loss protected] flag true")

	w.nas().Retention = ""
	w.host.VMs[201].Vmgenid = "rolled back"
	expect.DeepEqual(t, "after a rollback", results(3*day), []string{kept, kept, "deleted", "deleted", "deleted"})
}

func TestArchivesOfAStaleCopyStayStale(t *testing.T) {
	w := newPruningWorld(t)
	later := w.addNoted(day, jobNotes)
	marked := w.addNoted(2*day, jobNotes)
	marked.Words = []string{backupjob.Stale}
	later.Vmgenid = "old"
	marked.Vmgenid = "old"
	unchanged := func(*assess.Desired) {}

	w.host.VMs[201].Vmgenid = "restored today"
	expect.Equal(t, "a later archive of that copy", w.afterPruning(later, unchanged), "[stale] flag false")

	w.host.VMs[201].Vmgenid = "old"
	expect.Equal(t, "once that copy is the guest again", w.afterPruning(marked, unchanged), "[] flag false")
}

func TestDeletedClaimHoldsAnArchiveForAMonthUnlessTheNextBackupNeedsItsRoom(t *testing.T) {
	w := newPruningWorld(t)
	for age := range time.Duration(4) {
		w.addNoted(age*day, jobNotes).Disks = map[string]string{"scsi1": "local"}
		w.Archives[age].Bytes = 100 << 30
	}
	last := w.Archives[3]
	deletedAgo := func(age time.Duration, isSpaceCurrent bool) func(*assess.Desired) {
		return func(want *assess.Desired) {
			claim := records.Volume{Name: "pvc-1", Claim: "apps/old", Guest: "worker-1", Path: "/srv/old"}
			claim.MarkPresent(records.VolumeDisk{VMID: 201, UUID: last.GetUuid(), Slot: "scsi1"}, records.Period{From: w.Now.Add(-99 * day), To: w.Now.Add(-age)})
			claim.Folder = records.FolderMissing
			want.Volumes.Deleted = []records.Volume{claim}
			want.Operation.Pruning = &assess.PruningRequest{Listed: w.Now, IsSpaceCurrent: isSpaceCurrent}
		}
	}

	const held = "[before-loss] flag false"
	expect.Equal(t, "with room", w.afterPruning(last, deletedAgo(60*time.Hour, true)), held)

	w.nas().FreeBytes = 1 << 30
	expect.Equal(t, "while another archive is surplus", w.afterPruning(last, deletedAgo(60*time.Hour, true)), held)

	w.Archives = slices.Delete(w.Archives, 2, 3)
	expect.Equal(t, "just after a pruning", w.afterPruning(last, deletedAgo(60*time.Hour, false)), held)
	w.nas().FreeBytes = 1 << 40
	expect.Equal(t, "with room and no surplus", w.afterPruning(last, deletedAgo(60*time.Hour, true)), held)
	w.nas().FreeBytes = 1 << 30
	expect.Equal(t, "without room", w.afterPruning(last, deletedAgo(60*time.Hour, true)), "deleted")

	w.Now = w.Now.Add(30 * day)
	expect.Equal(t, "after a month", w.afterPruning(last, deletedAgo(30*day+60*time.Hour, false)), "deleted")
}

func TestStaleArchiveIsDeletedOnlyWithProof(t *testing.T) {
	for name, c := range map[string]struct {
		happen func(jobWorld, *homelabv1.Archive)
		want   string
	}{
		"nothing is in doubt":   {func(jobWorld, *homelabv1.Archive) {}, "deleted"},
		"the job has no record": {func(w jobWorld, _ *homelabv1.Archive) { w.job().Comment = "" }, "[stale] flag false"},
		"it has another VMID": {func(w jobWorld, a *homelabv1.Archive) {
			a.Vmid = 777
			a.Mark = w.Mark("worker-1", 777, a.GetUuid(), 1)
			a.Volid = strings.Replace(a.GetVolid(), "-201-", "-777-", 1)
		}, "[stale] flag false"},
	} {
		w := newPruningWorld(t)
		w.host.VMs[201].Vmgenid = "live"
		for age := range time.Duration(2) {
			a := w.addNoted(age*day, jobNotes)
			a.Vmgenid = "old"
			a.Words = []string{backupjob.Stale}
		}

		c.happen(w, w.Archives[1])
		expect.Equal(t, name, w.afterPruning(w.Archives[1], func(*assess.Desired) {}), c.want)
	}
}

func TestHoldEndsOnlyWhenItsBackupsAreCountedAndItsHostAllowsIt(t *testing.T) {
	w := newPruningWorld(t)
	a := w.addNoted(20*day, manualNotes)
	a.Protected = true
	a.Words = []string{backupjob.Protected}
	const held = "[protected] flag true"
	unchanged := func(*assess.Desired) {}
	expect.Equal(t, "after 14 days", w.afterPruning(a, unchanged), "[] flag false")

	expect.Equal(t, "while a backup may show a loss", w.afterPruning(a, func(want *assess.Desired) {
		want.Operation.Pruning = &assess.PruningRequest{Listed: w.Now, Uncounted: []string{a.GetUuid()}}
	}), held)

	w.host.Paused = true
	expect.Equal(t, "while the host is paused", w.afterPruning(a, unchanged), held)
}

func TestArchiveWithLostFilesIsHeldWhileTheGuestCannotBeProbed(t *testing.T) {
	w := newPruningWorld(t)
	empty := w.addNoted(day, jobNotes)
	w.addNoted(2*day, jobNotes)
	w.addNoted(3*day, jobNotes)
	full := w.addNoted(4*day, jobNotes)
	w.host.VMs[201].Unreachable = true

	var history records.BackupHistory
	history.AddBackup(full.GetAt().AsTime(), map[string]records.Totals{"/photos": {Files: 1000, Bytes: 1 << 30}}, records.Totals{})
	history.AddBackup(empty.GetAt().AsTime(), map[string]records.Totals{"/photos": {}}, records.Totals{})
	got := w.afterPruning(full, func(want *assess.Desired) {
		want.BackupHistories = map[string]records.BackupHistory{full.GetUuid(): history}
	})
	expect.Equal(t, "the archive with the files", got, "[before-loss] flag false")
}
