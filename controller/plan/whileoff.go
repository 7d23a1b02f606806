package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
)

// Most settings that need a restart wait in Proxmox for the VM's next start. Some would not wait: Proxmox
// unplugs a mounted disk or a network card at once. Those are made between the stop and the start.

// needsStop says whether a change is one of those.
func (g *guestView) needsStop(c *homelabv1.Change) bool {
	return change.Releases(c) || diskIn(g.disksInHolder(), c.GetSetting()) || change.Replugs(c) && g.running()
}

// mayRelease is why a data disk that left the Spec cannot go to the guest's holder.
func (m *model) mayRelease(g *guestView, slot string) block.Reason {
	storage := diskAt(g.vm.GetDisks(), slot).GetStorage()
	const stays = "; it stays attached until then, or write it into the Spec again"
	switch {
	case len(g.vm.GetSnapshots()) > 0:
		return block.Refused("Proxmox moves no disk to a holder VM while the VM has snapshots (" + strings.Join(g.vm.GetSnapshots(), ", ") + ")" + stays)
	case !g.renames(storage):
		return block.Refused("storage " + storage + " cannot give a disk to a holder VM; move the disk to another storage in Proxmox" + stays)
	case g.running() && g.waitsAt(slot):
		return block.Skipped(fmt.Sprintf("a change of it waits for the next start: hlctl guests restart %s; then hlctl apply", g.name))
	}
	if v := m.holderBlocked(g); v.Blocks() || m.chooseHolder(g) != 0 {
		return v
	}
	return block.Refused(fmt.Sprintf("it needs a holder VM, and no VMID is free in vmids: %d-%d (%s)", m.spec.VMIDs.First, m.spec.VMIDs.Last, m.at("vmids")))
}

// waitsAt says whether a setting of Proxmox waits for the VM's next start.
func (g *guestView) waitsAt(key string) bool { return slices.Contains(g.vm.GetPending(), key) }

// planWhileOff plans those changes for a VM that is stopped by now.
func (m *model) planWhileOff(g *guestView) {
	var released, returned, others []*homelabv1.Change
	for _, c := range g.whileOff {
		switch {
		case change.Releases(c):
			released = append(released, c)
		case diskIn(g.disksInHolder(), c.GetSetting()):
			returned = append(returned, c)
			if held, wanted := diskAt(g.disksInHolder(), c.GetSetting()).GetSizeBytes(), wantedDisk(g, c.GetSetting()); gib(wanted) > gib(held) {
				others = append(others, &homelabv1.Change{Setting: c.GetSetting(), From: human.Size(held), To: human.Size(wanted), Cost: homelabv1.ChangeCost_CHANGE_COST_LIVE})
			}
		default:
			others = append(others, c)
		}
	}
	if slots := settingsOf(released); len(slots) > 0 {
		s := m.detach(g, g.holder.VMID, g.holder.UUID, slots, fmt.Sprintf("%s to holder VM %d, until the Spec has it again", strings.Join(slots, ", "), g.holder.VMID))
		s.Changes, s.Restarts = released, true
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, fmt.Sprintf("if its /etc/fstab mounts %s without nofail, remove that line first, or it will not boot", strings.Join(slots, ", ")))
	}
	if slots := settingsOf(returned); len(slots) > 0 {
		s := m.attach(g, g.holder.VMID, g.holder.UUID, slots, fmt.Sprintf("%s comes back from holder VM %d, with its data", strings.Join(slots, ", "), g.holder.VMID))
		s.Changes, s.Restarts = returned, true
	}
	if len(others) > 0 {
		s := m.step(g, homelabv1.Action_ACTION_CHANGE, nil, changeTexts(others))
		s.Id, s.Changes = s.GetId()+"/stopped", others // the guest may have a step change before its stop
		g.last = s.GetId()
	}
}

func settingsOf(changes []*homelabv1.Change) []string {
	names := make([]string, len(changes))
	for i, c := range changes {
		names[i] = c.GetSetting()
	}
	return names
}
