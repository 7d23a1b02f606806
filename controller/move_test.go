package controller

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestMoveIsCheckedBeforeItsStop(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, moveCommand)
	withGuestsToMove(f)
	eachVM := func(change func(*homelabv1.VirtualMachine)) func(*homelabv1.Observation) {
		return func(o *homelabv1.Observation) {
			for _, vm := range o.GetVms() {
				change(vm)
			}
		}
	}

	for _, c := range []struct {
		host   string
		change func(*homelabv1.Observation)
		code   int
		want   string
	}{
		{"pve2", func(o *homelabv1.Observation) { o.Storages = o.Storages[:1] }, 3, "pve2 has no storage nas for backups"},
		{"pve2", func(o *homelabv1.Observation) { o.Storages[1].Source = "nas/other" }, 3, "not known to see the same archives"},
		{"pve1", eachVM(func(vm *homelabv1.VirtualMachine) { vm.Drives[0].SizeBytes = 1 << 40 }), 3, "storage local of pve2: 1 TiB needed"},
		{"pve1", func(o *homelabv1.Observation) { o.Storages[1].FreeBytes = 1 << 20 }, 3, "would no longer fit on nas"},
		{"pve2", func(o *homelabv1.Observation) { o.Bridges[0].Name = "vmbr7" }, 3, "vmbr0"},
		{"pve1", func(o *homelabv1.Observation) {
			o.BackupJobs = append(o.BackupJobs, &homelabv1.BackupJob{Id: "mine", All: true, Storage: "nas"})
		}, 3, "the job mine on pve1 would go on saving the old VM"},
		{"pve1", eachVM(func(vm *homelabv1.VirtualMachine) {
			vm.Drives = append(vm.Drives, &homelabv1.Drive{Slot: "sata0", Volid: "/dev/sdb"})
		}), 3, "is a device or file of pve1"},
		{"pve1", eachVM(func(vm *homelabv1.VirtualMachine) {
			vm.Hardware = &homelabv1.Hardware{DataDisks: []*homelabv1.Disk{{Slot: "scsi5", Backup: homelabv1.Backup_BACKUP_EXCLUDE}}}
		}), 3, "to give that disk up: hlctl apply"},
		{"pve1", eachVM(func(vm *homelabv1.VirtualMachine) { vm.Snapshots = []string{"before"} }), 2, "left behind on pve1: the VM snapshot before"},
	} {
		f.withLock(func() {
			f.move.change = func(o *homelabv1.Observation) {
				if o.GetHost() == c.host {
					c.change(o)
				}
			}
		})

		code, out := f.hlctl(t.Context(), "plan", "-f", "homelab.yaml")
		out = strings.Join(strings.Fields(out), " ")
		expect.Contains(t, out, c.want)
		expect.Equal(t, "exit code of "+out, code, c.code)
		expect.Equal(t, "moves in "+out, strings.Contains(out, "After that, apply moves"), c.code == 2)
	}
}

func TestFailedBackupOfAMoveIsNotReplacedByAnEarlierOne(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, moveCommand)
	withGuestsToMove(f)
	f.mustRun("backup create")
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if s.GetAction() == homelabv1.Action_ACTION_BACK_UP {
			return nil // Proxmox reports a success, but the storage has no new archive
		}
		return do()
	}))

	code, out := f.hlctl(t.Context(), confirmed(moveCommand.line)...)
	expect.Equal(t, "exit code of "+out, code, 1)
	expect.Contains(t, out, "has not had its effect")
	expect.Absent(t, out, "VM restored")
	f.eachVM(func(vm *fakeVM) {
		expect.Equal(t, vm.name+" runs", vm.power == homelabv1.Power_POWER_RUNNING, !vm.template)
	})
}

func TestSecondApplyLeavesARunningMoveAlone(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, moveCommand)
	withGuestsToMove(f)
	var second string
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if s.GetId() == "back_up/worker-2" {
			_, second = f.hlctlBesideRuns(t.Context(), confirmed(moveCommand.line)...)
		}
		return do()
	}))

	f.mustRun(moveCommand.line + " --yes")
	expect.Contains(t, second, "is in progress", "the move of worker-2 must end first")
	expect.Equal(t, "faults", strings.Join(f.findMoveFaults(), "; "), "")
}

func TestMovedServerKeepsItsEtcdMember(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, moveCommand)
	withGuestsToMove(f)
	moved := bytes.Replace(must(os.ReadFile(f.Path("homelab.yaml"))), []byte("count: 1"), []byte("count: 3"), 1)
	f.Write("homelab.yaml", bytes.Replace(moved, []byte("[pve2]"), []byte("[pve1, pve2]"), 1))
	f.mustRun(moveCommand.line + " --yes")

	f.Write("homelab.yaml", moved)
	code, out := f.hlctl(t.Context(), confirmed(moveCommand.line)...)
	expect.Equal(t, "exit code of "+out, code, 0)
	expect.Contains(t, out, "then server-1")
	expect.Absent(t, out, "left the cluster")
}

func TestFailedRestoreOfAMoveLeavesNoRecordOfACopy(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, moveCommand)
	withGuestsToMove(f)
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if s.GetAction() == homelabv1.Action_ACTION_RESTORE_VM {
			return errors.New("exit status 255")
		}
		return do()
	}))

	_, out := f.hlctl(t.Context(), confirmed(moveCommand.line)...)
	expect.Contains(t, out, "worker-2 is back in service")
	expect.Equal(t, "copy", must(f.c.Store.Guests.All(t.Context()))["worker-2"].Move.Copy, records.MoveCopy{})
}
