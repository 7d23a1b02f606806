package assess

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/capacity"
	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// spaceNeededByDataDisks returns what the guest's data disks need beyond their present size.
func spaceNeededByDataDisks(g *Guest) capacity.StorageBytes {
	need := capacity.StorageBytes{}
	for _, d := range g.Want.DataDisks {
		name, ok := g.Host.Want.Storage(d.Storage)
		if retained := DiskAt(g.Disks().InPlaceholder(), d.Slot); ok && (retained == nil || retained.GetSizeBytes() > 0) {
			need.AddDataDisk(g.Host, name, d.Size, cmp.Or(retained, DiskAt(g.VM.GetDisks(), d.Slot)).GetSizeBytes())
		}
	}
	return need
}

// withSystemGrowth adds what the guest's present system disk needs to reach its size in the Spec.
func withSystemGrowth(need capacity.StorageBytes, g *Guest) capacity.StorageBytes {
	need.AddGrowth(g.Host, g.VM, g.Disks().System(), g.Want.Disk)
	return need
}

// FileOn describes an image for a host's account. c may be nil.
func (c *ImageChoice) FileOn(h *inventory.Host) capacity.File {
	if c == nil {
		return capacity.File{}
	}
	return capacity.File{Image: c.Image, Storage: ImageStorage(h.Want, c.Entry), Present: HasImage(h, c)}
}

func (cp *Capacity) newVM(g *Guest) capacity.NewVM {
	images := cp.st.Images
	vm := capacity.NewVM{Size: g.Want.Disk, Clone: cp.CloneKind(g), Image: images.For(g, false).FileOn(g.Host), CD: images.For(g, true).FileOn(g.Host)}
	vm.Storage, _ = g.Host.Want.Storage(KindDisks)
	vm.HasTemplate = vm.Image.VirtualBytes > 0 && vm.Clone != homelabv1.CloneKind_CLONE_KIND_IMPORT && images.Template(g, vm.Image.SHA256) != nil
	return vm
}

// spaceNeededByNewVM returns what a new VM's disks need, and its images and template as far as that is known.
func (cp *Capacity) spaceNeededByNewVM(g *Guest) capacity.StorageBytes {
	need := spaceNeededByDataDisks(g)
	cp.account.AddNewVM(need, g.Host, new(cp.newVM(g)))
	return need
}

func (cp *Capacity) reserveNewVM(g *Guest) {
	cp.ReserveDataDisks(g)
	cp.account.ReserveNewVM(g.Host, new(cp.newVM(g)))
}

// CheckSystemDisk adds what the host lacks for a larger system disk.
func (cp *Capacity) CheckSystemDisk(g *Guest, f *blocker.Reasons) {
	cp.checkSpace(g, withSystemGrowth(capacity.StorageBytes{}, g), nil, f)
}

// ReserveSystemDisk reserves space for a larger system disk.
func (cp *Capacity) ReserveSystemDisk(g *Guest) {
	cp.account.ReserveSpace(g.Host, withSystemGrowth(capacity.StorageBytes{}, g))
}

// CheckDataDisks adds what the host's storages lack for the guest's new or larger data disks, beside a larger system disk.
func (cp *Capacity) CheckDataDisks(g *Guest, f *blocker.Reasons) {
	cp.checkStorages(g, withSystemGrowth(spaceNeededByDataDisks(g), g), nil, f)
}

// ReserveDataDisks reserves space for the guest's new or larger data disks.
func (cp *Capacity) ReserveDataDisks(g *Guest) {
	if len(g.Want.DataDisks) > 0 {
		cp.account.ReserveSpace(g.Host, spaceNeededByDataDisks(g))
	}
}

// ReserveBesideOldDisk reserves space for the guest's new disks beside its old system disk. If there is no space, it
// returns the reason.
func (cp *Capacity) ReserveBesideOldDisk(g *Guest, old *homelabv1.Disk) string {
	name := old.GetStorage()
	free := cp.account.FreeSpace(g.Host, name)
	need := cp.spaceNeededByNewVM(g)[name]
	if need > free {
		return fmt.Sprintf("storage %s has no space for both the old and the new disk (%s free, %s needed)", name, human.SizeBelow(free, need), human.Size(need))
	}
	disks := spaceNeededByDataDisks(g)
	vm := cp.newVM(g)
	disks[vm.Storage] += vm.SystemDisk(g.Host)
	cp.account.ReserveSpace(g.Host, capacity.StorageBytes{name: disks[name]})
	return ""
}
