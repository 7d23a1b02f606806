package assess

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

const (
	// testRetry is the pause after an attempt that has opened no backup. An attempt may have read a whole archive.
	testRetry = 24 * time.Hour
	// testLead lets the backup of the same weekday count, although the last test has ended some hours after its backup began.
	testLead = 12 * time.Hour
	// testGrace is how long a test may be late. It allows for two retries.
	testGrace = 2*testRetry + time.Hour
)

// DataToTest returns the guest's volumes and other data disks, except those that the Spec excludes from backups. If a claim was created
// again, only its newest volume counts.
func (st *State) DataToTest(g *Guest) (all []*homelabv1.VolumeStatus) {
	created := map[string]time.Time{}
	for _, v := range st.Volumes().All {
		created[v.Name] = v.Created
	}
	data := slices.Concat(st.CoverageOf(g.Name), st.DataDisksOf(g))
	slices.SortStableFunc(data, func(a, b *homelabv1.VolumeStatus) int { return created[b.GetName()].Compare(created[a.GetName()]) })

	for _, v := range data {
		hasSameName := func(other *homelabv1.VolumeStatus) bool { return words.TargetOf(other) == words.TargetOf(v) }
		if v.GetSelection() != homelabv1.BackupSelection_BACKUP_SELECTION_EXCLUDED && !slices.ContainsFunc(all, hasSameName) {
			all = append(all, v)
		}
	}
	return all
}

// NewestArchiveOf returns the newest backup of a guest's VM, or nil. doubt says why there may be a newer one.
func (st *State) NewestArchiveOf(g *Guest) (newest *homelabv1.VolumeBackup, doubt string) {
	found := searchArchives(st, g.wholeDisk(""), g.Want.Host, false)
	if len(found.proven) == 0 {
		return nil, found.doubt
	}
	return found.proven[0], found.doubt
}

// FolderOnDisk returns where a volume is on its data disk, without a leading slash.
func (g *Guest) FolderOnDisk(v *homelabv1.VolumeStatus) string {
	return folderBelow(g.allMounts()[v.GetSlot()], v.GetPath())
}

// TestsOf returns the last test of each of the guest's volumes that has a backup, and of the volumes that have failed theirs.
func (st *State) TestsOf(g *Guest) (all []*homelabv1.VolumeTest) {
	record := g.Record.Tests
	for _, v := range record.Volumes {
		if v.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED {
			all = append(all, st.withoutLostGoodArchive(v))
		}
	}

	for _, v := range st.DataToTest(g) {
		last := record.Of(words.TargetOf(v))
		switch {
		case last.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_FAILED:
		case last != nil:
			last = proto.CloneOf(last)
			last.Overdue = st.isTestOverdue(last, v)
			all = append(all, last)
		case v.GetBackup() != nil:
			all = append(all, &homelabv1.VolumeTest{Name: words.TargetOf(v), Guest: g.Name})
		}
	}
	return all
}

// withoutLostGoodArchive keeps a failure from advising an archive that is gone, or that has proven damaged since.
func (st *State) withoutLostGoodArchive(t *homelabv1.VolumeTest) *homelabv1.VolumeTest {
	for _, list := range st.Desired.Archives {
		if list.Has(t.GetGood().GetVolid()) {
			return t
		}
	}

	t = proto.CloneOf(t)
	t.Good = nil
	return t
}

// isTestOverdue reports whether a test is late although it has been attempted, or has had a backup to read for a day.
func (st *State) isTestOverdue(t *homelabv1.VolumeTest, v *homelabv1.VolumeStatus) bool {
	interval := st.Spec.TimeBetweenTests()
	due := t.GetSince().AsTime()
	if t.GetPassed() != nil {
		due = t.GetPassed().AsTime().Add(interval)
	}
	if interval == 0 || t.GetUnsupported() || st.Now.Sub(due) <= testGrace {
		return false
	}

	return t.GetOutcome() == homelabv1.TestOutcome_TEST_OUTCOME_NOT_TESTED || slices.ContainsFunc(v.GetArchives(), func(a *homelabv1.ArchiveTime) bool {
		return a.GetAt().AsTime().After(due.Add(-testLead)) && st.Now.Sub(a.GetAt().AsTime()) > testRetry
	})
}

// IsTestDue reports whether backups.test asks for a test of the guest's backup now. A new backup makes a test due, and the
// time alone does not, so that a test begins while the storage is awake.
func (st *State) IsTestDue(g *Guest) bool {
	interval := st.Spec.TimeBetweenTests()
	last := g.Record.Tests
	due := last.Opened.Add(interval - testLead)
	if interval == 0 || st.Now.Before(due) || st.Now.Sub(last.Tried) < testRetry {
		return false
	}

	newest, _ := st.NewestArchiveOf(g)
	return newest != nil && timeOfArchive(newest).After(due) && (len(st.TestsOf(g)) > 0 || len(last.Volumes) > 0)
}

// OutcomesOf returns the results of a volume's tests in the archives that still exist.
func (st *State) OutcomesOf(t *homelabv1.VolumeTest) map[string]homelabv1.TestOutcome {
	outcomes := map[string]homelabv1.TestOutcome{}
	for _, list := range st.Desired.Archives {
		for _, a := range list.Archives {
			if outcome := words.OutcomeIn(t, a.GetVolid()); outcome != homelabv1.TestOutcome_TEST_OUTCOME_UNSPECIFIED {
				outcomes[a.GetVolid()] = outcome
			}
		}
	}
	return outcomes
}

// TestsOfTarget returns the last tests of the volumes that have files of a target.
func (st *State) TestsOfTarget(t *FileTarget) (all []*homelabv1.VolumeTest) {
	for _, v := range st.DataToTest(t.Guest) {
		if last := t.Guest.Record.Tests.Of(words.TargetOf(v)); last != nil && diskslot.Overlap(v.GetPath(), t.FullPath()) {
			all = append(all, last)
		}
	}
	return all
}

// RunsBackupOn reports whether Proxmox is backing up a VM on a host.
func RunsBackupOn(o *homelabv1.Observation) bool {
	return slices.ContainsFunc(o.GetVms(), func(vm *homelabv1.VirtualMachine) bool { return vm.GetLock() == "backup" && !vm.GetStaleLock() })
}
