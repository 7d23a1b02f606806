package plantest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// addDataDisks creates the data disks of a new VM, except for the slots in but, whose disks are attached later. A
// second disk for a slot would hide the first.
func (w *World) addDataDisks(vm *VM, g *spec.Guest, but []string) {
	for _, d := range w.hardware(g, g.Host, records.Guest{}).GetDataDisks() {
		if !slices.Contains(but, d.GetSlot()) {
			w.addDisk(vm, d)
		}
	}
}

// addDisk gives a VM a new data disk.
func (w *World) addDisk(vm *VM, d *homelabv1.Disk) {
	slot := d.GetSlot()
	if old := w.Data[vm.Guest][slot]; old != "" && w.hasVolume(old) {
		w.recordViolation("VM %d of %s gets an empty disk %s, and %s is somewhere else", vm.VMID, vm.Guest, slot, old)
	}

	w.number++
	volume := fmt.Sprintf("data-%d", w.number)
	if vm.DataDisks == nil {
		vm.DataDisks = map[string]string{}
	}
	vm.DataDisks[slot] = volume
	vm.Hardware.DataDisks = append(vm.Hardware.DataDisks, d)

	if w.Data[vm.Guest] == nil {
		w.Data[vm.Guest] = map[string]string{}
	}
	w.Data[vm.Guest][slot] = volume
}

// hasVolume reports whether any VM has a data volume.
func (w *World) hasVolume(volume string) bool {
	for _, h := range w.Hosts {
		for _, vm := range h.VMs {
			if slices.Contains(slices.Collect(maps.Values(vm.DataDisks)), volume) || slices.Contains(slices.Collect(maps.Values(vm.Unused)), volume) {
				return true
			}
		}
	}
	return false
}

// missingData returns the slot of a Spec data disk that is on the placeholder VM instead of the guest's VM, or "".
func (w *World) missingData(vm *VM) string {
	for _, placeholder := range w.HostOf(vm).VMs {
		for _, d := range w.guest(vm.Guest).DataDisks {
			if placeholder.Guest == assess.PlaceholderName(vm.Guest) && placeholder.DataDisks[d.Slot] != "" && vm.DataDisks[d.Slot] == "" {
				return d.Slot
			}
		}
	}
	return ""
}

// AddDetachedDisk gives a VM a detached disk with somebody's data, which must never be lost.
func (w *World) AddDetachedDisk(vm *VM) {
	w.number++
	volume := fmt.Sprintf("data-%d", w.number)
	vm.addUnused(volume)
	w.Data[volume] = map[string]string{"unused": volume}
}

func (vm *VM) addUnused(volume string) {
	if vm.Unused == nil {
		vm.Unused = map[string]string{}
	}
	n := 0
	for vm.Unused[fmt.Sprint("unused", n)] != "" {
		n++
	}
	vm.Unused[fmt.Sprint("unused", n)] = volume
}

// checkListed checks that a step lists exactly the volumes that are destroyed with the VM.
func (w *World) checkListed(s *homelabv1.Step, vm *VM) {
	for _, v := range observeVM(vm).GetVolumes() {
		listed := slices.ContainsFunc(s.GetLoss().GetVolumes(), func(l *homelabv1.Volume) bool { return l.GetVolid() == v.GetVolid() })
		if stays := slices.Contains(vm.Plugged, v.GetSlot()); listed == stays {
			w.recordViolation("step %s: volume %s is in its list: %t; it is destroyed: %t", s.GetId(), v.GetVolid(), listed, !stays)
		}
	}
}

// lostData names a data volume that no VM holds any more, or returns "".
func (w *World) lostData() string {
	for _, guest := range slices.Sorted(maps.Keys(w.Data)) {
		for slot, volume := range w.Data[guest] {
			if !w.hasVolume(volume) {
				return fmt.Sprintf("%s (%s of %s)", volume, slot, guest)
			}
		}
	}
	return ""
}

func (w *World) isDestroying(h *Host, vmid int32) bool {
	return slices.ContainsFunc(h.Intents, func(i *homelabv1.Intent) bool {
		return i.GetIdentity().GetVmid() == vmid && i.GetDestroying()
	})
}

// stopVMOrK3s stops a VM, or only its k3s, and records a violation if that loses the quorum.
func (w *World) stopVMOrK3s(s *homelabv1.Step, vm *VM, power bool) {
	_, _, before := w.Quorum()
	if s.GetLeavesFirst() {
		delete(w.Nodes, w.nodeName(s.GetGuest()))
	}
	vm.Active = false
	if power {
		vm.Power = homelabv1.Power_POWER_STOPPED
		vm.Booted = false
		vm.QEMU = ""
	}

	// A single server may restart, or stop after its snapshot; otherwise it could never be changed.
	voters, healthy, after := w.Quorum()
	onlyServer := voters == 1 && (s.GetRestarts() || w.hasSnapshot(vm))
	announced := w.pauses && s.GetPausesCluster()
	if before && !after && !onlyServer && !announced {
		w.recordViolation("step %s costs the quorum: %d voters, %d healthy", s.GetId(), voters, healthy)
	}
}

// runThroughServer runs a step that a healthy server performs for another guest.
func (w *World) runThroughServer(h *Host, s *homelabv1.Step, how Outcome) error {
	server := w.Nodes[w.nodeName(s.GetThrough())]
	verifies := s.GetAction() == homelabv1.Action_ACTION_VERIFY_CLUSTER
	onlyReads := verifies || s.GetGuest() == ""
	switch {
	case server == nil || h.VMs[server.VM.VMID] != server.VM || !w.isK3sUp(server.VM) || server.Learner:
		w.recordViolation("step %s goes through %s, which is no healthy server of %s", s.GetId(), s.GetThrough(), h.Name)
		return errStep
	case h.Clock.Abs() > 1e9 && !onlyReads && s.GetAction() != homelabv1.Action_ACTION_UNCORDON: // a node that is back must not stay cordoned
		w.recordViolation("step %s on a host whose clock is off", s.GetId())
		return errStep
	case how == Fails:
		return nil
	case verifies:
		return w.verifyCluster(s)
	}

	if s.GetRestores() && s.GetAction() == homelabv1.Action_ACTION_SNAPSHOT && how == Succeeds {
		w.expectRestore(s.GetGuest())
	}

	node := w.nodeName(s.GetGuest())
	m := w.Nodes[node]
	if s.GetAction() == homelabv1.Action_ACTION_LABEL {
		if m != nil {
			w.labelNode(s, m)
		}
		return nil
	}
	if s.GetAction() != homelabv1.Action_ACTION_LEAVE {
		w.setCordon(s, m)
		return nil
	}

	voters, healthy, ok := w.Quorum()
	switch {
	case m == nil:
		return nil
	case !ok:
		w.recordViolation("step %s without quorum: %d voters, %d healthy", s.GetId(), voters, healthy)
		return errStep
	case w.isK3sUp(m.VM):
		w.recordViolation("step %s takes out %s while its k3s runs: it would join again", s.GetId(), node)
		return errStep
	}

	delete(w.Nodes, node)
	if voters, healthy, ok := w.Quorum(); !ok {
		w.recordViolation("step %s costs the quorum: %d voters, %d healthy", s.GetId(), voters, healthy)
	}
	return nil
}

// setCordon cordons a Node for a drain, and uncordons it after a restart.
func (w *World) setCordon(s *homelabv1.Step, m *K3sNode) {
	if s.GetAction() == homelabv1.Action_ACTION_SNAPSHOT || m == nil {
		return
	}
	m.Cordoned = s.GetAction() == homelabv1.Action_ACTION_DRAIN
}

// nodeName returns the name of a guest's Node, which does not change after the guest's creation.
func (w *World) nodeName(guest string) string {
	if r := w.Records[guest]; r.NodeName != "" {
		return r.NodeName
	}
	if g := w.guest(guest); g != nil {
		return g.NodeName()
	}
	return guest
}

func (w *World) destroyVM(h *Host, s *homelabv1.Step, how Outcome) error {
	vm := h.VMs[s.GetVmid()]
	switch {
	case vm == nil:
		return nil
	case vm.Ours || vm.Guest != s.GetGuest() || vm.UUID != s.GetUuid() || vm.Generation != s.GetGeneration():
		w.recordViolation("step %s destroys VM %d, which is not ours", s.GetId(), vm.VMID)
		return errStep
	case vm.HA || vm.Protection || vm.Lock != "" || w.Spec.Protected(int(vm.VMID)):
		w.recordViolation("step %s destroys VM %d, which must not be changed", s.GetId(), vm.VMID)
		return errStep
	case vm.Power != homelabv1.Power_POWER_STOPPED:
		w.recordViolation("step %s destroys VM %d, which runs", s.GetId(), vm.VMID)
		return errStep
	case len(vm.DataDisks) > 0:
		w.recordViolation("step %s destroys VM %d with its data disks", s.GetId(), vm.VMID)
		return errStep
	case len(vm.Snapshots) > 0 && !(slices.Contains(w.named, vm.Guest) && slices.Equal(s.GetLoss().GetSnapshots(), vm.Snapshots)):
		w.recordViolation("step %s destroys VM %d with its snapshots", s.GetId(), vm.VMID)
		return errStep
	}

	if m := w.Nodes[w.nodeName(vm.Guest)]; m != nil && m.VM == vm && !w.hasSnapshot(vm) {
		w.recordViolation("step %s destroys VM %d, which is still in the cluster", s.GetId(), vm.VMID)
		return errStep
	}
	if why := w.whyKeepDisk(vm); why != "" {
		w.recordViolation("step %s destroys the disk of %s, %s", s.GetId(), vm.Guest, why)
		return errStep
	}
	if how == Fails {
		return nil
	}

	h.Intents = xslices.Without(h.Intents, func(i *homelabv1.Intent) bool { return i.GetIdentity().GetVmid() == vm.VMID })
	if action.VariantOf(s).OnRetainedDisk() && vm.Hardware.GetSystemDisk() != nil {
		w.retainSystemDisk(h, s, vm)
	}
	w.checkListed(s, vm)

	intent := &homelabv1.Intent{
		Identity: &homelabv1.Identity{Fleet: Fleet, Guest: vm.Guest, Generation: vm.Generation, Vmid: vm.VMID, Uuid: vm.UUID, Mark: vm.Mark},
		Step:     s.GetId(), Worker: No(""), Destroying: true,
	}
	if how == Killed && w.number%2 == 0 { // the VM is whole
		h.Intents = append(h.Intents, intent)
		return errStep
	}
	delete(h.VMs, vm.VMID)
	if w.op.Deletes() || w.run.Purges(vm.Guest) {
		w.purgeFromJobs(h, vm.VMID)
	}
	if how == Killed { // its volumes are not freed yet
		h.Leftovers = append(h.Leftovers, vm.VMID)
		h.Intents = append(h.Intents, intent)
	}
	w.checkData(s)
	return nil
}

// retainSystemDisk moves a VM's system disk to a new rollback-disk VM.
func (w *World) retainSystemDisk(h *Host, s *homelabv1.Step, vm *VM) {
	name := w.Records[vm.Guest].RollbackDiskVM.Name
	uuid := w.Records[vm.Guest].RollbackDiskVM.UUID
	w.checkNewVM(h, &homelabv1.Step{Id: s.GetId(), Guest: name, Vmid: s.GetHolderVmid()})
	h.VMs[s.GetHolderVmid()] = &VM{
		VMID: s.GetHolderVmid(), Name: "hl-kept-" + vm.Guest, UUID: uuid, Guest: name, Generation: vm.Generation,
		Mark: w.Mark(name, s.GetHolderVmid(), uuid, vm.Generation), Power: homelabv1.Power_POWER_STOPPED, Memory: 1 << 24, Hardware: &homelabv1.Hardware{SystemDisk: vm.Hardware.GetSystemDisk()},
	}
	vm.Hardware.SystemDisk = nil
}

// freeRetainedDisk frees a system disk that was retained.
func (w *World) freeRetainedDisk(h *Host, s *homelabv1.Step, how Outcome) error {
	vm := h.VMs[s.GetVmid()]
	if vm == nil {
		return nil
	}

	retained, ok := mark.ParseRetainedDisk(vm.Guest)
	if !ok || vm.UUID != s.GetUuid() || retained.Until.After(w.Now) {
		w.recordViolation("step %s frees VM %d, which keeps no disk whose time is over", s.GetId(), vm.VMID)
		return errStep
	}
	for _, other := range h.VMs {
		if other.Guest == retained.Guest && other.Hardware.GetSystemDisk() == nil {
			w.recordViolation("step %s frees the only system disk of %s", s.GetId(), retained.Guest)
			return errStep
		}
	}

	w.checkListed(s, vm)
	if how != Fails {
		delete(h.VMs, vm.VMID)
	}
	w.checkData(s)
	return nil
}

func (w *World) checkData(s *homelabv1.Step) {
	if lost := w.lostData(); lost != "" {
		w.recordViolation("step %s loses the data volume %s", s.GetId(), lost)
	}
}

// detachDisks moves data disks to the placeholder VM, which it creates if needed.
func (w *World) detachDisks(h *Host, s *homelabv1.Step, vm *VM, how Outcome) error {
	vmid := s.GetHolderVmid()
	uuid := cmp.Or(s.GetHolderUuid(), w.Records[vm.Guest].Placeholder.UUID)
	if vm.Power != homelabv1.Power_POWER_STOPPED {
		w.recordViolation("step %s takes disks from VM %d, which runs", s.GetId(), vm.VMID)
		return errStep
	}

	placeholder := h.VMs[vmid]
	switch {
	case placeholder != nil && placeholder.UUID != uuid:
		w.recordViolation("step %s moves disks to VM %d, which is not our holder", s.GetId(), placeholder.VMID)
		return errStep
	case placeholder == nil:
		w.checkNewVM(h, &homelabv1.Step{Id: s.GetId(), Guest: assess.PlaceholderName(vm.Guest), Vmid: vmid})
		placeholder = &VM{
			VMID: vmid, Name: "hl-holder-" + vm.Guest, UUID: uuid, Guest: assess.PlaceholderName(vm.Guest), Generation: vm.Generation,
			Mark: w.Mark(assess.PlaceholderName(vm.Guest), vmid, uuid, vm.Generation), Power: homelabv1.Power_POWER_STOPPED, Memory: 1 << 24, Hardware: &homelabv1.Hardware{},
		}
		h.VMs[placeholder.VMID] = placeholder
	}

	if s.Onboot != nil {
		vm.setOnboot(s.GetOnboot())
	}
	w.moveDisks(vm, placeholder, s.GetSlots(), how)
	w.checkData(s)
	if how == Killed {
		return errStep
	}
	return nil
}

func (vm *VM) setOnboot(on bool) {
	vm.OnBoot = on
	if vm.Hardware != nil {
		vm.Hardware = proto.CloneOf(vm.Hardware)
		vm.Hardware.Onboot = on
	}
}

// moveDisks moves disks between VMs. A killed step moves only the first.
func (w *World) moveDisks(from, to *VM, slots []string, how Outcome) {
	for _, slot := range slots {
		if volume, ok := from.Unused[slot]; ok {
			to.addUnused(volume)
			delete(from.Unused, slot)
		}

		volume, ok := from.DataDisks[slot]
		if !ok {
			continue
		}
		if to.DataDisks == nil {
			to.DataDisks = map[string]string{}
		}
		if other := to.DataDisks[slot]; other != "" {
			w.recordViolation("disk %s of VM %d is moved over %s of VM %d", slot, from.VMID, other, to.VMID)
			return
		}

		to.DataDisks[slot] = volume
		delete(from.DataDisks, slot)
		at := indexOfSlot(from.Hardware.GetDataDisks(), slot)
		to.Hardware.DataDisks = append(to.Hardware.DataDisks, from.Hardware.GetDataDisks()[at])
		from.Hardware.DataDisks = slices.Delete(slices.Clone(from.Hardware.GetDataDisks()), at, at+1)
		if how == Killed {
			return
		}
	}
}

func (w *World) attachDisks(h *Host, s *homelabv1.Step, vm *VM, how Outcome) error {
	if placeholder := h.VMs[s.GetHolderVmid()]; placeholder != nil {
		if placeholder.Guest != assess.PlaceholderName(vm.Guest) {
			w.recordViolation("step %s takes disks from VM %d, which is not our holder", s.GetId(), placeholder.VMID)
			return errStep
		}
		if len(s.GetSlots()) > 0 && vm.Power != homelabv1.Power_POWER_STOPPED {
			w.recordViolation("step %s gives disks to VM %d, which runs", s.GetId(), vm.VMID)
			return errStep
		}

		w.moveDisks(placeholder, vm, s.GetSlots(), how)
		if how == Killed {
			return errStep
		}
		if s.Onboot != nil {
			vm.setOnboot(s.GetOnboot())
		}
		if len(placeholder.DataDisks)+len(placeholder.Unused) == 0 {
			delete(h.VMs, placeholder.VMID)
		}
	}
	w.checkData(s)
	return nil
}
