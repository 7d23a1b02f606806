package resolve

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/capacity"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/space"
)

// reserveCapacity reserves what a guest will need on its host to be created, moved, started or enlarged. It releases
// the memory that the guest gives up.
func (r *resolver) reserveCapacity(h *host, g *guest) {
	if awaitsAdoption := g.earlier.vm == nil && g.earlier.vmHost == h.Name; awaitsAdoption {
		return
	}
	if assess.TakesMemory(g.Guest) {
		r.account.ReserveMemory(h.Host, r.memoryOn(h, g))
	}
	keepsItsSize := g.earlier.adopted && !g.SetsKey("memory")
	if g.earlier.vmHost == h.Name && !keepsItsSize {
		r.account.ReleaseMemory(h.Host, capacity.Surplus(g.earlier.vm, g.Memory.Bytes))
	}

	need := capacity.StorageBytes{}
	if isNew := r.addDisks(need, h, g); isNew {
		r.account.ReserveNewVM(h.Host, new(r.newVM(h, g)))
	}
	r.account.ReserveSpace(h.Host, need)
}

// memoryOn returns what a guest asks of a host once that host's boot is over. The planner has the guest wait until then.
func (r *resolver) memoryOn(h *host, g *guest) capacity.Memory {
	vm := g.earlier.vm
	m := capacity.Memory{Needs: max(g.Memory.Bytes, vm.GetMemoryBytes()), Exists: vm != nil, AfterBoot: true}
	if g.earlier.vmHost == h.Name && space.CountsMemory(vm) {
		m.Has = vm.GetMemoryBytes()
	}
	if m.Needs == 0 {
		m.Needs = cmp.Or(r.Records[g.Name].MemoryBytes, r.account.Share(h.Host, m, g.Memory.Percent))
	}
	return m
}

// addDisks adds what a guest's disks need on a host. If it gets a new VM there, that excludes the system disk.
func (r *resolver) addDisks(need capacity.StorageBytes, h *host, g *guest) (isNew bool) {
	e := g.earlier
	from := r.hostsByName[g.earlier.vmHost]
	migrates := e.vm != nil && from != h && r.fleet.SamePVE(from.Host, h.Host)
	copied := func(storage string, size int64) { // a copy may need the full size, also on thin storage
		if !h.Storages[storage].GetShared() {
			need[storage] += size
		}
	}

	for i, d := range g.DataDisks {
		if i < len(g.choice.Slots) {
			d.Slot = cmp.Or(d.Slot, g.choice.Slots[i])
		}
		has := cmp.Or(assess.DiskAt(e.vm.GetDisks(), d.Slot), assess.DiskAt(e.placeholder.GetDisks(), d.Slot))
		storage := r.dataStorage(h, d.Storage)
		if migrates {
			copied(storage, d.Size)
		} else {
			need.AddDataDisk(h.Host, storage, d.Size, has.GetSizeBytes())
		}
	}

	switch {
	case migrates:
		copied(h.Want.Storages[disksKey.name], g.Disk)
	case from == h:
		need.AddGrowth(h.Host, e.vm, e.hardware.GetSystemDisk(), g.Disk)
	default:
		return true
	}
	return false
}

// newVM describes a guest's new VM on a host. The first guest of an image there counts as imported, which needs no less
// room than the clone that it may become.
func (r *resolver) newVM(h *host, g *guest) capacity.NewVM {
	vm := capacity.NewVM{Storage: h.Want.Storages[disksKey.name], Size: g.Disk, Image: r.imageChoice(g.Image).FileOn(h.Host), CD: r.imageChoice(g.CDROM).FileOn(h.Host)}
	vm.Clone = assess.CloneKindOn(h.Storages[vm.Storage], g.Guest, h.images[g.Image] > 0)
	vm.HasTemplate = vm.Image.VirtualBytes > 0 && slices.ContainsFunc(r.fleet.Ours[mark.TemplateName(vm.Image.SHA256)], func(p inventory.Place) bool {
		disks := p.VM.GetDisks()
		return p.Host == h.Name && len(disks) > 0 && disks[0].GetStorage() == vm.Storage && disks[0].GetSizeBytes() <= g.Disk
	})
	return vm
}

// imageChoice returns an image with what the records know of its file, or nil if there is no such image.
func (r *resolver) imageChoice(name string) *assess.ImageChoice {
	c, known := r.files[name]
	if !known {
		if image := r.image(name); image != nil {
			c = &assess.ImageChoice{Entry: image, Image: assess.Desired{Images: r.Images}.CurrentImage(image)}
		}
		r.files[name] = c
	}
	return c
}
