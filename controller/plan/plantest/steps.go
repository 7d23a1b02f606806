package plantest

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/xslices"
)

const minute = time.Minute

// Outcome is how a simulated step ends.
type Outcome int

// The outcomes.
const (
	Succeeds   Outcome = iota // the step succeeds
	Fails                     // the step fails and changes nothing
	Killed                    // the agent dies during the step
	ResultLost                // the step succeeds, but its result is lost
	outcomes
)

// Outcomes is the number of outcomes, for picking one at random.
const Outcomes = int(outcomes)

var errStep = errors.New("step did not end well")

// Apply runs a plan as a controller would, and skips steps that depend on a failed step. how chooses each
// step's outcome. Apply reports whether all steps succeeded.
func (w *World) Apply(p *homelabv1.Plan, how func(*homelabv1.Step) Outcome) bool {
	w.BeginRun(p)
	failed := map[string]bool{}
	reboots := map[string]bool{}
	well := true
	for _, s := range p.GetSteps() {
		if slices.ContainsFunc(s.GetAfter(), func(id string) bool { return failed[id] }) && !action.Of(s.GetAction()).ToleratesFailures {
			failed[s.GetId()] = true
			continue
		}
		if s.GetIfRebootNeeded() && !reboots[s.GetGuest()] {
			continue
		}

		if err := w.RunStep(s, how(s)); err != nil {
			failed[s.GetId()] = true
			well = false
		} else if s.GetAction() == homelabv1.Action_ACTION_INSTALL {
			reboots[s.GetGuest()] = w.Hosts[s.GetHost()].VMs[s.GetVmid()].NeedsReboot
		}
	}

	w.endDrains(p, well && !IsBlocked(p))
	return well && len(failed) == 0
}

var writesToRoot = []homelabv1.Action{
	homelabv1.Action_ACTION_FETCH, homelabv1.Action_ACTION_TEMPLATE, homelabv1.Action_ACTION_CREATE, homelabv1.Action_ACTION_SNAPSHOT,
	homelabv1.Action_ACTION_HOST_DOWNLOAD, homelabv1.Action_ACTION_HOST_INSTALL,
}

// RunStep runs one step of the present run, and returns the error that the controller would see.
func (w *World) RunStep(s *homelabv1.Step, how Outcome) error {
	h := w.Hosts[s.GetHost()]
	switch {
	case h == nil || h.Off || h.AgentGone || !w.Spec.Hosts[h.Name].Enabled:
		w.recordViolation("step %s on a host that does not answer", s.GetId())
		return errStep
	case h.PVEGone || h.NoQuorum || h.NoCorosync, h.Paused:
		w.recordViolation("step %s on a host on which nothing may be done", s.GetId())
		return errStep
	case h.RootPercent > 95 && slices.Contains(writesToRoot, s.GetAction()):
		w.recordViolation("step %s writes to a full root file system", s.GetId())
		return errStep
	}

	before := w.Records[s.GetGuest()]
	if err := w.recordStepStart(w.run, s); err != nil {
		w.recordViolation("the controller refuses step %s: %v", s.GetId(), err)
		return errStep
	}

	vm := h.VMs[s.GetVmid()]
	err := w.applyStep(h, s, before, how)
	if how != Fails && vm != nil {
		_ = w.storeWrites(records.RecordRepairAttempt(s, w.Now)...) // it cannot fail
	}
	if err != nil || how != Succeeds {
		return errStep
	}

	if s.GetAction() == homelabv1.Action_ACTION_START {
		w.started[s.GetGuest()] = true
	}
	w.recordStepResult(w.run, s, vm)
	return nil
}

// applyStep applies the effect of a step to the world. before is the guest's record before the step began.
func (w *World) applyStep(h *Host, s *homelabv1.Step, before records.Guest, how Outcome) (err error) {
	switch s.GetAction() {
	case homelabv1.Action_ACTION_AWAIT: // the model has no pods
	case homelabv1.Action_ACTION_ALLOW:
		w.allowSnippets(h, s, how)
	case homelabv1.Action_ACTION_SCHEDULE, homelabv1.Action_ACTION_UNSCHEDULE:
		w.scheduleBackups(h, s, how)
	case homelabv1.Action_ACTION_FETCH:
		w.fetchImage(h, s, how)
	case homelabv1.Action_ACTION_TEMPLATE:
		err = w.createTemplate(h, s, how)
	case homelabv1.Action_ACTION_ROLLBACK:
		w.rollback(h, s, how)
	case homelabv1.Action_ACTION_CREATE:
		if !h.allowsSnippets() {
			w.recordViolation("step %s needs snippets, which %s does not allow", s.GetId(), h.Name)
		}
		err = w.createVM(h, s, how)
	case homelabv1.Action_ACTION_SNAPSHOT, homelabv1.Action_ACTION_DRAIN, homelabv1.Action_ACTION_LEAVE, homelabv1.Action_ACTION_UNCORDON, homelabv1.Action_ACTION_LABEL,
		homelabv1.Action_ACTION_VERIFY_CLUSTER:
		err = w.runThroughServer(h, s, how)
	case homelabv1.Action_ACTION_HOST_DOWNLOAD, homelabv1.Action_ACTION_HOST_INSTALL, homelabv1.Action_ACTION_REBOOT:
		w.runHostStep(h, s, how)
	case homelabv1.Action_ACTION_DESTROY:
		err = w.destroyVM(h, s, how)
	case homelabv1.Action_ACTION_FREE:
		err = w.freeRetainedDisk(h, s, how)
	default:
		err = w.runVMStep(h, s, before, how)
	}
	return err
}

func (w *World) recordViolation(format string, args ...any) {
	w.Violations = append(w.Violations, fmt.Sprintf(format, args...))
}

func (h *Host) allowsSnippets() bool {
	return slices.ContainsFunc(h.Storages, func(s *homelabv1.Storage) bool { return slices.Contains(s.GetContent(), "snippets") })
}

func (w *World) allowSnippets(h *Host, s *homelabv1.Step, how Outcome) {
	for _, other := range w.Hosts {
		sameCluster := h.PVE != "" && other.PVE == h.PVE
		for _, storage := range other.Storages {
			if how != Fails && storage.GetName() == s.GetStorage() && (other == h || sameCluster) {
				storage.Content = append(slices.Clone(storage.GetContent()), "snippets")
			}
		}
	}
}

func (w *World) rollback(h *Host, s *homelabv1.Step, how Outcome) {
	if how == Fails {
		return
	}
	if vm := h.VMs[s.GetVmid()]; vm != nil {
		guarded := w.Spec.Protected(int(vm.VMID)) || vm.HA || vm.Protection
		if w.isDestroying(h, s.GetVmid()) || !vm.HalfBuilt || guarded {
			w.recordViolation("step %s destroys VM %d, which is no half-built one of ours", s.GetId(), vm.VMID)
			return
		}
		delete(h.VMs, s.GetVmid())
	}

	if how == Killed {
		return
	}
	h.Leftovers = slices.DeleteFunc(h.Leftovers, func(v int32) bool { return v == s.GetVmid() })
	h.Intents = xslices.Without(h.Intents, func(i *homelabv1.Intent) bool { return i.GetIdentity().GetVmid() == s.GetVmid() })
}

func (w *World) createVM(h *Host, s *homelabv1.Step, how Outcome) error {
	if err := w.checkCloneSource(h, s); err != nil {
		return err
	}
	g := w.Spec.Guests[s.GetGuest()]
	r := w.Records[g.Name]
	if how == Fails {
		return nil
	}

	there := h.VMs[s.GetVmid()]
	fresh := there == nil
	if there != nil && there.UUID != r.UUID {
		w.recordViolation("step %s makes VM %d, where another VM is", s.GetId(), s.GetVmid())
		return errStep
	}
	if there == nil {
		w.checkNewVM(h, s)
		there = w.newVM(g, r)
		there.setOnboot(g.OnBoot && len(s.GetSlots()) == 0)
		if s.GetClone() == homelabv1.CloneKind_CLONE_KIND_LINKED {
			there.Base = s.GetTemplateVmid()
		}
		h.VMs[s.GetVmid()] = there
		if how != Killed {
			w.addDataDisks(there, g, s.GetSlots())
		}
	}

	h.Intents = xslices.Without(h.Intents, func(i *homelabv1.Intent) bool { return i.GetIdentity().GetVmid() == s.GetVmid() })
	intent := &homelabv1.Intent{
		Identity: &homelabv1.Identity{Fleet: Fleet, Guest: g.Name, Generation: s.GetGeneration(), Vmid: s.GetVmid(), Uuid: r.UUID, Mark: there.Mark},
		Step:     s.GetId(), Worker: No(""),
	}
	switch {
	case how == Killed && fresh && w.number%3 == 0: // no configuration, one volume
		delete(h.VMs, s.GetVmid())
		h.Leftovers = append(h.Leftovers, s.GetVmid())
		h.Intents = append(h.Intents, intent)
	case how == Killed && fresh:
		h.VMs[s.GetVmid()] = &VM{VMID: s.GetVmid(), HalfBuilt: true, Lock: "create", Power: homelabv1.Power_POWER_STOPPED}
		h.Intents = append(h.Intents, intent)
	case how == ResultLost || how == Killed:
		h.Intents = append(h.Intents, intent)
	}
	return nil
}

// checkNewVM records a violation if a step creates a duplicate guest, or uses a protected or occupied VMID.
func (w *World) checkNewVM(on *Host, s *homelabv1.Step) {
	if w.Spec.Protected(int(s.GetVmid())) {
		w.recordViolation("step %s makes the protected VMID %d", s.GetId(), s.GetVmid())
	}
	for _, h := range w.Hosts {
		if !w.Spec.Hosts[h.Name].Enabled && h.PVE == "" {
			continue // nobody can know what is there
		}

		for _, vm := range h.VMs {
			if s.GetGuest() != "" && (vm.Guest == s.GetGuest() || vm.Name == s.GetGuest()) {
				w.recordViolation("step %s makes a second %s: VM %d on %s", s.GetId(), s.GetGuest(), vm.VMID, h.Name)
			}
			if vm.VMID == s.GetVmid() {
				w.recordViolation("step %s makes VMID %d a second time: it is on %s", s.GetId(), vm.VMID, h.Name)
			}
		}

		if slices.Contains(h.Containers, s.GetVmid()) {
			w.recordViolation("step %s makes VMID %d, a container of %s", s.GetId(), s.GetVmid(), h.Name)
		}
		if h == on && slices.Contains(h.Leftovers, s.GetVmid()) {
			w.recordViolation("step %s makes VMID %d beside volumes that nobody knows", s.GetId(), s.GetVmid())
		}
	}
}

// standbyActions are the steps that a standby may get: none starts or stops it.
var standbyActions = []homelabv1.Action{
	homelabv1.Action_ACTION_ATTACH, homelabv1.Action_ACTION_DETACH, homelabv1.Action_ACTION_CHANGE, homelabv1.Action_ACTION_MIGRATE, homelabv1.Action_ACTION_ADOPT, homelabv1.Action_ACTION_BOOT,
}

// k3sUpdateActions are the steps that update the k3s of a node.
var k3sUpdateActions = []homelabv1.Action{homelabv1.Action_ACTION_CHECK, homelabv1.Action_ACTION_UPDATE}

// mayTouchStandby reports whether a standby may get a step. One that runs also gets updates of k3s, and stops with its
// host, or with all guests.
func (w *World) mayTouchStandby(s *homelabv1.Step, vm *VM) bool {
	updatesK3s := vm.Power == homelabv1.Power_POWER_RUNNING && slices.Contains(k3sUpdateActions, s.GetAction())
	stopsWithOthers := s.GetAction() == homelabv1.Action_ACTION_STOP && (w.op.Is(assess.OpHostUpdate) || s.GetPausesCluster())
	return updatesK3s || stopsWithOthers || slices.Contains(w.named, s.GetGuest()) || slices.Contains(standbyActions, s.GetAction())
}

// runVMStep runs a step on an existing VM.
func (w *World) runVMStep(h *Host, s *homelabv1.Step, before records.Guest, how Outcome) error {
	vm := h.VMs[s.GetVmid()]
	switch {
	case vm == nil:
		return errStep
	case vm.Guest != s.GetGuest(), s.GetUuid() != "" && vm.UUID != s.GetUuid():
		w.recordViolation("step %s is on VM %d, which is not ours", s.GetId(), vm.VMID)
		return errStep
	case s.GetAction() == homelabv1.Action_ACTION_SOAK: // it only watches
		return nil
	case vm.HA || vm.Protection || vm.Lock != "" || w.Spec.Protected(int(vm.VMID)):
		w.recordViolation("step %s is on VM %d, which must not be changed", s.GetId(), vm.VMID)
		return errStep
	case w.guest(vm.Guest).IsStandby() && !w.mayTouchStandby(s, vm):
		w.recordViolation("step %s is on the standby %s", s.GetId(), vm.Guest)
		return errStep
	case how == Fails:
		return nil
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_START:
		if vm.Hardware.GetSystemDisk() == nil {
			w.recordViolation("step %s starts VM %d without its system disk", s.GetId(), vm.VMID)
		}
		if missing := w.missingData(vm); missing != "" {
			w.recordViolation("step %s starts VM %d without its data disk %s", s.GetId(), vm.VMID, missing)
		}
		vm.Power = homelabv1.Power_POWER_RUNNING
		vm.Started = w.Now
		vm.QEMU = ""
		vm.Unreachable = vm.Ruined
		vm.Memory = vm.Hardware.GetMemoryBytes()
		vm.Pending = nil
		vm.applyNetworkConfig()
		vm.boot()
	case homelabv1.Action_ACTION_RESTART:
		vm.Active = vm.Data
	case homelabv1.Action_ACTION_RESUME, homelabv1.Action_ACTION_RESET:
		vm.Power = homelabv1.Power_POWER_RUNNING
		vm.QEMU = ""
		vm.Unreachable = vm.Ruined
	case homelabv1.Action_ACTION_MIGRATE:
		w.migrateVM(h, s, vm)
	case homelabv1.Action_ACTION_CHANGE:
		w.applySettings(h, s, vm, before.LastApplied(), how)
	case homelabv1.Action_ACTION_SAVE, homelabv1.Action_ACTION_CHECK, homelabv1.Action_ACTION_DEFRAG, homelabv1.Action_ACTION_DISARM,
		homelabv1.Action_ACTION_ADOPT, homelabv1.Action_ACTION_DOWNLOAD:
	case homelabv1.Action_ACTION_VERIFY:
		return w.verify(s, vm)
	case homelabv1.Action_ACTION_INSTALL:
		w.installPackages(s, &vm.System)
	case homelabv1.Action_ACTION_STOP:
		w.stopVMOrK3s(s, vm, true)
	case homelabv1.Action_ACTION_HALT:
		w.stopVMOrK3s(s, vm, false)
	case homelabv1.Action_ACTION_CLEAN:
		vm.Data = false
		vm.Active = false
		vm.K3sRuined = false
	case homelabv1.Action_ACTION_DETACH:
		return w.detachDisks(h, s, vm, how)
	case homelabv1.Action_ACTION_ATTACH:
		return w.attachDisks(h, s, vm, how)
	case homelabv1.Action_ACTION_BOOT:
		if vm.Power != homelabv1.Power_POWER_RUNNING || vm.Unreachable || how == Killed {
			return errStep
		}
		vm.Booted = true
		vm.MachineID = "m-" + vm.UUID
		if vm.Data {
			vm.Active = true // enabled: it starts with its guest
		}
	case homelabv1.Action_ACTION_MOUNT:
		w.changeMounts(s, vm)
	case homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_JOIN:
		w.checkMounts(s, vm)
		return w.runK3sStep(h, s, vm, how)
	case homelabv1.Action_ACTION_RESTORE:
		w.checkMounts(s, vm)
		return w.restoreCluster(s, vm, how)
	case homelabv1.Action_ACTION_UPDATE:
		return w.updateK3s(s, vm, before.Updating, how)
	default:
		w.recordViolation("step %s is of an action that the model does not know", s.GetId())
	}
	return nil
}

// migrateVM moves a VM, and records a violation for what Proxmox would refuse or what would crash the guest.
func (w *World) migrateVM(h *Host, s *homelabv1.Step, vm *VM) {
	if len(s.GetSlots()) > 0 && len(vm.Snapshots) == 0 {
		vm.Base = 0
	}
	switch runs := vm.Power == homelabv1.Power_POWER_RUNNING; {
	case runs && vm.Hardware.GetOptions()["cpu"] == "host" && h.Processor != w.Hosts[s.GetTarget()].Processor:
		w.recordViolation("step %s moves VM %d to another kind of CPU while it runs", s.GetId(), vm.VMID)
	case vm.Base != 0, len(vm.Plugged) > 0, runs && len(vm.Snapshots) > 0:
		w.recordViolation("step %s moves VM %d, whose disks Proxmox does not migrate", s.GetId(), vm.VMID)
	}
	delete(h.VMs, vm.VMID)
	w.Hosts[s.GetTarget()].VMs[vm.VMID] = vm
}

func (w *World) runK3sStep(h *Host, s *homelabv1.Step, vm *VM, how Outcome) error {
	g := w.guest(vm.Guest)
	if vm.Power != homelabv1.Power_POWER_RUNNING || !vm.Booted || vm.Unreachable || vm.K3sRuined {
		return errStep
	}

	m := w.Nodes[w.nodeName(vm.Guest)]
	votes := m != nil && m.VM == vm && !m.Learner && vm.Data // so etcd gets no new member
	back := votes && !m.NoNode                               // it has fully joined already
	if h.Clock.Abs() > time.Second && g.IsServer() && !votes {
		w.recordViolation("step %s with a clock that is off by %s", s.GetId(), h.Clock)
	}

	if s.GetAction() == homelabv1.Action_ACTION_INIT {
		for node, other := range w.Nodes {
			if other.VM != vm {
				w.recordViolation("step %s starts a second cluster: %s is a member of one", s.GetId(), node)
				return errStep
			}
		}
		if w.Cluster == nil {
			w.Cluster = &homelabv1.ClusterRecord{FirstGuest: vm.Guest}
		}
	} else if back { // the step only waits for k3s, which needs a quorum to get ready
		vm.Active = true
		followed := w.updateK3sAddress(m)
		if _, _, ok := w.Quorum(); !ok || !followed {
			return errStep
		}
	} else if _, _, ok := w.Quorum(); !ok && w.Records[vm.Guest].Lifecycle().InCluster() {
		return errStep // no server can issue a token, so the step only waits for this node
	} else if err := w.checkJoin(s, m, vm); err != nil {
		return err
	}

	if !vm.Data {
		vm.Data = true
		vm.Agent = g.IsWorker()
	}
	if m == nil || m.VM != vm {
		m = w.addK3sNode(vm)
	}

	if how == Killed {
		if s.GetAction() == homelabv1.Action_ACTION_JOIN && m.Server && !w.Records[vm.Guest].Lifecycle().InCluster() {
			m.Learner = true
			m.NoNode = true
		}
		vm.Active = back || w.number%2 == 0 // the step does not touch a node that has fully joined
		return errStep
	}

	vm.Active = true
	m.Learner = false
	m.NoNode = false
	if how == Succeeds {
		if w.Cluster == nil {
			w.Cluster = &homelabv1.ClusterRecord{}
		}
		w.Cluster.CaHash = "ca"
	}
	return nil
}

// checkJoin records a violation for a join without a cluster or quorum, or beside a stale member or a learner.
func (w *World) checkJoin(s *homelabv1.Step, m *K3sNode, vm *VM) error {
	voters, healthy, ok := w.Quorum()
	if len(w.Nodes) == 0 {
		w.recordViolation("step %s joins no cluster", s.GetId())
		return errStep
	}
	if !ok {
		w.recordViolation("step %s joins without quorum: %d voters, %d healthy", s.GetId(), voters, healthy)
		return errStep
	}

	if m != nil && m.VM != vm {
		w.recordViolation("step %s joins beside a stale member", s.GetId())
		return errStep
	}
	for node, other := range w.Nodes {
		if other.Learner && other.VM != vm && !vm.Agent {
			w.recordViolation("step %s joins beside the learner %s", s.GetId(), node)
			return errStep
		}
	}
	return nil
}
