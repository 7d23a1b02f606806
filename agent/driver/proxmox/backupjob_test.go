package proxmox_test

import (
	"fmt"
	"strings"
	"testing"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/test/expect"
)

func TestSetBackupJobChangesOnlyItsOwnSettings(t *testing.T) {
	const theirs = "vzdump: mine\n\tschedule 21:00\n\tall 1\n\tenabled 1\n"
	h := newHost(t)
	d := h.driver()
	h.qm("create", "200")
	h.write("etc/pve/jobs.cfg", theirs)
	job := &homelabv1.BackupJob{Id: backupjob.ID("home", nil), Vmids: []int32{200, 201}, Storage: "local", Schedule: "02:00", Retention: backupjob.DefaultRetention}
	set := func() error {
		return d.SetBackupJob(t.Context(), &driverv1.SetBackupJobRequest{Job: job}, func(*homelabv1.Event) {})
	}

	expect.NoError(t, "creation", set())
	expect.Contains(t, h.read("etc/pve/jobs.cfg"), "\tvmid 200\n", "compress zstd", backupjob.DefaultRetention)
	calls := len(h.calls())
	expect.NoError(t, "repetition", set())
	expect.Equal(t, "calls of the repetition", len(h.calls()), calls)

	h.runProgram("../bin/pvesh", "set", "/cluster/backup/"+job.GetId(), "--enabled", "0", "--bwlimit", "1000", "--all", "1")
	job.Retention = backupjob.KeepAll
	job.Comment = backupjob.Comment{Retention: backupjob.DefaultRetention}.String()
	job.Fleecing = backupjob.Fleecing("local")
	job.MountPoint = "/var/lib/vz"
	expect.NoError(t, "change", set())
	expect.Contains(t, h.read("etc/pve/jobs.cfg"), "\tvmid 200\n", "bwlimit 1000", "prune-backups keep-all=1", "fleecing")
	expect.Absent(t, h.read("etc/pve/jobs.cfg"), "enabled 0")
	expect.Contains(t, h.read("etc/pve/storage.cfg"), "is_mountpoint /var/lib/vz")

	former := job.GetId()
	h.runProgram("pvesm", "set", "local", "--delete", "is_mountpoint")
	h.qm("destroy", "200")
	job = &homelabv1.BackupJob{Id: backupjob.ID("renamed", nil), FormerId: former, Vmids: []int32{200}, Storage: "local", Schedule: "02:00",
		Retention: backupjob.KeepAll}
	expect.NoError(t, "rename", set())
	expect.Equal(t, "jobs with the limit and the lost VM",
		strings.Count(h.read("etc/pve/jobs.cfg"), "bwlimit 1000")+strings.Count(h.read("etc/pve/jobs.cfg"), "\tvmid 200\n"), 4)
	h.runProgram("../bin/pvesh", "delete", "/cluster/backup/"+former)

	job.Vmids = nil
	expect.NoError(t, "removal", set())
	job.Id = "mine"
	expect.Error(t, set(), errdefs.ErrInvalid)
	expect.Equal(t, "jobs", strings.TrimSpace(h.read("etc/pve/jobs.cfg")), strings.TrimSpace(theirs))
}

func TestBackupHasFailedUntilOneSucceedsOnThatStorage(t *testing.T) {
	h := newHost(t)
	d := h.driver()
	h.qm("create", "200")
	index := ""
	after := func(status, log string) (failures []string) {
		upid := fmt.Sprintf("UPID:pve1:0000007E:000570FF:%X:vzdump::root@pam:", 0x6B3BADB0+len(index))
		index += upid + " 6B3BADB1 " + status + "\n"
		h.write("var/log/pve/tasks/index", index)
		h.write("var/log/pve/tasks/"+upid[35:36]+"/"+upid, log)
		for _, f := range h.mustObserve(d).GetVms()[0].GetFailedBackups() {
			failures = append(failures, f.GetStorage()+": "+f.GetError())
		}
		return failures
	}
	const begin = "INFO: starting new backup job: vzdump 200 201 --storage "
	const success = "\nINFO: Finished Backup of VM 200 (00:00:01)\n"
	const offline = "could not activate storage 'nas': storage 'nas' is not online"

	expect.DeepEqual(t, "after a failure", after("job errors", begin+"nas\nERROR: Backup of VM 200 failed - no space\n"), []string{"nas: no space"})
	expect.DeepEqual(t, "after a success elsewhere", after("OK", begin+"usb"+success), []string{"nas: no space"})
	expect.DeepEqual(t, "after a failure of the job", after(offline, "TASK ERROR: "+offline), []string{"nas: " + offline})
	expect.None(t, "after a failure of another VM", after("job errors", begin+"nas"+success+"ERROR: Backup of VM 201 failed - locked\n"))
	expect.Equal(t, "storages with an ended backup", len(h.mustObserve(d).GetVms()[0].GetBackupsEnded()), 2)

	const quota = "zstd: error 70 : Write error : cannot write block : Disk quota exceeded"
	const lock = "can't acquire lock '/var/run/vzdump.lock' - got timeout"
	pipe := begin + "nas\n" + quota + "\nERROR: Backup of VM 200 failed - vma_queue_write: write error - Broken pipe\n"
	expect.DeepEqual(t, "after a write error", after("job errors", pipe), []string{"nas: " + quota})
	expect.Equal(t, "after a task without a first line", after("unexpected status", "ERROR: "+lock+"\n")[0], ": "+lock)
}
