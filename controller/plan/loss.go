package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/loss"
	"github.com/homeiac/homelab/internal/pveparse"
)

// Every step that destroys a VM carries the list of what goes with it (package loss). For a guest's VM
// that list is made here, and so is the decision whether a person must name the guest.

// Slots that every VM of ours may have beside its data disks.
var knownSlots = []string{change.SystemSlot, "ide2", "efidisk0", "tpmstate0"}

// listLoss lists what the destruction of the guest's VM takes with it, after planKeep has decided about
// its system disk. It warns of a person's data in that list, and has the guest confirmed by name.
func (m *model) listLoss(g *guestView) *homelabv1.Loss {
	l := loss.Of(g.vm, append(g.outgoingSlots(), g.keeps.GetSlot())...)
	lost := g.destroyedWithIt()
	warn := func(text string) { m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, text) }
	switch claims, known := m.claimsOnDisk(g); {
	case g.keeps != nil && len(claims) > 0:
		warn(fmt.Sprintf("pods have volumes on it (%s); they stay on its old system disk, and are deleted with that on %s",
			block.Few(claims, 3), g.keeps.GetUntil().AsTime().Format(time.DateOnly)))
	case g.keeps != nil:
	case !known:
		lost = append(lost, "pods may have volumes on its system disk")
	case len(claims) > 0:
		l.Claims, lost = claims, append(lost, "pods have volumes on its system disk ("+block.Few(claims, 3)+")")
	}
	for _, what := range lost {
		warn(what + "; that is destroyed too")
	}
	if op := m.want.Operation; len(lost) > 0 && (op == nil || op.Kind != OpDestroy) { // the Spec's name confirms that
		m.byNameOnly = append(m.byNameOnly, g.name)
	}
	for _, v := range g.vm.GetVolumes() {
		if pveparse.Foreign(v.GetVolid(), g.vm.GetVmid()) {
			m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, foreignText(v)+", so it is only unplugged")
		}
	}
	return l
}

// destroysUnknownDisks is why hlctl destroy does nothing: it promises to keep data disks, and a guest has
// one that cannot go to its holder.
func (m *model) destroysUnknownDisks(op Operation) block.Reason {
	var f block.Reasons
	for _, g := range m.guests {
		if op.DataDisks || g.vm == nil || g.why.Blocks() || m.staysAdopted(g) || m.givenUp(g) {
			continue
		}
		for _, what := range g.unknownVolumes() {
			f.Refuse("%s: %s\nto keep it, move it to another VM in Proxmox; to destroy it too, add --destroy %[1]s", g.name, what)
		}
	}
	return f.Reason()
}

// claimsOnDisk are the claims whose volumes may be on the guest's system disk.
func (m *model) claimsOnDisk(g *guestView) (claims []string, known bool) {
	if !m.inCluster(g) || g.neverJoined() {
		return nil, true
	}
	return m.localClaims(g)
}

// neverJoined says that the record proves that the guest never was in the cluster, so no pod ever ran on it.
func (g *guestView) neverJoined() bool {
	return g.fullyRecorded() && !g.record.Joined && g.record.ReadyAt.IsZero()
}

// LosesMore is why the step destroy must not follow: the guest's VM now holds something that is not in
// the step's list. It is empty when it may. The controller asks before each step that interrupts the guest.
func LosesMore(want Want, seen Seen, destroy *homelabv1.Step, moved []string, now time.Time) string {
	m := newModel(want, seen, now)
	g := m.view(destroy.GetGuest())
	if g == nil || g.vm == nil {
		return ""
	}
	l := loss.Of(g.vm, append(slices.Clone(moved), destroy.GetKept().GetSlot())...)
	if destroy.GetKept() == nil && !want.Operation.Deletes() && !want.Destroy[g.name] {
		l.Claims, _ = m.claimsOnDisk(g)
	}
	if more := loss.Beyond(destroy.GetLoss(), l); more != "" {
		return fmt.Sprintf("VM %d now holds what the plan did not name: %s", g.vmid, more)
	}
	return ""
}

// destroyedWithIt lists what would be lost with the VM beside its system disk. Such a VM is
// destroyed only by name.
func (g *guestView) destroyedWithIt() []string {
	var all []string
	if s := g.vm.GetSnapshots(); len(s) > 0 {
		all = append(all, "it has snapshots ("+strings.Join(s, ", ")+")")
	}
	if g.vm.GetPendingChanges() {
		all = append(all, fmt.Sprintf("changes of it wait for its next start (qm pending %d)", g.vm.GetVmid()))
	}
	return append(all, g.unknownVolumes()...)
}

// unknownVolumes describes the disks of the VM that are neither its system disk nor go to its holder.
func (g *guestView) unknownVolumes() []string {
	var all []string
	for _, v := range loss.Of(g.vm, slices.Concat(knownSlots, g.outgoingSlots())...).GetVolumes() {
		switch {
		case pveparse.Unused(v.GetSlot()):
			all = append(all, fmt.Sprintf("it holds disk %s (%s), which was detached", v.GetVolid(), v.GetSlot()))
		case g.adopted() && (v.GetSlot() == g.ownDisk() || pveparse.Owner(v.GetVolid()) == 0 && !diskIn(g.vm.GetDisks(), v.GetSlot())):
		default:
			all = append(all, fmt.Sprintf("it holds volume %s (%s), which the Spec does not know", v.GetVolid(), v.GetSlot()))
		}
	}
	return all
}

// ownDisk is the slot of the system disk of an adopted VM: its only disk, or scsi0. Others may
// hold data.
func (g *guestView) ownDisk() string {
	var slots []string
	data := g.dataSlots()
	for _, d := range g.vm.GetDisks() {
		if d.GetSlot() != "efidisk0" && d.GetSlot() != "tpmstate0" && !slices.Contains(data, d.GetSlot()) && g.foreignAt(d.GetSlot()) == nil {
			slots = append(slots, d.GetSlot())
		}
	}
	if len(slots) == 1 {
		return slots[0]
	}
	return change.SystemSlot
}

// foreignAt is the volume of another VMID in a slot of the guest's VM; nil for none. It is never ours.
func (g *guestView) foreignAt(slot string) *homelabv1.Volume {
	for _, v := range g.vm.GetVolumes() {
		if v.GetSlot() == slot && pveparse.Foreign(v.GetVolid(), g.vm.GetVmid()) {
			return v
		}
	}
	return nil
}

func foreignText(v *homelabv1.Volume) string {
	if pveparse.OfKubernetes(v.GetVolid()) {
		return fmt.Sprintf("%s (%s) is a volume of Kubernetes", v.GetVolid(), v.GetSlot())
	}
	return fmt.Sprintf("volume %s (%s) belongs to VMID %d", v.GetVolid(), v.GetSlot(), pveparse.Owner(v.GetVolid()))
}

// besideSystemDisk describes what a template, or a VM that keeps an old system disk, holds beside that
// disk. Somebody put it there, so the VM is not destroyed.
func besideSystemDisk(vm *homelabv1.VirtualMachine) string {
	return strings.Join(loss.Lines(loss.Of(vm, change.SystemSlot)), ", ")
}
