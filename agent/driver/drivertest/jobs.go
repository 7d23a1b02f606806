package drivertest

import (
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/backupjob"
)

var jobContracts = []contract{
	{"a job gets only VMIDs that have a VM, and is removed without any", setJob},
	{"a lost VM stays in its job, and a purged VM does not", jobKeepsLostVM},
	{"a job prunes by its retention, and spares protected archives", jobPrunes},
}

// newJob returns a job that keeps one archive of each VM.
func newJob(c *caller, vmids ...int32) *homelabv1.BackupJob {
	return &homelabv1.BackupJob{
		Id: backupjob.ID("home", nil), Vmids: vmids, Storage: c.w.BackupStorage, Schedule: "02:00", Retention: "keep-last=1",
		NotesTemplate: backupjob.JobTag(nil).AddTo(""), Comment: "homelab: 100% of home",
	}
}

func (c *caller) setJob(job *homelabv1.BackupJob) error {
	return c.w.Driver.SetBackupJob(c.context(), &driverv1.SetBackupJobRequest{Job: job}, c.report)
}

// wantJob checks that the host has the job of newJob with these VMIDs. Without VMIDs, it must not have that job.
func wantJob(c *caller, vmids ...int32) {
	c.t.Helper()
	want := newJob(c, vmids...)
	if got := backupjob.Find(c.w.Jobs(), want.GetId()); !backupjob.Matches(got, want) {
		c.t.Errorf("job = %v, want %v", got, want)
	}
}

func setJob(c *caller) {
	c.must(c.create(vmid))
	c.check(c.setJob(newJob(c, vmid, otherVMID)))
	wantJob(c, vmid)

	c.clearEvents()
	c.check(c.setJob(newJob(c, vmid, otherVMID)))
	wantNoChange(c)

	c.must(c.create(otherVMID))
	c.check(c.setJob(newJob(c, vmid, otherVMID)))
	wantJob(c, vmid, otherVMID)

	c.check(c.setJob(newJob(c)))
	wantJob(c)

	theirs := newJob(c, vmid)
	theirs.Id = "nightly"
	wantKind(c, c.setJob(theirs), errdefs.ErrInvalid, "nightly")
}

func jobKeepsLostVM(c *caller) {
	c.must(c.create(vmid))
	c.must(c.create(otherVMID))
	job := newJob(c, vmid, otherVMID)
	c.check(c.setJob(job))

	c.must(c.destroyVM(Identity(otherVMID)))
	c.check(c.setJob(job))
	wantJob(c, vmid, otherVMID)

	job.LeavingVmids = []int32{otherVMID}
	c.check(c.setJob(job))
	wantJob(c, vmid)

	c.must(c.destroy(&driverv1.DestroyRequest{Identity: Identity(vmid), Purge: true}))
	wantJob(c)
}

func jobPrunes(c *caller) {
	c.must(c.create(vmid))
	c.check(c.setJob(newJob(c, vmid)))
	c.w.RunJobs()
	first := wantArchives(c, 1)[0]
	wantEqual(c, "protected", first.GetProtected(), false)
	wantEqual(c, "notes", first.GetNotes(), "g-201 "+string(backupjob.JobTag(nil)))

	c.check(c.changeArchive(first, true))
	c.w.RunJobs()
	second := wantArchives(c, 2)[0]

	c.w.RunJobs()
	archives := wantArchives(c, 2)
	wantEqual(c, "the second archive is pruned", archives[0].GetVolid() != second.GetVolid(), true)
	wantEqual(c, "oldest archive", archives[1].GetVolid(), first.GetVolid())
}
