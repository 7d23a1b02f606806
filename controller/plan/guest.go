package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/cluster"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
)

// planGuest plans the steps of one guest up to its boot, or notes why there are none.
func (m *model) planGuest(g *guestView) {
	if m.planRename(g) {
		return
	}
	if g.situation == HalfBuilt {
		m.planUndo(g)
	}
	if g.why.Blocks() {
		m.explain(g, g.why)
		return
	}
	switch g.situation {
	case Absent, HalfBuilt, Unfinished:
		m.planCreate(g)
	case Stopped, Booting, Booted, Paused:
		m.planPresent(g)
	case HostDisabled, Unseen, InFlight, Foreign, Elsewhere, Twice, Unreadable:
	}
}

// planPresent plans the steps of a guest that has a VM, up to its boot. Recreations are planned
// later, one after the other (planRecreations).
func (m *model) planPresent(g *guestView) {
	if g.want.Standby() {
		if g.target != nil {
			m.planMove(g)
		} else {
			m.planChange(g)
		}
		return
	}
	if m.planAccess(g) {
		return
	}
	if m.planFollow(g) || m.planRepair(g) {
		return
	}
	r, v := m.remedy(g)
	until := m.condition(g).dueAt
	if m.k3sStarts(g) {
		until = m.settledBy(g)
	} else if log := g.k3sLog(); log != "" && m.condition(g).ofK3s() {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.want.Host, "the end of its k3s log:\n"+log)
	}
	if r == remedyRecreate || g.record.Recreating && m.putAway(g) != nil { // its holder is looked at there
		g.toRecreate = true
		return
	}
	if !m.planHeld(g) {
		return
	}
	if v.Blocks() {
		m.explainUntil(g, v, until)
		return
	}
	if g.target != nil && r == remedyNone && (g.situation == Booted || g.situation == Stopped) {
		m.planMove(g)
		return
	}
	m.planChange(g)
	switch {
	case r != remedyNone:
		m.planRemedy(g, r)
	case g.situation == Booting && g.vm.GetPower() != homelabv1.Power_POWER_RUNNING:
		m.explain(g, block.Skipped(g.powerUnknown()))
	case g.situation == Booting && m.condition(g).warning == "":
		m.planBoot(g)
	}
}

// powerUnknown describes a VM whose process runs while QEMU does not answer.
func (g *guestView) powerUnknown() string {
	text := fmt.Sprintf("it is unknown whether VM %d runs", g.vmid)
	if r := g.vm.GetPowerReason(); r != "" {
		text += ": " + r
	}
	return text
}

// planRemedy starts, resumes or resets a guest, and waits for its boot.
func (m *model) planRemedy(g *guestView, r remedy) {
	if r == remedyStart {
		m.planStart(g, m.startReason(g))
		return
	}
	var f block.Reasons
	f.Add(m.allowed(g))
	f.Add(m.cannotRun(g))
	if r == remedyRestart && !g.k3sDead() {
		f.Add(m.mayRestart(g))
	}
	if v := f.Reason(); v.Blocks() {
		m.explain(g, v)
		return
	}
	g.remedied = true
	first := len(m.steps)
	m.wake(g, r, m.startReason(g))
	if e := m.cluster.Member(g.want.NodeName(), g.addresses()); g.want.IsServer() && fact.IsYes(e.GetHealthy()) { // its vote counts
		m.wait(m.steps[first], m.awaitTurn("interrupted"))
		m.back(g)
		m.endTurn(g, false)
	}
}

// startReason is why a guest is started, resumed or reset, and not recreated.
func (m *model) startReason(g *guestView) string {
	text := m.conditionText(m.condition(g))
	switch {
	case g.notRecreated != "":
		return text + "; " + g.notRecreated
	case g.situation == Stopped && m.offSinceBoot(g):
		return "off since " + g.host.Name + " booted"
	case g.situation == Stopped && g.host.JustBooted():
		return "it is stopped, its host booted a short while ago"
	case g.situation == Stopped && !m.shutDown(g):
		return "it is stopped"
	}
	return text
}

// explain notes why nothing is done for a guest.
func (m *model) explain(g *guestView, v block.Reason) { m.explainUntil(g, v, time.Time{}) }

// explainUntil notes why nothing is done for a guest before a certain time. The zero time means
// that the time is not known.
func (m *model) explainUntil(g *guestView, v block.Reason, until time.Time) {
	g.noted = true
	m.note(v.Kind, g.name, g.want.Host, v.Text)
	// A run waits until then before its first step, which servers must not wait for.
	if v.Kind == homelabv1.NoteKind_NOTE_KIND_WAITING && !until.IsZero() && !m.quorumLost() {
		m.notes[len(m.notes)-1].Until = timestamppb.New(until)
	}
}

// allowed is why a VM of ours must not be changed now (rules 2 and 10).
func (m *model) allowed(g *guestView) block.Reason {
	v, tasks := m.mayStart(g), g.vm.GetTasks()
	if v.Blocks() || len(tasks) == 0 {
		return v
	}
	return block.Busy(fmt.Sprintf("VM %d has a task running: %s", g.vm.GetVmid(), tasks[0]))
}

// mayStart is why a VM of ours must not be started now. Other than for allowed, a running start
// task is no reason: a host that has just booted may be starting the VM itself.
func (m *model) mayStart(g *guestView) block.Reason {
	vm := g.vm
	id := fmt.Sprintf("VM %d", vm.GetVmid())
	switch {
	case g.host.Blocked.Blocks():
		return g.host.Blocked
	case m.spec.Protected(int(vm.GetVmid())):
		return block.Refused(id + " is in the Spec's protect list (" + m.at("protect") + ")")
	case vm.GetHaManaged():
		return block.Refused(id + " is managed by Proxmox HA\n  remove it from HA (ha-manager remove vm:" + fmt.Sprint(vm.GetVmid()) + "), or leave it to HA")
	case vm.GetProtection():
		return block.Refused(id + " has Proxmox's protection flag set\n  qm set " + fmt.Sprint(vm.GetVmid()) + " --protection 0 allows changes")
	case vm.GetLock() != "":
		return block.Busy(id + " is locked (" + vm.GetLock() + ")")
	}
	for _, task := range vm.GetTasks() {
		if !strings.Contains(task, ":qmstart:") {
			return block.Busy(id + " has a task running: " + task)
		}
	}
	return block.Reason{}
}

// step adds a step that the guest's own host runs.
func (m *model) step(g *guestView, do homelabv1.Action, after []string, reason string) *homelabv1.Step {
	return m.stepOn(g.host, g, do, after, reason)
}

// stepOn adds a step for a guest that another host may run.
func (m *model) stepOn(h *inventory.Host, g *guestView, do homelabv1.Action, after []string, reason string) *homelabv1.Step {
	after = slices.Clone(after)
	if g.last != "" {
		after = append(after, g.last)
	}
	s := &homelabv1.Step{
		Id: action.Verb(do) + "/" + h.Name + "/" + g.name, Action: do, Guest: g.name, Host: h.Name,
		After: after, Reason: reason, Vmid: g.vmid, Uuid: g.uuid(), Generation: g.generation(),
	}
	g.last = m.add(s)
	return s
}

// uuid is the uuid of the guest's VM. A VM that is gone is created again with its old uuid, if
// it stays on its host.
func (g *guestView) uuid() string {
	switch {
	case g.recreated && g.target != nil:
		return "" // another VM, on its target
	case g.vm != nil:
		return g.vm.GetUuid()
	case g.record.Host == g.want.Host && g.record.VMID == g.vmid && g.record.Made:
		return g.record.UUID
	}
	return ""
}

// generation is the generation of the guest's VM, or of the one that is created. If a VM that
// once booted is gone, the next generation begins. A creation that never got that far continues
// the old one.
func (g *guestView) generation() int32 {
	switch {
	case g.recreated:
		return max(g.owner.Generation, g.record.Generation) + 1
	case g.vm != nil:
		return g.owner.Generation
	case g.stays:
		return g.record.Generation
	case g.record.MachineID != "" || g.record.Joined:
		return g.record.Generation + 1
	}
	return max(g.record.Generation, 1)
}

// planUndo plans the roll-back of an unfinished creation.
func (m *model) planUndo(g *guestView) {
	if g.undo == nil {
		return
	}
	h, id := g.undo.host, g.undo.intent.GetIdentity()
	v := h.Blocked
	if m.spec.Protected(int(id.GetVmid())) {
		v = block.Refused(fmt.Sprintf("VM %d is in the Spec's protect list (%s)", id.GetVmid(), m.at("protect")))
	} else if vm := h.VMs[id.GetVmid()]; !v.Blocks() && vm != nil && (vm.GetHaManaged() || vm.GetProtection()) {
		v = block.Refused(fmt.Sprintf("VM %d is half-created, and Proxmox HA or its protection flag prevents its removal", id.GetVmid()))
	} else if !v.Blocks() && len(vm.GetTasks()) > 0 {
		v = block.Busy(fmt.Sprintf("VM %d has a task running: %s", id.GetVmid(), vm.GetTasks()[0]))
	}
	if v.Blocks() {
		g.why = v
		return
	}
	g.last = m.add(&homelabv1.Step{
		Id: "rollback/" + h.Name + "/" + g.name, Action: homelabv1.Action_ACTION_ROLLBACK, Guest: g.name, Host: h.Name,
		Reason: g.undo.left(), Vmid: id.GetVmid(), Uuid: id.GetUuid(), Generation: id.GetGeneration(), Destroys: true,
	})
}

// planCreate plans the creation of the VM, or the rest of it, and its boot unless the guest is a
// standby.
func (m *model) planCreate(g *guestView) {
	if v := m.mayCreate(g); v.Blocks() {
		m.explain(g, v)
		return
	}
	reason := g.summary()
	switch g.situation {
	case Unfinished:
		reason = "its creation was interrupted"
	case HalfBuilt:
		reason = "recreated: " + g.summary()
	}
	after, tell := m.gather(g)
	if k := m.oldDisk(g); k != nil && !g.record.Recreating {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, fmt.Sprintf("its old system disk is kept in %s\nto bring that back afterwards: hlctl guests undo %s", keptText(k.disk()), g.name))
	}
	m.create(g, after, reason, tell, g.waitingSlots())
	if g.want.Standby() {
		return
	}
	if g.vm.GetPower() == homelabv1.Power_POWER_RUNNING {
		m.boot(g)
		return
	}
	m.start(g, "after that")
}

// create plans the creation of the VM and the return of its data disks. tell describes the image.
func (m *model) create(g *guestView, after []string, reason string, tell func(*homelabv1.Step), slots []string) {
	s := m.step(g, homelabv1.Action_ACTION_CREATE, after, reason)
	tell(s)
	s.Slots = slots
	m.noteThin(g)
	m.planAttach(g, slots)
}

// summary describes a VM to be created in a few words.
func (g *guestView) summary() string {
	cpus := "1 CPU"
	if g.want.CPUs != 1 {
		cpus = fmt.Sprintf("%d CPUs", g.want.CPUs)
	}
	storage, _ := g.host.Want.Storage(kindDisks)
	text := fmt.Sprintf("VM %d with %s, %s memory, %s on %s", g.vmid, cpus, human.Size(g.memory), human.Size(g.want.Disk), storage)
	for _, d := range g.want.DataDisks {
		storage, _ := g.host.Want.Storage(d.Storage)
		text += fmt.Sprintf(", data disk %s of %s on %s", d.Slot, human.Size(d.Size), storage)
	}
	return text
}

// mayCreate is why the guest must not be created now: rules 2, 3 and 10, and what the host
// lacks.
func (m *model) mayCreate(g *guestView) block.Reason {
	if g.situation == Unfinished {
		var f block.Reasons
		f.Add(m.allowed(g))
		f.Add(m.holderBlocked(g))
		f.Add(g.runsWithout())
		f.Add(g.lacks)
		return f.Reason()
	}
	var f block.Reasons
	f.Add(g.host.Blocked)
	f.Add(m.holderBlocked(g))
	if why := g.missingDisks(); why != "" {
		f.Refuse("%s", why)
	}
	if len(m.fleet.Unseen) > 0 {
		f.Unknown("it is not created, because it may exist on a host that cannot be checked: %s", block.FewReasons(m.fleet.Unseen, 3))
	}
	if where := m.mayExistElsewhere(g); where != "" {
		f.Refuse("%s", where)
	}
	if why := m.sameAddress(g); why != "" {
		f.Refuse("%s", why)
	}
	if g.noVMID != "" {
		f.Refuse("%s", g.noVMID)
	}
	if named := g.exceptUndone(m.fleet.Named[g.name]); len(named) > 0 { // half-built ones are not looked for above
		f.Refuse("VM %d on %s has its name, but is another VM: %s", named[0].VM.GetVmid(), named[0].Host, named[0].WhyNot())
	}
	if g.want.IsMember() && m.spec.K3s != nil {
		if state, why := m.membership(g); state == cluster.Stale {
			_, v := m.mayRemoveStale(g, why)
			f.Add(v)
		}
	}
	m.images(g, &f)
	f.Add(g.lacks)
	return f.Reason()
}

// planStart starts a VM of ours that is stopped.
func (m *model) planStart(g *guestView, reason string) {
	var f block.Reasons
	f.Add(m.mayStart(g))
	f.Add(m.cannotRun(g))
	f.Add(g.lacks)
	if v := f.Reason(); v.Blocks() {
		m.explain(g, v.After("it is not started: "))
		return
	}
	m.start(g, reason)
}

func (m *model) start(g *guestView, reason string) { m.wake(g, remedyStart, reason) }

// wake starts, resumes or resets a guest, and waits for its boot.
func (m *model) wake(g *guestView, r remedy, reason string) {
	g.started = true
	m.step(g, remedyActions[r], nil, reason)
	if r != remedyRestart {
		m.boot(g)
	}
}

func (m *model) stop(g *guestView, reason string) *homelabv1.Step {
	return m.step(g, homelabv1.Action_ACTION_STOP, nil, reason)
}

// closed tells that nobody can look into an adopted guest: it has told neither its machine-id nor
// its SSH host keys. A member has to be looked into.
func (g *guestView) closed() bool {
	return g.adopted() && !g.want.IsMember() && g.record.UUID == g.vm.GetUuid() && g.record.MachineID == "" && len(g.record.HostKeys) == 0
}

// noteClosed notes why the boot of such a guest is not waited for, and how to change that.
func (m *model) noteClosed(g *guestView) {
	m.explain(g, block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Text: fmt.Sprintf(
		"homelab cannot run commands in it, so it only starts and stops it\nto change that, install and start qemu-guest-agent in it, then: hlctl guests adopt %s", g.name)})
}

func (m *model) boot(g *guestView) { m.bootUntil(g, "until it answers and cloud-init has finished") }

// bootUntil is boot with another reason.
func (m *model) bootUntil(g *guestView, reason string) {
	if g.closed() {
		m.noteClosed(g)
		return
	}
	g.booted = m.step(g, homelabv1.Action_ACTION_BOOT, nil, reason).GetId()
}

// planBoot plans to wait for a VM that runs and has not booted yet. Nothing is reset or
// destroyed for that (rule 6).
func (m *model) planBoot(g *guestView) {
	if v := m.mayStart(g); v.Blocks() {
		m.explain(g, v)
		return
	}
	if g.closed() {
		m.noteClosed(g)
		return
	}
	reason := "it is starting" + block.Because(g.look.GetBooted())
	switch {
	case fact.IsYes(g.look.GetBooted()):
		reason = "it has booted; its host key and addresses are read now"
	case g.host.JustBooted():
		reason = "its host has just booted" + block.Because(g.look.GetBooted())
	}
	g.booted = m.step(g, homelabv1.Action_ACTION_BOOT, nil, reason).GetId()
}

// finishGuest plans the verification after everything else, and adds the notes about the guest.
// Every guest gets a step or a note.
func (m *model) finishGuest(g *guestView) {
	m.verify(g)
	if g.last == "" && !g.noted {
		text := "healthy"
		if g.want.Standby() {
			text = "standby"
		}
		m.explain(g, block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Text: text})
	}
	if g.want.Standby() && g.vm.GetPower() == homelabv1.Power_POWER_RUNNING {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.want.Host, "it runs, but the Spec says state: stopped; to stop it: hlctl guests stop "+g.name)
	}
	if c := m.condition(g); c.warning != "" {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.want.Host, c.warning)
	}
	m.noteDrift(g)
	for _, p := range g.exceptUndone(m.fleet.Copies[g.name]) {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, p.Host, fmt.Sprintf("VM %d%s has its mark, but is another VM: %s", p.VM.GetVmid(), quoted(p.VM.GetName()), p.Owner.Why))
	}
	if g.vm != nil {
		for _, p := range m.fleet.Named[g.name] {
			m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, p.Host, fmt.Sprintf("VM %d on %s has its name too: %s", p.VM.GetVmid(), p.Host, p.WhyNot()))
		}
	}
}

// verify plans the Spec's verify commands, where they are needed.
func (m *model) verify(g *guestView) {
	if m.verifies(g) {
		m.step(g, homelabv1.Action_ACTION_VERIFY, nil, "the verify commands of the Spec")
	}
}

// verifies says whether to run the Spec's verify commands: after any work on a running guest,
// and again after they failed.
func (m *model) verifies(g *guestView) bool {
	if len(g.want.Verify) == 0 || g.want.Standby() || g.noted {
		return false
	}
	if g.last != "" {
		return g.booted != "" || g.situation == Booted
	}
	return g.situation == Booted && g.record.Unverified && !m.allowed(g).Blocks()
}
