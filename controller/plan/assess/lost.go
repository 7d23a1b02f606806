package assess

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/xslices"
)

// A person who removes a host abandons the VMs on it. A guest that the Spec then puts elsewhere is created there, and its
// old VM is recorded as replaced. /etc/pve may go on showing that VM, and the host may come back.

// LostVM is a guest's VM on a removed host.
type LostVM struct {
	records.ReplacedVM
	// Record is the guest's record. It is zero if only /etc/pve shows the VM.
	Record records.Guest
	// HostRuns is true if the host's PVE cluster has it online, so that the VM may run.
	HostRuns bool
}

// findLost sets Lost. The guest's record then no longer has the disks that were on that host.
func findLost(st *State, g *Guest) {
	if len(st.Desired.Removed) == 0 || len(st.Fleet.Ours[g.Name]) > 0 {
		return
	}
	if stillOnRemovedHost := g.SpecEntry != nil && st.Desired.Removed[g.Want.Host]; stillOnRemovedHost {
		return
	}

	name := g.Name
	if g.Record.UUID == "" && g.Want.Was != "" && st.Spec.Guests[g.Want.Was] == nil && len(st.Fleet.Ours[g.Want.Was]) == 0 {
		name = g.Want.Was
	}

	shown := xslices.Without(st.Fleet.Lost[name], func(p inventory.Place) bool { return p.Owner.Replaced })
	switch r := st.Desired.Guests[name]; {
	case r.UUID != "" && st.Desired.Removed[r.Host]:
		g.Lost = &LostVM{Guest: name, Host: r.Host, VMID: r.VMID, UUID: r.UUID, Generation: r.Generation, Record: r}
		g.Record.DataDisks = nil
		g.Record.Placeholder = records.PlaceholderVM{}
	case len(shown) > 0:
		p := shown[0]
		g.Lost = &LostVM{Guest: name, Host: p.Host, VMID: p.VM.GetVmid(), UUID: p.VM.GetUuid(), Generation: p.Owner.Generation}
	default:
		return
	}
	g.Lost.HostRuns = slices.ContainsFunc(shown, st.Fleet.IsHostOn)
}

// OldVMs returns the replaced VMs of a guest whose hosts are on. Proxmox may start them with the address of their replacement VM.
func (st *State) OldVMs(guest string) []inventory.Place {
	return xslices.Filter(st.Fleet.Lost[guest], func(p inventory.Place) bool { return p.Owner.Replaced && st.Fleet.IsHostOn(p) })
}
