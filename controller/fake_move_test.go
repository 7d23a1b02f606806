package controller

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/test/expect"
)

// sweptMove takes the only server and a worker from pve1 to pve2.
var sweptMove = sweptCommand{hosts: 2, quickStart: true, line: "apply -f homelab.yaml --verbose", prepare: withGuestsToMove}

// sweptMoves is what standalone hosts with a common NAS have. The fleet's mutex guards it.
type sweptMoves struct {
	jobs    map[string]*homelabv1.BackupJob // by host
	saved   map[string]fakeVM               // by archive
	starts  map[*fakeVM]int
	onboot  map[*fakeVM]bool
	written map[string]string // by uuid: what the guest has last written to its data disk
	faults  []string
	change  func(*homelabv1.Observation) // may be nil
}

func withGuestsToMove(f *sweptFleet) {
	move := &sweptMoves{
		jobs: map[string]*homelabv1.BackupJob{}, saved: map[string]fakeVM{}, starts: map[*fakeVM]int{}, onboot: map[*fakeVM]bool{}, written: map[string]string{},
	}
	f.eachVM(func(vm *fakeVM) {
		f.standaloneHosts = true
		f.move = move
		move.onboot[vm] = true
		move.written[vm.id.GetUuid()] = vm.disks["scsi1"]
	})

	text := append(sweptCommand{hosts: 2, quickStart: true}.spec(), "\nbackups: {storage: nas, test: off}\n"...)
	f.Write("homelab.yaml", text)
	f.mustRun("apply -f homelab.yaml --yes")
	f.Write("homelab.yaml", append(text, "defaults: {hosts: [pve2]}\n"...))
}

func (a sweptAgent) addMoveFacts(o *homelabv1.Observation) {
	move := a.swept.move
	if move == nil {
		return
	}

	o.Storages = append(o.Storages, &homelabv1.Storage{
		Name: "nas", Type: "nfs", Content: []string{"backup"}, Shared: true, Source: "nas/backup",
		Active: yesFact(), SpaceKnown: yesFact(), TotalBytes: 1 << 40, FreeBytes: 1 << 40,
	})
	if job := move.jobs[a.Name]; job != nil {
		o.BackupJobs = []*homelabv1.BackupJob{proto.CloneOf(job)}
	}
	for _, seen := range o.GetVms() {
		vm := a.vms[seen.GetVmid()]
		seen.Onboot = move.onboot[vm]
		if seen.GetPower() != homelabv1.Power_POWER_STOPPED {
			continue
		}
		seen.LastStart = fmt.Sprint(move.starts[vm])
		if seen.GetLastRestore() != nil && move.starts[vm] == 0 {
			seen.LastStop = &homelabv1.Task{Type: parse.RestoreTask}
		}
	}
	if move.change != nil {
		move.change(o)
	}
}

func (a sweptAgent) saveForMove(req *agentv1.BackUpGuestRequest) {
	f := a.swept
	if f.move == nil {
		return
	}

	vm := a.vms[req.GetIdentity().GetVmid()]
	archive := &homelabv1.Archive{
		Volid: fmt.Sprintf("nas:backup/%d.vma", f.files.manual), Vmid: vm.id.GetVmid(), Uuid: vm.id.GetUuid(), Mark: vm.id.GetMark(), Name: vm.name,
		At: timestamppb.New(f.clock.now()), Notes: strings.Replace(req.GetNotesTemplate(), "{{guestname}}", vm.name, 1),
		Disks: map[string]string{"scsi0": "local", "scsi1": "local"},
	}
	f.files.archives = slices.Insert(f.files.archives, 0, archive)

	saved := *vm
	saved.disks = maps.Clone(vm.disks)
	f.move.saved[archive.GetVolid()] = saved
}

// executeMoveStep reports whether it has done the step. The fake cluster knows a VM by its k3s, so only the guest's VM has that field.
func (a sweptAgent) executeMoveStep(req *agentv1.RunRequest, vm *fakeVM) (done bool) {
	f := a.swept
	s := req.GetStep()
	if f.move == nil {
		return false
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_SCHEDULE:
		f.move.jobs[a.Name] = s.GetBackupJob()
	case homelabv1.Action_ACTION_UNSCHEDULE:
		delete(f.move.jobs, a.Name)
	case homelabv1.Action_ACTION_RESTORE_VM:
		restored := f.move.saved[s.GetVmRestore().GetArchive()]
		restored.id = req.GetWant().GetIdentity()
		restored.k3s = ""
		restored.disks = maps.Clone(restored.disks)
		restored.restored = timestamppb.New(f.clock.now())
		a.vms[s.GetVmid()] = &restored
		if !s.GetVmRestore().GetStaysOff() {
			f.move.faults = append(f.move.faults, "the copy of "+restored.name+" would start with its host")
		}
	case homelabv1.Action_ACTION_RETIRE:
		a.retire(req, vm)
	case homelabv1.Action_ACTION_ADOPT:
		if !action.IsOfMove(s) { // another host only adds its key
			return true
		}
		f.move.onboot[vm] = s.GetOnboot()
		return false
	case homelabv1.Action_ACTION_START:
		f.writeAfterStart(vm)
		return false
	default:
		return false
	}
	return true
}

func (a sweptAgent) retire(req *agentv1.RunRequest, vm *fakeVM) {
	f := a.swept
	if slices.Contains(f.move.jobs[a.Name].GetVmids(), vm.id.GetVmid()) {
		f.move.faults = append(f.move.faults, vm.name+" was retired while it was in the job")
	}

	vm.id = req.GetRenamed()
	vm.name = mark.RetiredVMName(req.GetStep().GetGuest())
	f.move.onboot[vm] = false
	if target := f.agents[req.GetStep().GetTarget()]; target != nil && vm.k3s != "" {
		for _, other := range target.vms {
			if other.id.GetGuest() == req.GetStep().GetGuest() {
				other.k3s = vm.k3s
			}
		}
		vm.k3s = ""
	}
}

// writeAfterStart lets a guest write, and records a fault if its VM has lost an earlier write, or if its twin may run.
func (f *sweptFleet) writeAfterStart(vm *fakeVM) {
	move := f.move
	uuid := vm.id.GetUuid()
	if vm.disks["scsi1"] != move.written[uuid] {
		move.faults = append(move.faults, fmt.Sprintf("%s started with %q, want %q", vm.name, vm.disks["scsi1"], move.written[uuid]))
	}
	for _, a := range f.agents {
		for _, twin := range a.vms {
			if twin != vm && twin.id.GetUuid() == uuid && (move.onboot[twin] || twin.power != homelabv1.Power_POWER_STOPPED) {
				move.faults = append(move.faults, vm.name+" started while its twin may run")
			}
		}
	}

	if vm.power == homelabv1.Power_POWER_STOPPED {
		move.starts[vm]++
		vm.disks["scsi1"] += "+"
		move.written[uuid] = vm.disks["scsi1"]
	}
}

// finishMove checks that the same command finishes a move, and that nothing was lost on the way.
func (r *sweptRun) finishMove() {
	if r.move == nil {
		return
	}
	if r.typeCommand(strings.Fields(r.command.line)) != 0 {
		r.errorf("the same command has not finished the move")
	}
	for _, fault := range r.findMoveFaults() {
		r.errorf("%s", fault)
	}
}

func (f *sweptFleet) findMoveFaults() (faults []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	faults = slices.Clone(f.move.faults)
	running := 0
	for host, a := range f.agents {
		for _, vm := range a.vms {
			retired := mark.IsRetired(vm.id.GetMark())
			runs := vm.power == homelabv1.Power_POWER_RUNNING
			inJob := slices.Contains(f.move.jobs[host].GetVmids(), vm.id.GetVmid())
			switch {
			case vm.template:
			case runs == retired, inJob == retired, f.move.onboot[vm] == retired, runs && host != "pve2":
				faults = append(faults, fmt.Sprintf("%s on %s: runs %t, in the job %t, onboot %t", vm.name, host, runs, inJob, f.move.onboot[vm]))
			case runs:
				running++
			}
		}
	}
	if running != len(sweptMove.guests()) {
		faults = append(faults, fmt.Sprint(running, " guests run"))
	}
	return faults
}

func TestMoveSurvivesTheEndOfTheControllerAfterEachPhase(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"stop/pve1/", "back_up/", "restore_vm/pve2/", "retire/pve1/", "adopt/pve2/", "start/pve2/"} {
		t.Run(strings.ReplaceAll(step, "/", ":"), func(t *testing.T) {
			t.Parallel()
			f := newSweptFleetFor(t, sweptMove)
			withGuestsToMove(f)
			var killed atomic.Bool
			f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
				err := do()
				if s.GetId() == step+"server-1" && !killed.Swap(true) {
					f.c.reconciler.Shutdown()
				}
				return err
			}))
			_, out := f.hlctl(t.Context(), confirmed(sweptMove.line)...)
			expect.Equal(t, "reached the step\n"+out, killed.Load(), true)

			f.c.kill()
			f.awaitSteps()
			f.c = f.startController()
			f.c.reconcileOnce(t)
			expect.Equal(t, "faults after\n"+f.c.describeLastRun(t), strings.Join(f.findMoveFaults(), "; "), "")
		})
	}
}

// A person starts and stops the old VM in Proxmox while its copy is restored.
func TestMoveNeverTakesACopyThatLacksAWrite(t *testing.T) {
	t.Parallel()
	f := newSweptFleetFor(t, sweptMove)
	withGuestsToMove(f)
	var started atomic.Bool
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if s.GetId() == "restore_vm/pve2/server-1" && !started.Swap(true) {
			f.withLock(func() { f.writeAfterStart(f.agents["pve1"].vms[s.GetVmid()]) })
			f.clock.advance(time.Minute)
		}
		return do()
	}))

	f.mustRun(sweptMove.line + " --yes")
	expect.Equal(t, "the old VM has run", started.Load(), true)
	expect.Equal(t, "faults", strings.Join(f.findMoveFaults(), "; "), "")
}
