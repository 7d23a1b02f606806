package assess

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/block"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/human"
	"github.com/homeiac/homelab/internal/space"
)

// room holds bytes by storage. Its methods add to it, and return it.
type room map[string]int64

// withDisks adds what a new VM's disks need.
func (need room) withDisks(st *State, g *Guest) room {
	need.withData(g)
	if name, ok := g.Host.Want.Storage(KindDisks); ok {
		var image int64
		if i := st.Images.For(g, false); i != nil {
			image = i.VirtualBytes
		}
		need[name] += space.SystemDisk(g.Host.Storages[name].GetProvisioning(), g.Want.Disk, image)
	}
	return need
}

// withData adds what the guest's data disks need beyond their present size.
func (need room) withData(g *Guest) room {
	for _, d := range g.Want.DataDisks {
		name, ok := g.Host.Want.Storage(d.Storage)
		held := DiskAt(g.Disks().InHolder(), d.Slot)
		if p := g.Host.Storages[name].GetProvisioning(); ok && (held == nil || held.GetSizeBytes() > 0) {
			need[name] += max(space.DataDisk(p, d.Size)-space.DataDisk(p, cmp.Or(held, DiskAt(g.VM.GetDisks(), d.Slot)).GetSizeBytes()), 0)
		}
	}
	return need
}

// withSystemGrowth adds what the guest's present system disk needs to reach its size in the Spec. A thin disk and a linked
// clone need nothing.
func (need room) withSystemGrowth(g *Guest) room {
	d := g.Disks().System()
	if has := space.Freed(g.Host.Storages[d.GetStorage()], g.VM, d); has > 0 && g.Want.Disk > has {
		need[d.GetStorage()] += g.Want.Disk - has
	}
	return need
}

// withFullDisks adds what the guest's disks take when they are full. A copy may need that much, also on thin storage.
func (need room) withFullDisks(g *Guest) room {
	if name, ok := g.Host.Want.Storage(KindDisks); ok {
		need[name] += g.Want.Disk
	}
	for _, d := range g.Want.DataDisks {
		if name, ok := g.Host.Want.Storage(d.Storage); ok {
			need[name] += d.Size
		}
	}
	return need
}

// withNewVM adds what a new VM's disks need, and its images and template as far as that is known. An image that the
// claim already includes adds nothing.
func (need room) withNewVM(cp *Capacity, g *Guest, c *claim) room {
	need.withDisks(cp.st, g)
	for _, cd := range []bool{false, true} {
		i := cp.st.Images.For(g, cd)
		if i == nil || i.Bytes == 0 || g.Situation == Unfinished {
			continue
		}
		storage := ImageStorage(g.Host.Want, i.Entry)
		if key := storage + "/" + i.SHA256; !HasImage(g.Host, i) && !c.images[key] {
			need[storage] += i.Bytes
		}
		if !cd && i.UnpackedBytes > 0 {
			need[storage] += i.UnpackedBytes
		}
		if kind := cp.CloneKind(g); !cd && kind != homelabv1.CloneKind_CLONE_KIND_IMPORT && cp.st.Images.Template(g, i.SHA256) == nil {
			disks, _ := g.Host.Want.Storage(KindDisks)
			if !c.images["template/"+i.SHA256] {
				need[disks] += i.VirtualBytes
			}
		}
	}
	return need
}

// claimImages marks the guest's images as included in the claim.
func claimImages(st *State, g *Guest, c *claim) {
	for _, cd := range []bool{false, true} {
		if i := st.Images.For(g, cd); i != nil {
			c.images[ImageStorage(g.Host.Want, i.Entry)+"/"+i.SHA256] = true
			if !cd {
				c.images["template/"+i.SHA256] = true
			}
		}
	}
}

// CheckSystemDisk adds what the host lacks for a larger system disk.
func (cp *Capacity) CheckSystemDisk(g *Guest, f *block.Reasons) {
	cp.checkRoom(g, cp.claims[g.Host.Name], room{}.withSystemGrowth(g), f)
}

// ReserveSystemDisk reserves room for a larger system disk.
func (cp *Capacity) ReserveSystemDisk(g *Guest) { cp.claims[g.Host.Name].storage.withSystemGrowth(g) }

// CheckDataDisks adds what the host's storages lack for the guest's new or larger data disks, beside a larger system disk.
func (cp *Capacity) CheckDataDisks(g *Guest, f *block.Reasons) {
	cp.checkStorages(g, cp.claims[g.Host.Name], room{}.withSystemGrowth(g).withData(g), f)
}

// ReserveDataDisks reserves room for the guest's new or larger data disks.
func (cp *Capacity) ReserveDataDisks(g *Guest) { cp.claims[g.Host.Name].storage.withData(g) }

// ReserveBeside reserves room for the guest's new disks beside its old system disk. If there is none, it
// returns the reason.
func (cp *Capacity) ReserveBeside(g *Guest, old *homelabv1.Disk) string {
	name, c := old.GetStorage(), cp.claims[g.Host.Name]
	free, need := g.Host.Storages[name].GetFreeBytes()-c.storage[name], room{}.withNewVM(cp, g, c)[name]
	if need > free {
		return fmt.Sprintf("storage %s has no room for both: %s free, %s needed", name, human.Less(free, need), human.Size(need))
	}
	c.storage[name] += room{}.withDisks(cp.st, g)[name]
	return ""
}

// ThinWarnings describes the thin storages that could not hold the guest's new disks once they are full.
func ThinWarnings(g *Guest) (warnings []string) {
	sizes := room{}.withFullDisks(g)
	for name, s := range g.Host.Storages {
		if s.GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THIN && sizes[name] > s.GetFreeBytes() {
			warnings = append(warnings, fmt.Sprintf("its disks of %s on %s are thin, and only %s are free there; guests pause when a storage is full",
				human.Size(sizes[name]), name, human.Size(s.GetFreeBytes())))
		}
	}
	return warnings
}
