package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/plan/cluster"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/loss"
	"github.com/homeiac/homelab/internal/mark"
	"github.com/homeiac/homelab/internal/spec"
)

// The system disk of a guest that is recreated or deleted is kept for a while, in a VM of its own
// that is made as a holder is. The name in its mark says of which guest, until when, and of which VM
// the disk was (mark.Kept), so nothing about it has to be remembered.

// keptDisk is an earlier system disk of a guest.
type keptDisk struct {
	mark.Kept
	inventory.Place // the VM that keeps it
}

// kept are the earlier system disks of a guest that were seen, the oldest first. An empty name
// means those of all guests.
func (m *model) kept(guest string) []keptDisk {
	if m.allKept == nil {
		m.allKept = []keptDisk{}
		for _, name := range slices.Sorted(maps.Keys(m.fleet.Ours)) {
			if k, ok := mark.KeptOf(name); ok {
				for _, p := range m.fleet.Ours[name] {
					m.allKept = append(m.allKept, keptDisk{k, p})
				}
			}
		}
		// keep: may have become shorter, so the last one need not be kept the longest.
		last := func(k keptDisk) int {
			if m.want.Guests[k.Kept.Guest].Keeper.UUID == k.VM.GetUuid() {
				return 1
			}
			return 0
		}
		slices.SortStableFunc(m.allKept, func(a, b keptDisk) int {
			return cmp.Or(cmp.Compare(a.Kept.Guest, b.Kept.Guest), last(a)-last(b), a.Until.Compare(b.Until))
		})
	}
	var all []keptDisk
	for _, k := range m.allKept {
		if guest == "" || guest == k.Kept.Guest {
			all = append(all, k)
		}
	}
	return all
}

// disk describes the disk; its size is 0 when it is not there.
func (k keptDisk) disk() *homelabv1.KeptDisk {
	d := &homelabv1.KeptDisk{Guest: k.Kept.Guest, Host: k.Host, Vmid: k.VM.GetVmid(), Slot: change.SystemSlot, Until: timestamppb.New(k.Until)}
	for _, have := range k.VM.GetDisks() {
		if have.GetSlot() == change.SystemSlot {
			d.Storage, d.SizeBytes = have.GetStorage(), have.GetSizeBytes()
		}
	}
	return d
}

// KeptDisks are the earlier system disks of all guests that were seen.
func KeptDisks(want Want, seen Seen) []*homelabv1.KeptDisk {
	var all []*homelabv1.KeptDisk
	for _, k := range newModel(want, seen, maxTime).kept("") {
		if d := k.disk(); d.GetStorage() != "" {
			all = append(all, d)
		}
	}
	return all
}

// oldDisk is the system disk that the guest gets back: the last one that was put away. While its VM has
// none, since an undo was cut off, it is the last but that of this undo. It is nil when none is kept.
func (m *model) oldDisk(g *guestView) *keptDisk {
	all := slices.DeleteFunc(m.kept(g.name), func(k keptDisk) bool { return !diskIn(k.VM.GetDisks(), change.SystemSlot) })
	if n := len(all); n > 1 && g.vm != nil && !g.record.Recreating && !diskIn(g.vm.GetDisks(), change.SystemSlot) && all[n-1].VM.GetUuid() == g.record.Keeper.UUID {
		all = all[:n-1]
	}
	if len(all) == 0 {
		return nil
	}
	return &all[len(all)-1]
}

// putAway is the disk that a VM without a system disk lacks: a destruction or an undo of ours was cut
// off. It is nil when the VM has its disk.
func (m *model) putAway(g *guestView) *keptDisk {
	if g.vm == nil || !fact.IsYes(g.vm.GetReadable()) || diskIn(g.vm.GetDisks(), change.SystemSlot) {
		return nil
	}
	return m.oldDisk(g)
}

// planKeep decides whether the system disk is kept when the VM is destroyed, and notes why not. The
// package comment says which one is kept of several.
func (m *model) planKeep(g *guestView, what purpose) {
	if g.want.Keep == 0 || !g.host.Obs.GetKeepsDisks() || g.neverBooted() {
		return
	}
	if k := m.putAway(g); k != nil {
		g.keeps, g.keeperUUID = k.disk(), k.VM.GetUuid()
		return
	}
	present := g.record.SystemDiskOf(g.vm.GetUuid(), g.owner.Generation)
	onlyOne := m.want.HealOnly || g.record.ReadyAt.IsZero()
	for _, k := range m.kept(g.name) {
		if onlyOne && k.Until.After(m.now) && k.Owner.Generation < present.Generation && diskIn(k.VM.GetDisks(), change.SystemSlot) {
			m.keepsNot(g, "an older one is kept in "+keptText(k.disk()))
			return
		}
	}
	disk, why := m.movable(g)
	if why == "" && what == forRecreation {
		why = m.noRoomBeside(g, disk)
	}
	if why == "" {
		why = m.putDiskAway(g, disk)
	}
	if why != "" {
		m.keepsNot(g, why)
	}
}

func (m *model) keepsNot(g *guestView, why string) {
	m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, "its old system disk is not kept: "+why)
}

// systemDisk is the VM's own disk at the system slot; nil for none.
func (g *guestView) systemDisk() *homelabv1.Disk {
	if g.foreignAt(change.SystemSlot) != nil {
		return nil
	}
	return diskAt(g.vm.GetDisks(), change.SystemSlot)
}

// movable is the guest's system disk, or why it cannot be given to another VM.
func (m *model) movable(g *guestView) (disk *homelabv1.Disk, why string) {
	disk = g.systemDisk()
	storage := g.host.Storages[disk.GetStorage()]
	switch {
	case disk == nil:
		return nil, "it has no disk of its own at " + change.SystemSlot
	case len(g.vm.GetSnapshots()) > 0:
		return nil, "the VM has snapshots"
	case g.vm.GetPendingChanges():
		return nil, "changes of the VM wait for its next start"
	case !g.renames(disk.GetStorage()):
		return nil, fmt.Sprintf("storage %s (%s) cannot give a disk to another VM", disk.GetStorage(), storage.GetType())
	}
	return disk, ""
}

// noRoomBeside is why the storage has no room for the guest's new disk beside the old one.
func (m *model) noRoomBeside(g *guestView, old *homelabv1.Disk) string {
	name, c := old.GetStorage(), m.claims[g.host.Name]
	free, need := g.host.Storages[name].GetFreeBytes()-c.storage[name], m.room(g, c)[name]
	if need > free {
		return fmt.Sprintf("storage %s has no room for both: %s free, %s needed", name, human.Less(free, need), human.Size(need))
	}
	c.storage[name] += m.disks(g)[name]
	return ""
}

// lastFreeVMID takes a VMID for a VM that keeps a disk for days: the last free one, since people give
// the first ones to new guests. It is 0 when none is free.
func (m *model) lastFreeVMID() int32 {
	taken := m.takenNow()
	for id := m.spec.VMIDs.Last; m.spec.VMIDs.Contains(id); id-- {
		if vmid := int32(id); !taken[vmid] && !m.spec.Protected(id) { //nolint:gosec // checked by the Spec
			taken[vmid] = true
			return vmid
		}
	}
	return 0
}

// putDiskAway chooses the VM that keeps the guest's present system disk, or says why there is none.
func (m *model) putDiskAway(g *guestView, disk *homelabv1.Disk) (why string) {
	vmid := g.record.Keeper.VMID
	if k, ok := mark.KeptOf(g.record.Keeper.Name); !ok || k.UUID != g.vm.GetUuid() || len(m.fleet.Used[vmid]) > 0 || m.takenNow()[vmid] {
		vmid = m.lastFreeVMID()
	}
	if vmid == 0 {
		return fmt.Sprintf("no VMID is free in vmids: %d-%d (%s)", m.spec.VMIDs.First, m.spec.VMIDs.Last, m.at("vmids"))
	}
	g.keeps = &homelabv1.KeptDisk{
		Guest: g.name, Host: g.host.Name, Vmid: vmid, Slot: change.SystemSlot, Storage: disk.GetStorage(), SizeBytes: disk.GetSizeBytes(),
		Until: timestamppb.New(m.now.Add(cmp.Or(g.want.Keep, spec.DefaultKeep))),
	}
	return ""
}

// keptText tells where a disk is kept, what it costs, and until when.
func keptText(d *homelabv1.KeptDisk) string {
	return fmt.Sprintf("VM %d until %s (%s on %s)", d.GetVmid(), d.GetUntil().AsTime().Format(time.DateOnly), human.Size(d.GetSizeBytes()), d.GetStorage())
}

// planFree plans to free the system disks whose time is over.
func (m *model) planFree() {
	for _, k := range m.kept("") {
		h, vm := m.fleet.Hosts[k.Host], k.VM
		left := vm.GetHaManaged() || vm.GetProtection() || vm.GetLock() != "" || len(vm.GetTasks()) > 0 || m.spec.Protected(int(vm.GetVmid()))
		if k.Until.After(m.now) || h.Blocked.Blocks() || left || vm.GetPower() != homelabv1.Power_POWER_STOPPED {
			continue
		}
		if g := m.view(k.Kept.Guest); g != nil && m.putAway(g) != nil {
			continue // its VM has no other
		}
		if more := besideSystemDisk(vm); more != "" {
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, "", k.Host, fmt.Sprintf("the old system disk of %s is not freed yet: VM %d, which keeps it, also holds %s\nmove that to another VM in Proxmox, then: hlctl apply",
				k.Kept.Guest, vm.GetVmid(), more))
			continue
		}
		m.add(&homelabv1.Step{
			Id: fmt.Sprintf("free/%s/%s/%d", k.Host, k.Kept.Guest, vm.GetVmid()), Action: homelabv1.Action_ACTION_FREE, Guest: k.Kept.Guest, Host: k.Host,
			Vmid: vm.GetVmid(), Uuid: vm.GetUuid(), Generation: k.Owner.Generation, HolderVmid: vm.GetVmid(), HolderUuid: vm.GetUuid(), Kept: k.disk(), Destroys: true, Loss: loss.Of(vm),
			Reason: "its old system disk was kept in " + keptText(k.disk()),
		})
	}
}

// noGuest is why nothing can be done for a name that no guest has.
func (m *model) noGuest(name string) string {
	if len(m.kept(name)) > 0 {
		return putBack(name)
	}
	return fmt.Sprintf("there is no guest %s; see: hlctl guests", name)
}

// planUndoNamed gives the guest the system disk back that it had before it was recreated or
// deleted. The present one is kept in its place, so an undo can be undone. A member leaves the cluster
// first and joins it again, since the cluster knows the present disk's etcd member and password.
func (m *model) planUndoNamed(g *guestView) block.Reason {
	back, without := m.oldDisk(g), m.putAway(g) != nil
	if v := m.mayUndoNamed(g, back); v.Blocks() {
		return v
	}
	l, v := m.mayUndoMember(g, back)
	if v.Blocks() {
		return v
	}
	if !without {
		disk, why := m.movable(g)
		if why == "" {
			why = m.putDiskAway(g, disk)
		}
		if why != "" {
			return block.Refused("its present system disk cannot be kept: " + why)
		}
	}
	if g.want.IsMember() && m.inCluster(g) && g.situation == Booted {
		m.check(g, true)
	}
	m.planOff(g, l)
	if !without {
		m.detach(g, g.keeps.GetVmid(), "", []string{change.SystemSlot}, "its present system disk is kept in "+keptText(g.keeps)).Kept = g.keeps
	}
	m.attach(g, back.VM.GetVmid(), back.VM.GetUuid(), []string{change.SystemSlot},
		fmt.Sprintf("its system disk of generation %d comes back from VM %d", back.Owner.Generation, back.VM.GetVmid())).Kept = back.disk()
	if g.want.Standby() {
		return block.Reason{}
	}
	m.start(g, "after that")
	if !m.inCluster(g) {
		return block.Reason{}
	}
	how := "as agent, with the k3s on its old disk"
	if g.want.IsServer() {
		how = "as server, until it is a voter"
		if back.Member {
			m.planCleanOldDisk(g)
		}
	}
	m.joinAs(g, nil, how)
	return block.Reason{}
}

// planOff stops the guest, and takes it out of the cluster if it is a member.
func (m *model) planOff(g *guestView, l cluster.Leaving) {
	var server *guestView
	if l.Any() {
		server, _ = m.healthyServer(g)
	}
	if server != nil && g.want.IsServer() {
		m.planSnapshot(g, server, nil)
	}
	if server != nil {
		m.planDrain(g, l, server)
	}
	if g.situation != Stopped {
		m.stop(g, "its system disk is exchanged")
	}
	if server != nil {
		m.planLeave(g, l, server, nil, "with its old disk it joins as a new member")
	}
}

// planCleanOldDisk removes the k3s of an old system disk before its server joins: etcd is never started
// with old data. The volumes of pods stay.
func (m *model) planCleanOldDisk(g *guestView) {
	m.clean(g, "k3s on its old disk has old data of the cluster; volumes of pods stay")
}

// hasOldCluster says whether the guest is a server that got an old system disk back and has not joined
// with it yet.
func (g *guestView) hasOldCluster() bool {
	return g.want.IsServer() && !g.record.Joined && g.vm != nil && g.record.Disk.UUID != "" &&
		g.record.UUID == g.vm.GetUuid() && g.record.Generation == g.owner.Generation
}

// putBack is how a guest that the Spec does not name gets its old system disk back.
func putBack(guest string) string {
	return fmt.Sprintf("it is not in the Spec: put guests.%s back, then hlctl apply, then hlctl guests undo %[1]s", guest)
}

// mayUndoNamed is why a guest cannot get its earlier system disk back.
func (m *model) mayUndoNamed(g *guestView, back *keptDisk) block.Reason {
	switch {
	case back == nil:
		return block.Refused("there is no old system disk of it; to see all old disks: hlctl status")
	case m.spec.Guests[g.name] == nil:
		return block.Refused(putBack(g.name))
	case g.vm == nil:
		return block.Refused("it has no VM; create it with hlctl apply, then hlctl guests undo " + g.name)
	case back.Host != g.host.Name:
		return block.Refused(fmt.Sprintf("its old system disk is on %s, and it is on %s", back.Host, g.host.Name))
	}
	if v := m.allowed(g); v.Blocks() {
		return v
	}
	return m.cannotRun(g)
}

// mayUndoMember judges whether the guest may leave the cluster, and join it again with its old disk.
func (m *model) mayUndoMember(g *guestView, back *keptDisk) (cluster.Leaving, block.Reason) {
	if !m.inCluster(g) {
		if back.Member {
			return cluster.Leaving{}, block.Refused("k3s on its old system disk would join a cluster, but the Spec has it in none\n" + back.toRead())
		}
		return cluster.Leaving{}, block.Reason{}
	}
	l, v := m.leave(g)
	if l.Member != nil && m.cluster.Voters == 1 {
		return l, block.Refused("it is the only server, and its old system disk lacks everything that the cluster has stored since\n" +
			"with three servers it can join again with its old disk: add two, then hlctl apply\n" + back.toRead())
	}
	var f block.Reasons
	f.Add(v)
	if l.Any() {
		_, v := m.healthyServer(g)
		f.Add(v)
	}
	if g.want.IsServer() {
		f.Add(m.cluster.OtherLearner(g.member()))
		f.Add(g.host.ClockOff())
	}
	f.Add(m.joinable(g))
	return l, f.Reason()
}

// toRead is how to get at the files of a disk that its guest does not get back.
func (k keptDisk) toRead() string {
	return fmt.Sprintf("the disk is in VM %d on %s; to read its files, give it to another VM: qm disk move %[1]d %[3]s --target-vmid VMID --target-disk scsi9",
		k.VM.GetVmid(), k.Host, change.SystemSlot)
}
