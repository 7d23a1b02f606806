package plan

import (
	"fmt"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/space"
)

// disks is how much a new VM of the guest needs of each storage, in bytes.
func (m *model) disks(g *guestView) map[string]int64 {
	need := g.dataRoom()
	if name, ok := g.host.Want.Storage(kindDisks); ok {
		var image int64
		if i := m.imageOf(g, false); i != nil {
			image = i.VirtualBytes
		}
		need[name] += space.SystemDisk(g.host.Storages[name].GetProvisioning(), g.want.Disk, image)
	}
	return need
}

// dataRoom is how much the guest's data disks need beyond what they have, in its VM or in its holder.
func (g *guestView) dataRoom() map[string]int64 {
	need := map[string]int64{}
	for _, d := range g.want.DataDisks {
		name, ok := g.host.Want.Storage(d.Storage)
		if p := g.host.Storages[name].GetProvisioning(); ok && !diskIn(g.disksInHolder(), d.Slot) {
			need[name] += max(space.DataDisk(p, d.Size)-space.DataDisk(p, diskAt(g.vm.GetDisks(), d.Slot).GetSizeBytes()), 0)
		}
	}
	return need
}

// room is how much the guest needs of each storage with what it is made of.
func (m *model) room(g *guestView, c *claim) map[string]int64 {
	need := m.disks(g)
	m.imageRoom(g, c, need)
	return need
}

// copyRoom is how much a copy of the guest's disks may need. They may be full, also on thin storage.
func (g *guestView) copyRoom() map[string]int64 {
	need := map[string]int64{}
	if name, ok := g.host.Want.Storage(kindDisks); ok {
		need[name] += g.want.Disk
	}
	for _, d := range g.want.DataDisks {
		if name, ok := g.host.Want.Storage(d.Storage); ok {
			need[name] += d.Size
		}
	}
	return need
}

// noteThin warns of new thin disks that their storage could not hold if the guest filled them.
func (m *model) noteThin(g *guestView) {
	sizes := g.copyRoom()
	for name, st := range g.host.Storages {
		if st.GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THIN && sizes[name] > st.GetFreeBytes() {
			m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, fmt.Sprintf("its disks of %s on %s are thin, and only %s are free there; guests pause when a storage is full",
				human.Size(sizes[name]), name, human.Size(st.GetFreeBytes())))
		}
	}
}
