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
)

// Data disks survive a recreation of their guest. Meanwhile they are attached to a holder VM of ours on
// the same host, which is recognized by its mark.

// HolderState is a holder VM of ours with the data disks that it holds.
type HolderState struct {
	Guest, Host string
	VM          *homelabv1.VirtualMachine
}

// findHolder finds the guest's holder VM: the one that was seen, else the one in its record.
func (m *model) findHolder(g *guestView) {
	g.holder = g.record.Holder
	if there := m.holders(g.name); len(there) > 0 {
		g.held = there
		g.holder = records.Holder{VMID: there[0].VM.GetVmid(), UUID: there[0].VM.GetUuid()}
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

// dataSlots are the slots of all disks that survive a recreation, by the Spec and by the guest's
// record.
func (g *guestView) dataSlots() []string {
	var slots []string
	for _, d := range g.want.DataDisks {
		slots = append(slots, d.Slot)
	}
	for _, d := range g.record.DataDisks {
		slots = append(slots, d.Slot)
	}
	slices.Sort(slots)
	return slices.Compact(slots)
}

// movingSlots are the slots of the data disks that are in the VM or in the holder now. A
// recreation moves them through the holder.
func (g *guestView) movingSlots() []string {
	slots := append(g.slotsInVM(), slotsOf(g.disksInHolder())...)
	slices.Sort(slots)
	return slices.Compact(slots)
}

// slotsInVM are the slots of the data disks that are in the guest's VM now.
func (g *guestView) slotsInVM() []string {
	return slices.DeleteFunc(g.dataSlots(), func(slot string) bool { return !diskIn(g.vm.GetDisks(), slot) })
}

func diskIn(disks []*homelabv1.Disk, slot string) bool {
	return slices.ContainsFunc(disks, func(d *homelabv1.Disk) bool { return d.Slot == slot })
}

// holderBlocked is why the guest's holder cannot be used: there are two, it is on another host,
// it cannot be read, it is busy, or it has a disk in a slot that the VM uses too.
func (m *model) holderBlocked(g *guestView) block.Reason {
	var f block.Reasons
	switch {
	case len(g.held) > 1:
		return block.Refused(fmt.Sprintf("two VMs keep data disks of it: %s; check them, and delete the wrong one", places(g.held)))
	case len(g.held) == 0:
		if g.record.Holder.UUID != "" && len(m.fleet.Used[g.record.Holder.VMID]) > 0 {
			return block.Refused(fmt.Sprintf("VMID %d was reserved for its data disks, but another VM has it", g.record.Holder.VMID))
		}
		return block.Reason{}
	case g.held[0].Host != g.want.Host:
		return block.Refused(fmt.Sprintf("its data disks are in holder VM %d on %s, but the Spec has it on %s", g.holder.VMID, g.held[0].Host, g.want.Host))
	}
	vm := g.held[0].VM
	for _, d := range g.disksInHolder() {
		if diskIn(g.vm.GetDisks(), d.Slot) {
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
	for _, d := range g.record.DataDisks {
		if !diskIn(g.disksInHolder(), d.Slot) && !diskIn(g.vm.GetDisks(), d.Slot) {
			missing = append(missing, d.Slot)
		}
	}
	if len(missing) == 0 {
		return ""
	}
	return fmt.Sprintf("its data disk %s is missing, so it is not created with an empty one\n  look for it (pvesm list on %s); if you do not need it: hlctl guests delete %s", strings.Join(missing, ", "), g.want.Host, g.name)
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
	slots := g.slotsInVM()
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

// planAttach plans to move the data disks back from the holder, and to remove the holder.
func (m *model) planAttach(g *guestView, slots []string) {
	if len(g.held) == 0 && len(slots) == 0 {
		return
	}
	reason := fmt.Sprintf("its data disks (%s) come back from VM %d", strings.Join(slots, ", "), g.holder.VMID)
	if len(slots) == 0 {
		reason = fmt.Sprintf("VM %d, which kept its data disks, is empty", g.holder.VMID)
	}
	m.attach(g, g.holder.VMID, g.holder.UUID, slots, reason)
}

// planFreeData plans to destroy the guest's holder VM with the data disks in it.
func (m *model) planFreeData(g *guestView) {
	slots := g.movingSlots()
	if len(g.held) == 0 && len(slots) == 0 {
		return
	}
	s := m.step(g, homelabv1.Action_ACTION_FREE, nil, fmt.Sprintf("its data disks (%s) are destroyed with VM %d, for good", strings.Join(slots, ", "), g.holder.VMID))
	s.HolderVmid, s.HolderUuid, s.Destroys = g.holder.VMID, g.holder.UUID, true
}

// runsWithout is why the data disks in the holder cannot be attached now: the VM runs, and disks
// are only moved into a stopped VM.
func (g *guestView) runsWithout() block.Reason {
	if len(g.disksInHolder()) == 0 || g.vm == nil || g.vm.GetPower() == homelabv1.Power_POWER_STOPPED {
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
	if len(g.held) == 0 {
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
	m.planAttach(g, slotsOf(g.disksInHolder()))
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
