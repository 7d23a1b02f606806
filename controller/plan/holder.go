package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/loss"
	"github.com/homeiac/homelab/internal/pveparse"
)

// Data disks survive a recreation of their guest. Meanwhile they are attached to a holder VM of ours on
// the same host, which is recognized by its mark. A disk that left the Spec, or that somebody detached, stays
// in the holder.

// HolderState is a holder VM of ours with the data disks that it holds.
type HolderState struct {
	Guest, Host string
	VM          *homelabv1.VirtualMachine
}

// Disks are all that the holder keeps, also disks that somebody had detached from the guest.
func (h HolderState) Disks() []*homelabv1.Disk {
	disks := slices.Clone(h.VM.GetDisks())
	for _, v := range h.VM.GetVolumes() {
		if pveparse.Unused(v.GetSlot()) {
			disks = append(disks, &homelabv1.Disk{Slot: v.GetSlot(), Storage: pveparse.Storage(v.GetVolid()), SizeBytes: v.GetSizeBytes()})
		}
	}
	return disks
}

// noteDetached warns that a new data disk is empty, while the guest's holder has a disk that may be its old one.
// Nothing says in which slot that was.
func (m *model) noteDetached(g *guestView, slot string) {
	for _, p := range g.held {
		for _, v := range p.VM.GetVolumes() {
			if pveparse.Unused(v.GetSlot()) {
				m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, fmt.Sprintf("%s is a new, empty disk, and holder VM %d keeps a detached one\nto get that one instead, first on %s: qm set %[2]d --%[1]s %[4]s",
					slot, p.VM.GetVmid(), p.Host, v.GetVolid()))
			}
		}
	}
}

// findHolder finds the guest's holder VM on its host: the one that was seen, else the one in its record.
// Holders with disks that left the Spec stay behind when the guest moves or is renamed.
func (m *model) findHolder(g *guestView) {
	g.holder = g.record.Holder
	for _, p := range m.fleet.Used[g.holder.VMID] {
		if _, ours := HeldGuest(p.Guest); ours {
			g.holder = records.Holder{}
		}
	}
	for _, p := range m.holders(g.name) {
		if p.Host != g.want.Host {
			g.otherHolders = append(g.otherHolders, p)
			continue
		}
		g.held = append(g.held, p)
		g.holder = records.Holder{VMID: g.held[0].VM.GetVmid(), UUID: g.held[0].VM.GetUuid()}
	}
	if was := g.want.Was; was != "" && m.spec.Guests[was] == nil {
		g.otherHolders = append(g.otherHolders, m.holders(was)...)
	}
}

// holders are the holder VMs of a guest that were seen.
func (m *model) holders(guest string) []inventory.Place { return m.fleet.Ours[HolderName(guest)] }

// Holders are all holder VMs of ours that were seen, by guest.
func Holders(want Want, seen Seen) []HolderState {
	m := newModel(want, seen, maxTime)
	var all []HolderState
	for _, name := range slices.Sorted(maps.Keys(m.fleet.Ours)) {
		guest, ok := HeldGuest(name)
		if !ok {
			continue
		}
		for _, p := range m.fleet.Ours[name] {
			all = append(all, HolderState{Guest: guest, Host: p.Host, VM: p.VM})
		}
	}
	return all
}

// disksInHolder are the data disks that were seen in the guest's holder.
func (g *guestView) disksInHolder() []*homelabv1.Disk {
	if len(g.held) != 1 {
		return nil
	}
	return g.held[0].VM.GetDisks()
}

// wantedSlots are the slots of the guest's data disks in the Spec.
func (g *guestView) wantedSlots() []string {
	var slots []string
	for _, d := range g.want.DataDisks {
		slots = append(slots, d.Slot)
	}
	slices.Sort(slots)
	return slots
}

// recordedSlots are the slots of the data disks that the guest's VM got.
func (g *guestView) recordedSlots() []string {
	var slots []string
	for _, d := range g.record.DataDisks {
		slots = append(slots, d.Slot)
	}
	return slots
}

// dataSlots are the slots of all data disks, by the Spec and by the guest's record.
func (g *guestView) dataSlots() []string {
	slots := slices.Concat(g.wantedSlots(), g.recordedSlots(), slotsOf(g.record.LastApplied().GetDataDisks()))
	slices.Sort(slots)
	return slices.DeleteFunc(slices.Compact(slots), func(slot string) bool { return g.foreignAt(slot) != nil })
}

// hasDisk says whether the guest's VM has a disk of its own in a slot.
func (g *guestView) hasDisk(slot string) bool {
	return diskIn(g.vm.GetDisks(), slot) && g.foreignAt(slot) == nil
}

// outgoingSlots are the slots of the disks that go to the holder before the VM is destroyed: its data disks,
// and the detached ones that Proxmox can give to another VM.
func (g *guestView) outgoingSlots() []string {
	slots := slices.DeleteFunc(g.dataSlots(), func(slot string) bool { return !g.hasDisk(slot) })
	if g.dropsUnused || !g.host.Obs.GetMovesUnusedDisks() || len(g.vm.GetSnapshots()) > 0 {
		return slots
	}
	for _, v := range loss.Of(g.vm).GetVolumes() {
		if pveparse.Unused(v.GetSlot()) && g.renames(pveparse.Storage(v.GetVolid())) {
			slots = append(slots, v.GetSlot())
		}
	}
	return slots
}

// renames says whether a storage of the guest's host can give a disk to another VM.
func (g *guestView) renames(storage string) bool {
	return pveparse.StorageConfig{Type: g.host.Storages[storage].GetType()}.Renames()
}

// heldAfterwards are the slots of the disks that the holder has once the VM's have arrived.
func (g *guestView) heldAfterwards() []string {
	slots := append(g.outgoingSlots(), slotsOf(g.disksInHolder())...)
	slices.Sort(slots)
	return slices.Compact(slots)
}

// returningSlots are the slots of the disks that a new VM of the guest gets from the holder.
func (g *guestView) returningSlots() []string {
	return slices.DeleteFunc(g.wantedSlots(), func(slot string) bool { return !g.hasDisk(slot) && !diskIn(g.disksInHolder(), slot) })
}

// waitingSlots are the slots of the Spec's data disks that are in the holder now.
func (g *guestView) waitingSlots() []string {
	return slices.DeleteFunc(g.wantedSlots(), func(slot string) bool { return !diskIn(g.disksInHolder(), slot) })
}

// expectedSlots are the slots of the Spec's data disks without which the guest must not run: all for a new
// VM, else those that its VM got.
func (g *guestView) expectedSlots() []string {
	return slices.DeleteFunc(g.wantedSlots(), func(slot string) bool { return g.vm != nil && !slices.Contains(g.recordedSlots(), slot) })
}

func diskAt(disks []*homelabv1.Disk, slot string) *homelabv1.Disk {
	if i := slices.IndexFunc(disks, func(d *homelabv1.Disk) bool { return d.Slot == slot }); i >= 0 {
		return disks[i]
	}
	return nil
}

func diskIn(disks []*homelabv1.Disk, slot string) bool { return diskAt(disks, slot) != nil }

// heldElsewhere is why the guest gets no empty disk in one of the slots: a holder on another host, or with
// its earlier name, may have its old one.
func (g *guestView) heldElsewhere(slots []string) block.Reason {
	for _, slot := range slots {
		if g.hasDisk(slot) || diskIn(g.disksInHolder(), slot) {
			continue
		}
		for _, p := range g.otherHolders {
			switch {
			case !fact.IsYes(p.VM.GetReadable()):
				return block.Skipped(fmt.Sprintf("its data disk %s may be in holder VM %d on %s, which cannot be seen", slot, p.VM.GetVmid(), p.Host))
			case !diskIn(p.VM.GetDisks(), slot):
			case p.Host != g.want.Host:
				return block.Refused(fmt.Sprintf("its data disk %s is in holder VM %d on %s, but the Spec has it on %s\nto bring the disk, on %[3]s: qm migrate %[2]d %[4]s; for an empty disk, choose another slot",
					slot, p.VM.GetVmid(), p.Host, g.want.Host))
			default:
				return block.Refused(fmt.Sprintf("its data disk %s is in holder VM %d, which has its earlier name\nto attach it, on %s: qm disk move %[2]d %[1]s --target-vmid %[4]d; for an empty disk, choose another slot",
					slot, p.VM.GetVmid(), p.Host, g.vmid))
			}
		}
	}
	return block.Reason{}
}

// holderBlocked is why the guest's holder cannot be used: there are two, its disks are on another host,
// it cannot be read, it is busy, or it has a disk in a slot where the VM has a data disk too.
func (m *model) holderBlocked(g *guestView) block.Reason {
	var f block.Reasons
	switch v := g.heldElsewhere(g.expectedSlots()); {
	case v.Blocks():
		return v
	case len(g.held) > 1:
		return block.Refused(fmt.Sprintf("two VMs keep data disks of it: %s\nin Proxmox, remove the line that begins with hl1: from the notes of the one that it shall not use", places(g.held)))
	case len(g.held) == 0:
		if g.holder.UUID != "" && len(m.fleet.Used[g.holder.VMID]) > 0 {
			return block.Refused(fmt.Sprintf("VMID %d was reserved for its data disks, but another VM has it", g.holder.VMID))
		}
		return block.Reason{}
	}
	vm := g.held[0].VM
	for _, d := range g.disksInHolder() {
		if v := g.foreignAt(d.Slot); v != nil && slices.Contains(g.wantedSlots(), d.Slot) {
			f.Refuse("its disk %s waits in holder VM %d, and its slot is taken: %s", d.Slot, vm.GetVmid(), foreignText(v))
		} else if g.hasDisk(d.Slot) && slices.Contains(g.dataSlots(), d.Slot) {
			f.Refuse("its disk %s is in VM %d and in holder VM %d: check which one is right", d.Slot, g.vmid, vm.GetVmid())
		}
	}
	switch {
	case !fact.IsYes(vm.GetReadable()):
		f.Unknown("the configuration of its holder VM %d cannot be read%s", vm.GetVmid(), block.Because(vm.GetReadable()))
	case vm.GetLock() != "":
		f.Add(block.Busy(fmt.Sprintf("holder VM %d is locked (%s)", vm.GetVmid(), vm.GetLock())))
	case len(vm.GetTasks()) > 0:
		f.Add(block.Busy(fmt.Sprintf("holder VM %d has a task running: %s", vm.GetVmid(), vm.GetTasks()[0])))
	case vm.GetProtection() || vm.GetHaManaged():
		f.Refuse("holder VM %d is protected or managed by Proxmox HA", vm.GetVmid())
	case vm.GetPower() != homelabv1.Power_POWER_STOPPED:
		f.Refuse("holder VM %d runs", vm.GetVmid())
	}
	return f.Reason()
}

// missingDisks is why the guest must not be created with new, empty data disks: its old ones
// were not found.
func (g *guestView) missingDisks() string {
	// Only of one that was to be made for the first time, and never was, nothing
	// can be missing.
	if g.record.Made && g.record.MachineID == "" && g.record.Holder.UUID == "" {
		return ""
	}
	var missing []string
	for _, slot := range g.recordedSlots() {
		if slices.Contains(g.wantedSlots(), slot) && !slices.Contains(g.returningSlots(), slot) && g.foreignAt(slot) == nil {
			missing = append(missing, slot)
		}
	}
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("its data disk %s is missing, so it is not created with an empty one\n  look for it (pvesm list on %s); to go on without it, remove it from guests.%s.dataDisks", strings.Join(missing, ", "), g.want.Host, g.name)
}

// chooseHolder is the VMID of the guest's holder, or a free one for it; 0 when none is free.
func (m *model) chooseHolder(g *guestView) int32 {
	if g.holder.VMID != 0 && (len(g.held) > 0 || len(m.fleet.Used[g.holder.VMID]) == 0) {
		return g.holder.VMID
	}
	m.takenNow()
	for ; m.spec.VMIDs.Contains(m.free); m.free++ {
		if vmid := int32(m.free); !m.taken[vmid] && !m.spec.Protected(m.free) { //nolint:gosec // checked by the Spec
			m.taken[vmid] = true
			g.holder = records.Holder{VMID: vmid}
			return vmid
		}
	}
	return 0
}

// planDetach plans to move the data disks from the VM to its holder.
func (m *model) planDetach(g *guestView) {
	slots := g.outgoingSlots()
	if len(slots) == 0 {
		return
	}
	holder := m.chooseHolder(g)
	m.detach(g, holder, g.holder.UUID, slots, fmt.Sprintf("its data disks (%s) are kept in VM %d", strings.Join(slots, ", "), holder))
}

// detach plans to move disks of the VM to another one.
func (m *model) detach(g *guestView, vmid int32, uuid string, slots []string, reason string) *homelabv1.Step {
	s := m.step(g, homelabv1.Action_ACTION_DETACH, nil, reason)
	s.HolderVmid, s.HolderUuid, s.Slots = vmid, uuid, slots
	return s
}

// attach plans to move disks from another VM to the guest's.
func (m *model) attach(g *guestView, vmid int32, uuid string, slots []string, reason string) *homelabv1.Step {
	s := m.step(g, homelabv1.Action_ACTION_ATTACH, nil, reason)
	s.HolderVmid, s.HolderUuid, s.Slots = vmid, uuid, slots
	return s
}

// planAttach plans to move data disks back from the holder, and to remove the holder if that is empty then.
func (m *model) planAttach(g *guestView, slots []string) {
	if len(slots) == 0 && !g.emptyHolder() {
		return
	}
	reason := fmt.Sprintf("its data disks (%s) come back from VM %d", strings.Join(slots, ", "), g.holder.VMID)
	if len(slots) == 0 {
		reason = fmt.Sprintf("VM %d, which kept its data disks, is empty", g.holder.VMID)
	}
	m.attach(g, g.holder.VMID, g.holder.UUID, slots, reason)
}

// emptyHolder says whether the guest has a holder that holds nothing, and gets nothing in this plan.
func (g *guestView) emptyHolder() bool {
	return len(g.held) == 1 && len(g.disksInHolder())+len(g.held[0].VM.GetVolumes()) == 0 && !(g.recreated && len(g.outgoingSlots()) > 0)
}

// planFreeData plans to destroy the guest's holder VMs with the data disks in them.
func (m *model) planFreeData(g *guestView) {
	free := func(h *inventory.Host, holder records.Holder, lost *homelabv1.Loss) {
		s := m.stepOn(h, g, homelabv1.Action_ACTION_FREE, nil, fmt.Sprintf("its data disks are destroyed with VM %d, for good", holder.VMID))
		s.HolderVmid, s.HolderUuid, s.Destroys, s.Loss = holder.VMID, holder.UUID, true, lost
	}
	lost := &homelabv1.Loss{}
	if len(g.held) > 0 {
		lost = loss.Of(g.held[0].VM)
	}
	for _, slot := range g.outgoingSlots() {
		d := diskAt(g.vm.GetDisks(), slot)
		lost.Incoming = append(lost.Incoming, &homelabv1.Disk{Slot: slot, Storage: d.GetStorage(), SizeBytes: d.GetSizeBytes()})
	}
	if len(g.held)+len(lost.GetIncoming()) > 0 {
		free(g.host, g.holder, lost)
	}
	for _, p := range g.otherHolders {
		if h := m.fleet.Hosts[p.Host]; h != nil && h != g.host && h.Obs != nil && !h.Blocked.Blocks() && p.Guest == HolderName(g.name) {
			free(h, records.Holder{VMID: p.VM.GetVmid(), UUID: p.VM.GetUuid()}, loss.Of(p.VM))
		} else {
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, fmt.Sprintf("holder VM %d on %s stays, with older data disks of it; to see them: hlctl orphans", p.VM.GetVmid(), p.Host))
		}
	}
}

// runsWithout is why the data disks in the holder cannot be attached now: the VM runs, and disks
// are only moved into a stopped VM.
func (g *guestView) runsWithout() block.Reason {
	if len(g.waitingSlots()) == 0 || g.vm == nil || g.vm.GetPower() == homelabv1.Power_POWER_STOPPED {
		return block.Reason{}
	}
	return block.Refused(fmt.Sprintf("its data disks are in VM %d, and it runs without them\nstop it first: hlctl guests stop %s; then hlctl apply", g.holder.VMID, g.name))
}

// planHeld plans to attach the disks that are still in a holder, or notes why that cannot be
// done. It returns whether the guest may be started now.
func (m *model) planHeld(g *guestView) bool {
	if k := m.putAway(g); k != nil {
		m.explain(g, block.Refused(fmt.Sprintf("its system disk is in VM %d, because a command was interrupted\nto bring the disk back: hlctl guests undo %s", k.VM.GetVmid(), g.name)))
		return false
	}
	if v := g.heldElsewhere(g.expectedSlots()); v.Blocks() {
		m.explain(g, v)
		return false
	}
	// A running guest gets a disk that is back in the Spec at a restart (planChange).
	lacks := slices.ContainsFunc(g.waitingSlots(), func(slot string) bool { return !g.running() || slices.Contains(g.expectedSlots(), slot) })
	if !lacks && !g.emptyHolder() && len(g.held) < 2 {
		return true
	}
	v := m.holderBlocked(g)
	if !v.Blocks() {
		v = m.allowed(g)
	}
	if !v.Blocks() {
		v = g.runsWithout()
	}
	if v.Blocks() {
		m.explain(g, v)
		return false
	}
	m.planAttach(g, g.waitingSlots())
	return true
}

func slotsOf(disks []*homelabv1.Disk) []string {
	slots := make([]string, 0, len(disks))
	for _, d := range disks {
		slots = append(slots, d.Slot)
	}
	slices.Sort(slots)
	return slots
}
