package plan_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	"github.com/homeiac/homelab/controller/status"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// newOwnJobWorld has a data disk at /srv in each guest. A person's job backs up both guests, and has run once.
func newOwnJobWorld(t *testing.T) jobWorld {
	world := newQuickStart(t, 1)
	world.AddBackupStorage()
	clear(world.DataClaims)
	for _, g := range world.Spec.Guests {
		g.DataDisks = []spec.DataDisk{{Slot: "scsi1", Storage: "disks", Size: 1 << 30, Mount: "/srv"}}
	}
	w := jobWorld{applyFirstPlan(t, world), world.Hosts["pve1"]}
	w.SetBackupJob(w.host, &homelabv1.BackupJob{Id: "mine", Vmids: []int32{200, 201}, Storage: plantest.BackupStorage})

	for _, vmid := range []int32{200, 201} {
		a := w.addArchive(time.Minute)
		a.Vmid = vmid
		a.Uuid = w.host.VMs[vmid].UUID
		a.Mark = w.host.VMs[vmid].Mark
		a.Disks = map[string]string{"scsi0": "local", "scsi1": "local"}
		a.Bytes = 10 << 30
	}
	return w
}

// backupProblems returns the ids of the problems that doctor shows for volumes, and their text.
func (w jobWorld) backupProblems(edit func(*homelabv1.Observation)) (ids, text string) {
	seen := w.Observed()
	edit(seen.Hosts["pve1"].Observation)
	facts := status.Facts{Now: w.Now, Busy: func(string) bool { return false }}
	facts.Specs = []status.Spec{{Assessed: assess.Of(w.Desired(), seen, w.Now), Seen: seen, Written: w.Spec, State: &controllerv1.SpecState{}}}
	resp := status.Of(facts)

	for _, p := range slices.Concat(problem.Of(resp, w.Now), problem.OfCoverage(resp), problem.OfArchives(resp)) {
		if p.Kind.Info().Check == problem.CheckVolumes {
			ids += " " + string(p.ID())
			text += p.Text() + " " + p.Fix.String() + "\n"
		}
	}
	return strings.TrimSpace(ids), text
}

func TestDoctorJudgesAnyBackupJob(t *testing.T) {
	onlyServer := func(w jobWorld) {
		w.host.BackupJobs[0].Vmids = []int32{200}
		w.Archives[1].Disks = nil
	}
	full := func(w jobWorld) { w.nas().FreeBytes = 15 << 30 }
	for name, c := range map[string]struct {
		change    func(jobWorld)
		ids, says string
	}{
		"all is backed up":         {func(jobWorld) {}, "", ""},
		"no job selects a guest":   {onlyServer, "data-not-backed-up:worker-1", "/srv of worker-1"},
		"a guest has left a job":   {func(w jobWorld) { w.host.BackupJobs[0].Vmids = []int32{200} }, "data-not-backed-up:worker-1", ""},
		"backups are made by hand": {func(w jobWorld) { w.host.BackupJobs = nil }, "", ""},
		"that guest is excluded": {func(w jobWorld) {
			onlyServer(w)
			w.Spec.Guests["worker-1"].Backup = false
		}, "", ""},
		"that disk is excluded": {func(w jobWorld) {
			onlyServer(w)
			w.Spec.Guests["worker-1"].DataDisks[0].Backup = spec.BackupExclude
		}, "", ""},
		"nothing has a backup": {func(w jobWorld) {
			w.host.BackupJobs = nil
			w.Archives[0].Disks = nil
			w.Archives[1].Disks = nil
		}, "volumes-not-backed-up", "2 volumes"},
		"new data waits for the night": {func(w jobWorld) { w.Archives[1].Disks = nil }, "", ""},
		"it has waited too long": {func(w jobWorld) {
			w.Archives[1].Disks = nil
			w.Now = w.Now.Add(9 * day)
		}, "volumes-not-backed-up", "in a job, but no backup yet"},
		"no room for both archives": {full, "backup-storage-full:nas", "about 20 GiB are needed"},
		"each archive replaces one": {func(w jobWorld) {
			full(w)
			w.nas().Retention = "keep-last=1"
		}, "", ""},
		"our job was deleted": {func(w jobWorld) { w.setKey() }, "backup-job-differs", "on pve1, the job does not exist"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newOwnJobWorld(t)
			c.change(w)
			ids, text := w.backupProblems(func(*homelabv1.Observation) {})
			expect.Equal(t, "problems", ids, c.ids)
			expect.Contains(t, text, c.says)
		})
	}
}

func TestFailedBackupCountsUntilALaterArchive(t *testing.T) {
	for name, c := range map[string]struct {
		ago     time.Duration
		storage string
		want    string
	}{
		"the last attempt":           {0, "nas", "vm-backup-failed"},
		"a storage that no job uses": {0, "usb", ""},
		"before the last archive":    {10 * time.Minute, "nas", ""},
	} {
		w := newOwnJobWorld(t)
		ids, _ := w.backupProblems(func(o *homelabv1.Observation) {
			o.GetVms()[0].FailedBackups = []*homelabv1.FailedBackup{{At: timestamppb.New(w.Now.Add(-c.ago)), Storage: c.storage, Error: "no space"}}
		})
		expect.Equal(t, name, ids, c.want)
	}
}

func TestArchiveOfARetiredVMCountsForNothing(t *testing.T) {
	w := newOwnJobWorld(t)
	live := w.Archives[1]
	retired := w.addArchive(0)
	retired.Mark = ""
	retired.Disks = live.GetDisks()

	st := assess.Of(w.Desired(), w.Observed(), w.Now)
	newest, _ := st.NewestArchiveOf(st.Guest("worker-1"))
	expect.Equal(t, "newest backup", newest.GetArchive().GetVolid(), live.GetVolid())
}

func TestOnlyServerIsBackedUpWithItsDataOnAnotherMachine(t *testing.T) {
	w := newOwnJobWorld(t)
	isBackedUp := func(shared bool) bool {
		want := w.Desired()
		for key, list := range want.Archives {
			list.Shared = shared
			want.Archives[key] = list
		}
		return assess.Of(want, w.Observed(), w.Now).IsOnlyServerBackedUp()
	}

	expect.Equal(t, "on a NAS", isBackedUp(true), true)
	expect.Equal(t, "on its host", isBackedUp(false), false)
	delete(w.Archives[0].Disks, "scsi0")
	expect.Equal(t, "without its system disk", isBackedUp(true), false)
}
