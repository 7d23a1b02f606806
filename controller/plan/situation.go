package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/cluster"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
)

// Situation is the state in which a guest was found. It depends only on what was seen, not on what is
// wanted.
type Situation string

// The situations.
const (
	HostDisabled Situation = "host-disabled" // the Spec leaves its host out
	Unseen       Situation = "unseen"        // its host, or what happens to it there, cannot be seen
	InFlight     Situation = "in-flight"     // an agent works on it
	Foreign      Situation = "foreign"       // a VM has its name or VMID and is not ours
	Elsewhere    Situation = "elsewhere"     // it exists on another host than the Spec says
	Twice        Situation = "twice"         // two VMs are this guest
	HalfBuilt    Situation = "half-built"    // a creation of ours was begun and left
	Unfinished   Situation = "unfinished"    // the VM is there, its creation was not seen to end
	Absent       Situation = "absent"        // seen not to be on its host
	Unreadable   Situation = "unreadable"    // the VM is there, what it is cannot be told
	Stopped      Situation = "stopped"
	Paused       Situation = "paused"
	Booting      Situation = "booting" // runs, and was not seen to have booted
	Booted       Situation = "booted"
)

// guestView is one guest with what was seen of it and what the plan does for it.
type guestView struct {
	name   string
	want   *spec.Guest
	record records.Guest
	host   *inventory.Host
	target *inventory.Host // where it is to be instead of host; nil when it stays

	situation Situation
	why       block.Reason // why nothing can be done in this situation
	vm        *homelabv1.VirtualMachine
	owner     inventory.Ownership
	look      *homelabv1.GuestLook
	undo      *openIntent // the creation that is undone first

	vmid   int32 // of the VM, or of the one to create; 0 when none is free
	noVMID string
	memory int64        // RAM in bytes of the VM to create
	lacks  block.Reason // what its host lacks for it

	cond   *condition        // caches model.condition
	uses   *usedAddresses    // caches model.uses
	holder records.Holder    // the VM for its data disks; zero when there is none
	held   []inventory.Place // holder VMs of it that were seen on its host
	// otherHolders are those on other hosts, and those with its earlier name.
	otherHolders []inventory.Place
	dropsUnused  bool // its detached disks are destroyed with its VM

	keeps      *homelabv1.KeptDisk // its system disk, if that is kept when its VM is destroyed
	keeperUUID string              // of the VM that has the disk already

	last         string              // id of its latest step
	booted       string              // id of its boot step
	joins        string              // id of its JOIN step; empty for none
	recreated    bool                // this plan recreates it
	stale        *cluster.Leaving    // Node and etcd member of an earlier VM, which are removed before it joins
	toRecreate   bool                // its remedy is a recreation
	remedied     bool                // a step of this plan is its remedy
	notRecreated string              // why it is started, resumed or reset instead of recreated
	started      bool                // a step of this plan starts it
	stays        bool                // this plan creates no next generation of it
	whileOff     []*homelabv1.Change // changes that are made between its stop and its start
	moves        bool                // this plan migrates it
	restart      string              // why it has to be restarted: settings that wait for it
	updates      string              // what changes in its k3s; empty for nothing
	repaired     bool                // its k3s is not well, and this plan changes its settings
	uncordoned   bool                // a step of this plan lets its Node take pods again
	k3s          []*homelabv1.Change
	noted        bool   // a note says why nothing is done for it
	moveRefused  bool   // and that note is only about its move to another host
	follows      string // why a step of this plan has its k3s use another address
}

// classify sets the guest's situation.
func (m *model) classify(g *guestView) {
	g.vmid = int32(g.want.VMID)
	g.situation, g.why = m.situation(g)
	if g.host != nil && g.host.Drained {
		g.why = m.whyOff(g)
	}
	if g.vm != nil {
		g.vmid = g.vm.GetVmid()
		g.look = g.host.Look(g.name, g.vm)
		// Nothing is installed in a guest before what its first boot tells is
		// remembered: neverBooted counts on that.
		if g.situation == Booting && fact.IsYes(g.look.GetBooted()) && !g.neverBooted() {
			g.situation = Booted
		}
		if g.record.UUID == g.vm.GetUuid() {
			g.want = g.record.AsCreated(g.want)
		}
	}
}

func (m *model) situation(g *guestView) (Situation, block.Reason) {
	h := g.host
	switch {
	case h == nil:
		return Unseen, block.Skipped("host " + g.want.Host + " is not in the Spec")
	case !h.Want.Enabled:
		return HostDisabled, block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Text: "host " + h.Name + " is disabled"}
	case h.Obs == nil:
		return Unseen, block.Skipped(h.Silence(m.now))
	}
	ours := m.fleet.Ours[g.name]
	if len(ours) == 1 && ours[0].Host == h.Name {
		g.vm, g.owner = ours[0].VM, ours[0].Owner
	}
	switch s := m.inFlight(g); {
	case s != "":
		return InFlight, block.Busy(s)
	case len(ours) > 1:
		return Twice, block.Refused(fmt.Sprintf("there are %d VMs of it: %s; none is changed\n%s", len(ours), places(ours), retire("the one that it shall not use", "VMID", g.name)))
	case len(ours) == 1 && g.vm == nil:
		return Elsewhere, block.Refused(fmt.Sprintf("it already exists on %s as VM %d, so it is not created again: set guests.%s.host to %s", ours[0].Host, ours[0].VM.GetVmid(), g.name, ours[0].Host))
	}
	switch {
	case !fact.IsYes(h.Obs.GetVmsKnown()) && h.Blocked.Blocks():
		return Unseen, h.Blocked
	case !fact.IsYes(h.Obs.GetVmsKnown()):
		return Unseen, block.Skipped("the VMs on " + h.Name + " could not be listed" + block.Because(h.Obs.GetVmsKnown()))
	}
	if s, v := m.unfinished(g); s != "" {
		return s, v
	}
	if g.vm == nil {
		if v := m.foreign(g); v.Blocks() {
			return Foreign, v
		}
		return Absent, block.Reason{}
	}
	if g.record.UUID == g.vm.GetUuid() && g.record.Generation > g.owner.Generation {
		return Foreign, block.Refused(fmt.Sprintf("VM %d is an older copy of it (generation %d, the present one is %d), probably restored from a backup, and is not changed\nit may have the only copy of the guest's data: to keep its disks, clone it to another VMID in Proxmox. Once VMID %[1]d is free, hlctl apply creates the guest again",
			g.vm.GetVmid(), g.owner.Generation, g.record.Generation))
	}
	return power(g.vm)
}

// inFlight names the step that an agent runs for the guest now; empty for none. Such a guest
// gets no other step.
func (m *model) inFlight(g *guestView) string {
	if s, ok := m.runningSteps[g.name]; ok {
		return fmt.Sprintf("step %s is still running on %s", s.id, s.host)
	}
	if len(m.fleet.Ours[g.name]) > 0 {
		return ""
	}
	for _, cd := range []bool{false, true} {
		c := m.imageOf(g, cd)
		if c == nil {
			continue
		}
		for _, id := range []string{fetchID(g.host.Name, c), imageStepID("template", g.host.Name, c)} {
			if m.fetching[id] {
				return fmt.Sprintf("it waits for step %s, which is still running", id)
			}
		}
	}
	return ""
}

// unfinished finds creations that did not end. A VM at such a VMID is undone only if it is
// half-built or has our mark: Proxmox may have given the VMID to another VM.
func (m *model) unfinished(g *guestView) (Situation, block.Reason) {
	open := m.intents[g.name]
	if len(open) == 0 {
		return "", block.Reason{}
	}
	first := open[0]
	id := first.intent.GetIdentity()
	where := fmt.Sprintf("VM %d on %s", id.GetVmid(), first.host.Name)
	switch w := first.intent.GetWorker(); {
	case fact.IsYes(w):
		return InFlight, block.Busy("it is still being created: " + where)
	case !fact.IsNo(w):
		return Unseen, block.Skipped("it is unknown whether it is still being created: " + where + block.Because(w))
	case !fact.IsYes(first.host.Obs.GetVmsKnown()):
		return Unseen, block.Skipped("its creation was interrupted, and the rest of it cannot be seen: " + where)
	}
	there := first.host.VMs[id.GetVmid()]
	mine := g.vm != nil && there == g.vm && g.vm.GetUuid() == id.GetUuid()
	locked := there.GetLock() == "create"
	switch {
	case mine && first.intent.GetDestroying() && !there.GetHalfBuilt():
		return "", block.Reason{} // its destruction was begun, and it is whole
	case mine && !locked && (there.GetLock() != "" || !settled(there)):
		return "", block.Reason{} // the one that holds that lock is waited for first, and what is unknown is looked at again
	case mine && !locked && !there.GetHalfBuilt():
		return Unfinished, block.Reason{}
	case there != nil && !mine && !there.GetHalfBuilt():
		return Foreign, block.Refused(fmt.Sprintf("its creation as %s was interrupted, and another VM has that VMID now%s", where, quoted(there.GetName())))
	}
	g.undo = &first
	if len(open) > 1 {
		return HalfBuilt, block.Skipped(fmt.Sprintf("%d creations of it were interrupted; they are cleaned up one at a time: run it again", len(open)))
	}
	if g.vm != nil && !mine {
		return HalfBuilt, block.Skipped("its creation as " + where + " was interrupted, and is cleaned up first: run it again")
	}
	g.vm = nil
	return HalfBuilt, block.Reason{}
}

// exceptUndone removes from a list the VM that is undone for the guest. A half-built clone has
// the guest's name and mark already.
func (g *guestView) exceptUndone(list []inventory.Place) []inventory.Place {
	if g.undo == nil {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(p inventory.Place) bool {
		return p.VM.GetHalfBuilt() && p.Host == g.undo.host.Name && p.VM.GetVmid() == g.undo.intent.GetIdentity().GetVmid()
	})
}

// settled says whether the VM is known to run or to be stopped.
func settled(vm *homelabv1.VirtualMachine) bool {
	return fact.IsYes(vm.GetReadable()) && (vm.GetPower() == homelabv1.Power_POWER_RUNNING || vm.GetPower() == homelabv1.Power_POWER_STOPPED)
}

// foreign is the reason when another VM has the guest's name or VMID.
func (m *model) foreign(g *guestView) block.Reason {
	if vm := g.host.VMs[g.record.VMID]; vm != nil && g.unmarked(g.host.Name, vm) {
		return block.Refused(fmt.Sprintf("VM %d%s was created for it, but its mark is gone: somebody replaced the VM's notes\nto write it again: hlctl guests adopt %s --vmid %[1]d", vm.GetVmid(), quoted(vm.GetName()), g.name))
	}
	if named := m.fleet.Named[g.name]; len(named) > 0 {
		p := named[0]
		return block.Refused(fmt.Sprintf("VM %d on %s has its name, but is another VM: %s\nit is not changed; to manage it: hlctl guests adopt %s --vmid %[1]d; otherwise rename one of them", p.VM.GetVmid(), p.Host, p.WhyNot(), g.name))
	}
	vm := g.host.VMs[int32(g.want.VMID)]
	switch {
	case vm == nil:
		return block.Reason{}
	case vm.GetHalfBuilt():
		return block.Refused(fmt.Sprintf("VM %d on %s is half-created by somebody else\nit is not changed; change guests.%s.vmid (%s)", vm.GetVmid(), g.host.Name, g.name, m.at("guests."+g.name+".vmid")))
	}
	p := m.fleet.Used[vm.GetVmid()][0]
	for _, q := range m.fleet.Used[vm.GetVmid()] {
		if q.VM == vm {
			p = q
		}
	}
	if m.want.Guests[p.Guest].UUID == vm.GetUuid() && m.spec.Guests[p.Guest] == nil {
		return block.Refused(fmt.Sprintf("VM %d on %s is %s, which is no longer in the Spec\n%s", vm.GetVmid(), g.host.Name, p.Guest, renameOrDelete(g.name, p.Guest)))
	}
	if p.Guest != "" {
		return block.Refused(fmt.Sprintf("VM %d%s on %s is another guest of homelab: %s\nit is not changed; change guests.%s.vmid (%s)", vm.GetVmid(), quoted(vm.GetName()), g.host.Name, p.Guest, g.name, m.at("guests."+g.name+".vmid")))
	}
	return block.Refused(fmt.Sprintf("VM %d%s on %s belongs to somebody else: %s\nit is not changed; to manage it: hlctl guests adopt %[5]s; otherwise change guests.%[5]s.vmid (%[6]s)", vm.GetVmid(), quoted(vm.GetName()), g.host.Name, p.WhyNot(), g.name, m.at("guests."+g.name+".vmid")))
}

// power is the situation of a VM of ours by its process.
func power(vm *homelabv1.VirtualMachine) (Situation, block.Reason) {
	reason := ""
	if vm.GetPowerReason() != "" {
		reason = ": " + vm.GetPowerReason()
	}
	switch {
	case !fact.IsYes(vm.GetReadable()):
		return Unreadable, block.Skipped(fmt.Sprintf("the configuration of VM %d cannot be read%s", vm.GetVmid(), block.Because(vm.GetReadable())))
	case vm.GetTemplate():
		return Unreadable, block.Refused(fmt.Sprintf("VM %d was made a template", vm.GetVmid()))
	}
	switch vm.GetPower() {
	case homelabv1.Power_POWER_RUNNING:
		return Booting, block.Reason{}
	case homelabv1.Power_POWER_STOPPED:
		return Stopped, block.Reason{}
	case homelabv1.Power_POWER_PAUSED:
		return Paused, block.Reason{}
	case homelabv1.Power_POWER_ABSENT, homelabv1.Power_POWER_UNSPECIFIED:
		if fact.IsYes(vm.GetProcess()) {
			return Booting, block.Reason{} // it runs, and QEMU itself is mute
		}
	}
	return Unreadable, block.Skipped(fmt.Sprintf("it is unknown whether VM %d runs%s", vm.GetVmid(), reason))
}

// retire is how a VM stops being a guest, without the loss of a disk. The mark goes with the description.
func retire(which, vmid, guest string) string {
	return fmt.Sprintf("to retire %s and keep its disks, while it is stopped: qm set %s --onboot 0 --name old-%s --delete description", which, vmid, guest)
}

func places(list []inventory.Place) string {
	words := make([]string, len(list))
	for i, p := range list {
		words[i] = fmt.Sprintf("VM %d on %s", p.VM.GetVmid(), p.Host)
	}
	return strings.Join(words, ", ")
}

func quoted(name string) string {
	if name == "" {
		return ""
	}
	return " (" + name + ")"
}
