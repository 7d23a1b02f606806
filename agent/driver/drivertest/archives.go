package drivertest

import (
	"maps"
	"runtime"
	"slices"
	"strings"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
)

var archiveContracts = []contract{
	{"each backup is listed as a protected archive of its VM, newest first", backUpAndList},
	{"an archive lacks the disks that are excluded from backups", backUpWithoutDisk},
	{"an archive is deleted only after its protection has ended", deleteArchive},
	{"a restored VM has its identity and its disks, and is stopped", restoreLostVM},
	{"a restored VM has a vmgenid, even if its archive has none", restoreWithoutGenerationID},
	{"an archive is restored under another VMID", restoreUnderOtherVMID},
	{"a restore keeps no VM of another identity, and replaces no VM", restoreRefused},
	{"a discarded restore leaves nothing, and spares a complete VM", discardRestore},
	{"a stopped VM stays stopped during its backup", backUpStoppedVM},
	{"a stopped VM can be started during its backup, and keeps running", startDuringBackup},
}

// manualTag is in the notes of the archives that the tests write.
var manualTag = backupjob.ManualTag(nil)

func (c *caller) backUp(id *homelabv1.Identity) (*homelabv1.VirtualMachine, error) {
	req := &driverv1.BackUpRequest{Identity: id, Storage: c.w.BackupStorage, NotesTemplate: backupjob.JoinNotes(manualTag.AddTo(""), backupjob.Protected)}
	return c.w.Driver.BackUp(c.context(), req, discardEvent)
}

// discardEvent is the report of a call that may run beside the test's goroutine.
func discardEvent(*homelabv1.Event) {}

func (c *caller) listArchives(req *driverv1.ListArchivesRequest) *driverv1.ListArchivesResponse {
	c.t.Helper()
	req.Storage = c.w.BackupStorage
	listed, err := c.w.Driver.ListArchives(c.context(), req)
	if err != nil || listed.GetFailure() != "" {
		c.t.Fatalf("ListArchives = %v, %v", listed, err)
	}
	return listed
}

// wantArchives returns the archives of the test VM, and fails the test unless it has that many.
func wantArchives(c *caller, want int) []*homelabv1.Archive {
	c.t.Helper()
	archives := c.listArchives(&driverv1.ListArchivesRequest{Vmids: []int32{vmid}}).GetArchives()
	if len(archives) != want {
		c.t.Fatalf("archives = %v, want %d", archives, want)
	}
	return archives
}

// createAndBackUp creates a VM and returns its archive.
func createAndBackUp(c *caller, req *driverv1.CreateRequest) *homelabv1.Archive {
	c.t.Helper()
	c.must(c.createFrom(req))
	c.must(c.backUp(req.GetIdentity()))
	return wantArchives(c, 1)[0]
}

// restore restores an archive as a VM that does not start with its host.
func (c *caller) restore(a *homelabv1.Archive, id *homelabv1.Identity) (*homelabv1.VirtualMachine, error) {
	restore := &homelabv1.VmRestore{Archive: a.GetVolid(), Mark: a.GetMark(), Storages: []string{c.w.Storage}, StaysOff: true}
	return c.w.Driver.RestoreArchive(c.context(), &driverv1.RestoreArchiveRequest{Identity: id, Restore: restore}, discardEvent)
}

// inBackground starts a call, and returns a function that waits for its error.
func inBackground(call func() (*homelabv1.VirtualMachine, error)) (wait func() error) {
	ended := make(chan error, 1)
	go func() { ended <- errorOf(call()) }()
	return func() error { return <-ended }
}

func backUpAndList(c *caller) {
	c.must(c.create(vmid))
	other := Identity(vmid)
	other.Uuid = Identity(otherVMID).GetUuid()
	wantRefused(c, errorOf(c.backUp(other)), "201")
	wantArchives(c, 0)

	c.must(c.backUp(Identity(vmid)))
	c.must(c.backUp(Identity(vmid)))
	archives := wantArchives(c, 2)
	newest := archives[0]
	wantEqual(c, "the first archive is the newer", newest.GetAt().AsTime().After(archives[1].GetAt().AsTime()), true)
	wantEqual(c, "VMID", newest.GetVmid(), vmid)
	wantEqual(c, "uuid", newest.GetUuid(), Identity(vmid).GetUuid())
	wantEqual(c, "mark", newest.GetMark(), Identity(vmid).GetMark())
	wantEqual(c, "notes", newest.GetNotes(), "g-201 "+string(manualTag))
	wantEqual(c, "protected", newest.GetProtected(), true)
	wantList(c, "disks", slices.Sorted(maps.Keys(newest.GetDisks())), "scsi0", "scsi1")
	wantList(c, "access to the host", newest.GetHostAccess())

	ofOther := c.listArchives(&driverv1.ListArchivesRequest{Vmids: []int32{otherVMID}})
	wantList(c, "archives of another VMID", ofOther.GetArchives())
	wantList(c, "archived VMIDs", ofOther.GetArchivedVmids(), vmid)
	wantEqual(c, "newest archives of all VMIDs", len(c.listArchives(&driverv1.ListArchivesRequest{NewestOfAll: true}).GetArchives()), 2)

	_, observed := c.observeOne()
	wantEqual(c, "a backup has ended", observed.GetBackupsEnded()[c.w.BackupStorage] != nil, true)
	wantList(c, "failed backups", observed.GetFailedBackups())
}

func backUpWithoutDisk(c *caller) {
	req := Request(c.w, vmid)
	req.Hardware.DataDisks[0].Backup = homelabv1.Backup_BACKUP_EXCLUDE
	a := createAndBackUp(c, req)
	wantList(c, "disks", slices.Sorted(maps.Keys(a.GetDisks())), "scsi0")

	c.must(c.destroyVM(Identity(vmid)))
	c.must(c.restore(a, Identity(vmid)))
	_, restored := c.observeOne()
	wantEqual(c, "mark", restored.GetMark(), Identity(vmid).GetMark())
	wantEqual(c, "size of scsi1", diskSize(restored, "scsi1"), 0)
}

func (c *caller) changeArchive(a *homelabv1.Archive, protected bool, words ...string) error {
	listed := &homelabv1.JudgedArchive{Volid: a.GetVolid(), Words: a.GetWords(), Protected: a.GetProtected()}
	change := &homelabv1.ArchiveChange{Archive: listed, Words: words, Protected: protected}
	return c.w.Driver.ChangeArchive(c.context(), &driverv1.ChangeArchiveRequest{Change: change})
}

func deleteArchive(c *caller) {
	volid := createAndBackUp(c, Request(c.w, vmid)).GetVolid()
	remove := func() error {
		return c.w.Driver.DeleteArchive(c.context(), &driverv1.DeleteArchiveRequest{Archive: volid}, c.report)
	}
	wantRefused(c, remove(), "protected")
	wantArchives(c, 1)

	first := wantArchives(c, 1)[0]
	for _, protected := range []bool{false, true, false, false} {
		c.check(c.changeArchive(wantArchives(c, 1)[0], protected, backupjob.Passed))
		changed := wantArchives(c, 1)[0]
		wantEqual(c, "protected", changed.GetProtected(), protected)
		wantEqual(c, "words", strings.Join(changed.GetWords(), " "), backupjob.Passed)
		wantEqual(c, "notes", changed.GetNotes(), first.GetNotes())
	}
	wantRefused(c, c.changeArchive(first, true), "has changed")
	c.check(remove())
	wantArchives(c, 0)

	volid = volumeIDsAt(c, vmid)[0]
	wantKind(c, remove(), errdefs.ErrInvalid, "not a backup")
}

func restoreLostVM(c *caller) {
	req := Request(c.w, vmid)
	req.Hardware.Onboot = true
	a := createAndBackUp(c, req)
	c.must(c.destroyVM(Identity(vmid)))

	c.must(c.restore(a, Identity(vmid)))
	_, vm := c.observeOne()
	wantIdentity(c, vm, Identity(vmid), "g-201")
	wantPower(c, "after the restore", vm, homelabv1.Power_POWER_STOPPED)
	wantEqual(c, "size of scsi1", diskSize(vm, "scsi1"), 2*gib)
	wantEqual(c, "onboot", vm.GetOnboot(), false)
	wantEqual(c, "last stop", vm.GetLastStop().GetType(), parse.RestoreTask)

	c.must(c.start(Identity(vmid)))
	vm = c.must(c.stop(Identity(vmid)))
	wantEqual(c, "last stop after a start and a stop", vm.GetLastStop().GetType(), "qmstop")
	wantEqual(c, "has a last restore", vm.GetLastRestore() != nil, true)
}

func restoreWithoutGenerationID(c *caller) {
	c.must(c.create(vmid))
	if c.w.RemoveGenerationID != nil {
		c.w.RemoveGenerationID(vmid)
	}
	c.must(c.backUp(Identity(vmid)))
	a := wantArchives(c, 1)[0]
	wantEqual(c, "the archive has a vmgenid", a.GetVmgenid() != "", c.w.RemoveGenerationID == nil)
	c.must(c.destroyVM(Identity(vmid)))

	c.must(c.restore(a, Identity(vmid)))
	_, vm := c.observeOne()
	wantEqual(c, "has a vmgenid", vm.GetVmgenid() != "", runtime.GOARCH == "amd64" || a.GetVmgenid() != "")
}

func restoreUnderOtherVMID(c *caller) {
	a := createAndBackUp(c, Request(c.w, vmid))
	c.watch(vmid)
	id := Identity(vmid)
	id.Vmid = otherVMID

	c.must(c.restore(a, id))
	wantNoChange(c)
	vm := c.inspection(otherVMID).GetVm()
	wantIdentity(c, vm, id, "g-201")
	wantEqual(c, "number of disks", len(vm.GetDisks()), 2)
	for _, volid := range volumeIDsAt(c, otherVMID) {
		wantEqual(c, "owner of "+volid, parse.Owner(volid), otherVMID)
	}
}

func restoreRefused(c *caller) {
	a := createAndBackUp(c, Request(c.w, vmid))
	c.watch(vmid)
	wantKind(c, errorOf(c.restore(a, Identity(vmid))), errdefs.ErrExists, "201")
	wantNoChange(c)

	wantRefused(c, errorOf(c.restore(a, Identity(otherVMID))), "202")
	wantPower(c, "after the refusal", c.inspection(otherVMID).GetVm(), homelabv1.Power_POWER_ABSENT)
	wantList(c, "volumes after the refusal", volumeIDsAt(c, otherVMID))
}

func discardRestore(c *caller) {
	a := createAndBackUp(c, Request(c.w, vmid))
	discard := func(id *homelabv1.Identity) {
		c.t.Helper()
		c.must(c.w.Driver.DiscardRestore(c.context(), &driverv1.DiscardRestoreRequest{Identity: id, Storage: c.w.Storage}, c.report))
	}

	other := Identity(vmid)
	other.Uuid = Identity(otherVMID).GetUuid()
	c.watch(vmid)
	discard(other)
	wantNoChange(c)

	c.must(c.destroyVM(Identity(vmid)))
	awaitStall, release := c.w.StallRestore(vmid)
	defer release()
	awaitRestore := inBackground(func() (*homelabv1.VirtualMachine, error) { return c.restore(a, Identity(vmid)) })
	awaitStall()
	stub := c.inspection(vmid).GetVm()
	wantEqual(c, "uuid of the stub", stub.GetUuid(), "")
	wantEqual(c, "the stub has a task", len(stub.GetTasks()) > 0, true)

	discard(other)
	wantEqual(c, "the restore has failed", awaitRestore() != nil, true)
	discard(other)
	wantPower(c, "after the discard", c.inspection(vmid).GetVm(), homelabv1.Power_POWER_ABSENT)
	wantList(c, "volumes after the discard", volumeIDsAt(c, vmid))
}

// stallBackup begins a backup of the test VM, which keeps the VM locked until finish is called.
func stallBackup(c *caller) (finish func()) {
	awaitStall, release := c.w.StallBackup(vmid)
	awaitBackup := inBackground(func() (*homelabv1.VirtualMachine, error) { return c.backUp(Identity(vmid)) })
	awaitStall()

	return func() {
		c.t.Helper()
		release()
		c.check(awaitBackup())
		wantArchives(c, 1)
	}
}

func backUpStoppedVM(c *caller) {
	c.must(c.create(vmid))
	c.must(c.start(Identity(vmid)))
	before := c.must(c.stop(Identity(vmid)))
	wantNotRun := func(when, lock, status string) {
		c.t.Helper()
		_, vm := c.observeOne()
		wantPower(c, when, vm, homelabv1.Power_POWER_STOPPED)
		wantEqual(c, "lock "+when, vm.GetLock(), lock)
		wantEqual(c, "status of QEMU "+when, vm.GetQemuStatus(), status)
		wantEqual(c, "process "+when, vm.GetProcess().GetTruth(), homelabv1.Truth_TRUTH_NO)
		wantEqual(c, "start of the process "+when, vm.GetProcessStarted(), nil)
		wantEqual(c, "last start "+when, vm.GetLastStart(), before.GetLastStart())
		wantEqual(c, "last stop "+when, vm.GetLastStop().GetUpid(), before.GetLastStop().GetUpid())
	}

	finish := stallBackup(c)
	wantNotRun("during the backup", "backup", "prelaunch")
	finish()
	wantNotRun("after the backup", "", "")
}

func startDuringBackup(c *caller) {
	c.must(c.create(vmid))
	finish := stallBackup(c)

	for range 2 {
		vm := c.must(c.start(Identity(vmid)))
		wantPower(c, "after the start", vm, homelabv1.Power_POWER_RUNNING)
		wantEqual(c, "lock after the start", vm.GetLock(), "backup")
	}

	finish()
	vm := c.inspection(vmid).GetVm()
	wantPower(c, "after the backup", vm, homelabv1.Power_POWER_RUNNING)
	wantEqual(c, "lock after the backup", vm.GetLock(), "")
}
