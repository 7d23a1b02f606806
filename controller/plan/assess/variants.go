package assess

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/setting"
)

// The functions here return copies of a guest as it would be after a change. Later stages use them, so
// that they never change the State.

// MovingTo returns the guest with another Target, which may be nil.
func MovingTo(g *Guest, target *inventory.Host) *Guest {
	next := *g
	next.Target = target
	return &next
}

// Migrated returns the guest after Proxmox has moved its VM to its Target.
func Migrated(g *Guest) *Guest {
	next := *g
	next.Host = g.Target
	return &next
}

// AtTarget returns the guest as a new VM on its Target, for the checks of that host. Without a Target it
// returns g.
func (st *State) AtTarget(g *Guest) *Guest {
	if g.Target == nil {
		return g
	}
	next := *g
	next.Want = g.SpecEntry
	next.Host = g.Target
	next.Target = nil
	next.VM = nil
	next.Placeholders = nil
	return &next
}

// Recreated returns the guest's next generation, on its Target if it has one. VM is still the old VM.
func (st *State) Recreated(g *Guest) *Guest {
	next := *g
	next.Want = cmp.Or(g.SpecEntry, g.Want)
	next.Generation = max(g.Owner.Generation, g.Record.Generation) + 1
	if g.Target != nil {
		next.Host = g.Target
		next.Placeholders = nil
		next.UUID = ""
	}
	return &next
}

// AsRecorded returns a guest without a VM with its recorded generation, for plans that do not create it.
func AsRecorded(g *Guest) *Guest {
	next := *g
	if g.VM == nil {
		next.Generation = g.Record.Generation
	}
	return &next
}

// AdoptedFrom returns the guest as the owner of a VM on a host.
func AdoptedFrom(g *Guest, h *inventory.Host, vm *homelabv1.VirtualMachine) *Guest {
	next := *g
	next.VM = vm
	next.Host = h
	next.VMID = vm.GetVmid()
	next.Owner = inventory.Ownership{Ours: true}
	if g.HasLostMark(h.Name, vm) || g.IsOlderCopy() {
		next.Owner.Generation = g.Record.Generation
	}
	next.setIdentity()
	return &next
}

// DroppingDataDisks returns the guest with data disks and detached disks that are destroyed too.
func DroppingDataDisks(g *Guest) *Guest {
	next := *g
	next.dropsData = true
	return &next
}

// AsFound returns the guest with the identity of its VM, which may be on another host than the Spec says.
func AsFound(g *Guest, at inventory.Place) *Guest {
	next := *g
	next.VMID = at.VM.GetVmid()
	next.UUID = at.VM.GetUuid()
	next.Generation = at.Owner.Generation
	return &next
}

// WithoutDroppedDevices returns the guest after it has lost the PCI and USB devices that the Spec no longer gives it.
func (st *State) WithoutDroppedDevices(g *Guest) *Guest {
	next := *g
	for _, c := range st.Drift(g).Hardware() {
		if !setting.Parse(c).Is(setting.PCI, setting.USB) || setting.Parse(c).HasNewValue() {
			continue
		}

		next.VM = proto.CloneOf(next.VM)
		if setting.Parse(c).Is(setting.PCI) {
			next.VM.Hardware.Pci = nil
		} else {
			next.VM.Hardware.Usb = nil
		}
		if c.GetCost() != homelabv1.ChangeCost_CHANGE_COST_LIVE {
			next.VM.Pending = append(next.VM.Pending, map[setting.Key]string{setting.PCI: "hostpci0", setting.USB: "usb0"}[setting.Parse(c).Key])
		}
	}
	return &next
}
