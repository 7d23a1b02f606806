package controller

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// moveCommand takes the only server and a worker from pve1 to pve2.
var moveCommand = cliCommand{hosts: 2, quickStart: true, line: "apply -f homelab.yaml --verbose", prepare: withGuestsToMove}

// fakeMoves is what standalone hosts with a common NAS have. The fleet's mutex guards it.
type fakeMoves struct {
	jobs    map[string]*homelabv1.BackupJob // by host
	saved   map[string]fakeVM               // by archive
	starts  map[*fakeVM]int
	onboot  map[*fakeVM]bool
	written map[string]string // by uuid: what the guest has last written to its data disk
	faults  []string
	change  func(*homelabv1.Observation) // may be nil
}

func withGuestsToMove(f *cliFleet) {
	move := &fakeMoves{
		jobs: map[string]*homelabv1.BackupJob{}, saved: map[string]fakeVM{}, starts: map[*fakeVM]int{}, onboot: map[*fakeVM]bool{}, written: map[string]string{},
	}
	f.eachVM(func(vm *fakeVM) {
		f.standaloneHosts = true
		f.move = move
		move.onboot[vm] = true
		move.written[vm.id.GetUuid()] = vm.disks["scsi1"]
	})

	text := append(cliCommand{hosts: 2, quickStart: true}.spec(), "\nbackups: {storage: nas, test: off}\n"...)
	f.Write("homelab.yaml", text)
	f.mustRun("apply -f homelab.yaml --yes")
	f.Write("homelab.yaml", append(text, "defaults: {hosts: [pve2]}\n"...))
}

func (a cliAgent) addMoveFacts(o *homelabv1.Observation) {
	move := a.fleet.move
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

func (a cliAgent) saveForMove(req *agentv1.BackUpGuestRequest) {
	f := a.fleet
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
func (a cliAgent) executeMoveStep(req *agentv1.RunRequest, vm *fakeVM) (done bool) {
	f := a.fleet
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

func (a cliAgent) retire(req *agentv1.RunRequest, vm *fakeVM) {
	f := a.fleet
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
func (f *cliFleet) writeAfterStart(vm *fakeVM) {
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

func (f *cliFleet) findMoveFaults() (faults []string) {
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
	if running != len(moveCommand.guests()) {
		faults = append(faults, fmt.Sprint(running, " guests run"))
	}
	return faults
}
