package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
)

// An adoption writes the mark of a guest into a VM, and gives the agent access to what runs in it. A VM
// that somebody else created gets one, and so does one that moved or was renamed.

func (m *model) adopt(g *guestView, reason string) {
	m.step(g, homelabv1.Action_ACTION_ADOPT, nil, reason)
}

// planAdopt takes over a VM that was made elsewhere.
func (m *model) planAdopt(g *guestView, op Operation) block.Reason {
	host, vmid := op.Host, op.VMID
	if host == "" {
		host = g.want.Host
	}
	if vmid == 0 {
		vmid = int32(g.want.VMID) //nolint:gosec // checked by the Spec
	}
	h := m.fleet.Hosts[host]
	var f block.Reasons
	switch {
	case m.spec.Guests[g.name] == nil:
		return block.Refused("it is not in the Spec: describe it under guests." + g.name + " first, then hlctl plan")
	case host != g.want.Host:
		return block.Refused(fmt.Sprintf("the Spec wants it on %s, and the VM is on %s: correct guests.%s.host (%s)", g.want.Host, host, g.name, m.at("guests."+g.name+".host")))
	case h == nil || h.Obs == nil:
		return block.Skipped("host " + host + " cannot be seen")
	case len(m.fleet.Ours[g.name]) > 0 && (!g.adopted() || op.VMID != 0 && op.VMID != g.vm.GetVmid()):
		return block.Refused("it already exists: " + places(m.fleet.Ours[g.name]))
	case g.adopted():
		if v := m.allowed(g); v.Blocks() {
			return v
		}
		m.adopt(g, "again: the agent's SSH key is put into the guest if it is not there, and its host keys are read")
		return block.Reason{}
	case vmid == 0:
		return block.Refused(fmt.Sprintf("which VM? add --vmid, or guests.%s.vmid (%s)", g.name, m.at("guests."+g.name)))
	}
	vm := h.VMs[vmid]
	if vm == nil {
		return block.Refused(fmt.Sprintf("there is no VM %d on %s", vmid, host))
	}
	g.vm, g.host, g.vmid, g.situation = vm, h, vmid, Stopped
	f.Add(m.allowed(g))
	if len(m.fleet.Unseen) > 0 {
		f.Unknown("it may exist on a host that cannot be checked: %s", block.FewReasons(m.fleet.Unseen, 3))
	}
	switch {
	case !fact.IsYes(vm.GetReadable()):
		f.Unknown("the configuration of VM %d cannot be read%s", vmid, block.Because(vm.GetReadable()))
	case vm.GetHalfBuilt():
		f.Refuse("VM %d is half-created", vmid)
	case vm.GetTemplate():
		f.Refuse("VM %d is a template", vmid)
	case vm.GetUuid() == "":
		f.Refuse("VM %d has no uuid; give it one: qm set %d --smbios1 uuid=$(uuidgen)", vmid, vmid)
	case vm.GetMark() != "":
		for _, p := range m.fleet.Used[vmid] {
			if p.VM == vm {
				f.Refuse("VM %d already has a mark: %s", vmid, p.WhyNot())
			}
		}
	}
	if v := f.Reason(); v.Blocks() {
		return v
	}
	g.owner = inventory.Ownership{Ours: true}
	if g.unmarked(host, vm) {
		g.owner.Generation = g.record.Generation
	}
	m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, host, m.takesOver(g))
	if d := drift(g); len(d) > 0 {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, host, "differs from the Spec: "+strings.Join(d, ", "))
	}
	m.adopt(g, "a line is written into the VM's notes, and the agent's SSH key into the guest; nothing else is changed")
	return block.Reason{}
}

// unmarked says whether a VM is the guest's own and only its mark is gone. That happens when
// people edit the VM's notes on Proxmox's web page.
func (g *guestView) unmarked(host string, vm *homelabv1.VirtualMachine) bool {
	return vm.GetMark() == "" && vm.GetUuid() != "" && g.record.Generation > 0 && g.record.UUID == vm.GetUuid() && g.record.VMID == vm.GetVmid() && g.record.Host == host
}

// takesOver describes what an adoption takes over.
func (m *model) takesOver(g *guestView) string {
	vm := g.vm
	var disks []string
	for _, d := range vm.GetDisks() {
		disks = append(disks, fmt.Sprintf("%s %s on %s", d.GetSlot(), human.Size(d.GetSizeBytes()), d.GetStorage()))
	}
	policy := "report, so homelab does not repair it"
	switch {
	case !g.adopted():
		policy = string(g.policy()) + ", as before: uuid and VMID are those of the VM that was created for it"
	case g.want.Own["onUnhealthy"]:
		policy = string(g.want.OnUnhealthy) + ", by its own entry"
	}
	return fmt.Sprintf("takes over VM %d%s: uuid %s, %d CPUs, %s memory, disks %s, interfaces %s on %s\nits policy is %s", vm.GetVmid(), quoted(vm.GetName()), vm.GetUuid(),
		vm.GetCpus(), human.Size(vm.GetMemoryBytes()), list(disks), list(vm.GetMacs()), list(vm.GetBridges()), policy)
}

// planAccess plans that the agent of a guest's host gets access to the guest, after Proxmox moved
// it there: user-data lets in only the agent that made the guest. The guest agent is the way in.
func (m *model) planAccess(g *guestView) bool {
	if g.record.MovedFrom == "" || g.look.GetSshWhy() != sshAuth || !fact.IsYes(g.vm.GetGuestAgent()) || g.host.Blocked.Blocks() {
		return false
	}
	m.adopt(g, "Proxmox moved it here from "+g.record.MovedFrom+", and this host's agent has no access to it yet")
	return true
}

// awaitsRename says whether the guest's VM still has its old name.
func (m *model) awaitsRename(g *guestView) bool {
	was := g.want.Was
	return was != "" && !m.want.OfOthers[was] && len(m.fleet.Ours[was]) == 1 && len(m.fleet.Ours[g.name]) == 0 && m.spec.Guests[was] == nil
}

// planRename gives the VM of a guest that the Spec has under another name its new one. All else
// follows in the next plan.
func (m *model) planRename(g *guestView) bool {
	if !m.awaitsRename(g) {
		return false
	}
	g.noted = true
	old := m.view(g.want.Was)
	v := old.why
	if !v.Blocks() {
		v = m.allowed(old)
	}
	if !v.Blocks() && old.host != g.host {
		v = block.Refused(fmt.Sprintf("it cannot be renamed and moved at once: write host: %s (%s) and apply, then write host: %s", old.host.Name, m.at("guests."+g.name+".host"), g.want.Host))
	}
	if v.Blocks() {
		m.explain(g, v)
		return true
	}
	m.add(&homelabv1.Step{
		Id: "adopt/" + old.host.Name + "/" + g.name, Action: homelabv1.Action_ACTION_ADOPT, Guest: g.name, Host: old.host.Name, Was: old.name,
		Reason: "it was " + old.name + " until now; if it has other changes, a second plan follows", Vmid: old.vmid, Uuid: old.vm.GetUuid(), Generation: old.owner.Generation,
	})
	return true
}

// noteDropped notes the VMs that are ours and no longer in the Spec (rule 8).
func (m *model) noteDropped() {
	for name, there := range m.fleet.Ours {
		if guest, holder := HeldGuest(name); holder && m.spec.Guests[guest] == nil {
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, guest, there[0].Host, fmt.Sprintf("holder VM %d keeps data disks of it (%s)", there[0].VM.GetVmid(), strings.Join(slotsOf(HolderState{VM: there[0].VM}.Disks()), ", ")))
		}
	}
	for name, open := range m.intents {
		if m.droppedHalfBuilt(name) {
			id := open[0].intent.GetIdentity()
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, name, open[0].host.Name, fmt.Sprintf("no longer in the Spec; its creation as VM %d was interrupted; to delete the rest: hlctl orphans --delete", id.GetVmid()))
		}
	}
	for name, host := range m.dropped() {
		if !slices.ContainsFunc(m.voters(), func(g *guestView) bool { return g.name == name && g.started }) {
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, name, host, m.droppedText(name))
		}
	}
}

// dropped are the hosts of the guests of ours that the Spec no longer names, by guest. A VM on a
// host that does not answer is there as long as nobody sees that it is not.
func (m *model) dropped() map[string]string {
	hosts := map[string]string{}
	for name, r := range m.want.Guests {
		if h := m.fleet.Hosts[r.Host]; m.spec.Guests[name] == nil && r.VMID != 0 && h != nil && !m.fleet.Shows(h) && !m.droppedHalfBuilt(name) {
			hosts[name] = r.Host
		}
	}
	for name, there := range m.fleet.Ours {
		if !NoGuest(name) && m.spec.Guests[name] == nil {
			hosts[name] = there[0].Host
		}
	}
	for name, g := range m.spec.Guests {
		if g.Was != "" && len(m.fleet.Ours[name]) == 0 { // one that has a VM of its own takes no other
			delete(hosts, g.Was)
		}
	}
	return hosts
}

// droppedHalfBuilt says whether all that is there of a guest that the Spec no longer names is an
// unfinished creation.
func (m *model) droppedHalfBuilt(name string) bool {
	return len(m.intents[name]) > 0 && !NoGuest(name) && m.spec.Guests[name] == nil && len(m.fleet.Ours[name]) == 0
}

// ofAnotherSpec is why a guest is left alone that a Spec with another name has.
const ofAnotherSpec = "a guest of another Spec, and not changed; to change or delete it, first apply that Spec: hlctl apply --new-spec NAME -f FILE"

// droppedText says that a guest is no longer in the Spec, and how it is deleted.
func (m *model) droppedText(name string) string {
	if m.want.OfOthers[name] {
		return ofAnotherSpec
	}
	if slices.ContainsFunc(m.voters(), func(g *guestView) bool { return g.name == name }) {
		return "no longer in the Spec, but still a server of the cluster, so it is not deleted; to remove and delete it: hlctl guests delete " + name
	}
	return "no longer in the Spec, but not deleted; to delete it: hlctl guests delete " + name + "\nif you only renamed it, add \"was: " + name + "\" to the new guest before that gets a VM"
}

// Dropped tells which guests of ours the Spec no longer names, by name, also those that still wait for their new
// name. Nobody looks into them, so their health is unknown.
func Dropped(want Want, seen Seen, now time.Time) []GuestState {
	m := newModel(want, seen, now)
	reasons := map[string]string{}
	for name := range m.dropped() {
		reasons[name] = m.droppedText(name)
	}
	for _, g := range m.guests {
		if m.awaitsRename(g) {
			reasons[g.want.Was] = "the Spec renames it to " + g.name + ", which is not done yet; see: hlctl plan"
		}
	}
	var states []GuestState
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		g := m.view(name)
		s := GuestState{
			Name: name, Want: g.want, Situation: g.situation, VM: g.vm, Generation: g.record.Generation,
			Health: Unknown, Reason: reasons[name], Policy: g.policy(), Adopted: g.adopted(),
		}
		if g.vm != nil {
			s.Generation = g.owner.Generation
		}
		states = append(states, s)
	}
	return states
}
