package assess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
)

// CheckDisksLost returns why the missing data disks in the slots may still exist. The zero Reason means that they are proven lost.
func (st *State) CheckDisksLost(g *Guest, slots []string) blocker.Reason {
	h := g.Host
	if g.VM == nil { // the Spec may have given the guest another host
		h = st.Fleet.Hosts[cmp.Or(g.Record.Host, h.Name)]
	}
	if h == nil || !fact.IsYes(h.Obs.GetStoragesKnown()) || len(st.Fleet.Unseen) > 0 {
		return blocker.Skipped("the disk may be on a host that cannot be checked").With(remediation.Hosts.To("to list the hosts"))
	}

	var f blocker.Reasons
	for _, d := range slices.Concat(g.Record.DataDisks, records.DataDisks(st.Spec, g.Want)) {
		if slices.Contains(slots, d.Slot) {
			f.AddOnce(checkStorageSearched(h, d.Storage))
		}
	}
	for _, vmid := range []int32{g.Record.VMID, g.Placeholder.VMID} {
		// An interrupted creation leaves new volumes, which its rollback removes.
		if g.Abandoned == nil && slices.Contains(h.Obs.GetLeftoverVmids(), vmid) {
			f.Refuse("an orphaned volume with VMID %d may be the disk", vmid).AddFixes(
				remediation.OnHost(h.Name, "if you no longer need the files in that volume", "pvesm free VOLUME"))
		}
	}

	for _, vmid := range slices.Sorted(maps.Keys(st.Fleet.Used)) {
		for _, at := range g.WithoutAbandoned(st.Fleet.Used[vmid]) {
			if why := whyMayHoldDisk(g, h, at); why != "" {
				f.Refuse("VM %d on %s may have the disk, because %s", vmid, at.Host, why).AddFixes(
					remediation.OnHost(at.Host, "attach the disk in Proxmox, or remove what you no longer need; to see the VM's disks", "qm config %d", vmid))
			}
		}
	}
	for _, ct := range h.Obs.GetClusterVmids() {
		f.AddOnce(checkContainer(g, h, ct))
	}
	return f.Reason()
}

// checkContainer returns why a container may have a data disk that the guest had on host h. People mount a disk there to rescue its files.
func checkContainer(g *Guest, h *inventory.Host, ct *homelabv1.ClusterVmid) blocker.Reason {
	for _, volid := range ct.GetContainer().GetVolumes() {
		isReachable := ct.GetNode() == h.Obs.GetNodeName() || h.Storages[parse.Storage(volid)].GetShared()
		if isReachable && isBorrowed(g, ct.GetVmid(), volid) {
			text := fmt.Sprintf("container %d on %s may have the disk, because it has the volume %s", ct.GetVmid(), ct.GetNode(), volid)
			return blocker.Refused(text).With(
				remediation.OnHost(ct.GetNode(), "detach the volume from the container; to see the container's disks", "pct config %d", ct.GetVmid()))
		}
	}
	return blocker.Reason{}
}

// isBorrowed reports whether a volume of the VM or container with the VMID was created for the guest's VM.
func isBorrowed(g *Guest, vmid int32, volid string) bool {
	return vmid != g.Record.VMID && parse.Owner(volid) == g.Record.VMID
}

// checkStorageSearched returns why a storage may have volumes that its host does not show. A storage that was removed from both Proxmox
// and the Spec is given up.
func checkStorageSearched(h *inventory.Host, name string) blocker.Reason {
	const prefix = "the disk may be on storage "
	switch s := h.Storages[name]; {
	case fact.IsYes(s.GetActive()), s == nil && !IsForDisks(h, name):
		return blocker.Reason{}
	case s == nil, fact.IsNo(s.GetActive()):
		return blocker.Refused(prefix + name + ", which is not active on " + h.Name).With(
			remediation.Manual("activate the storage in Proxmox; if its drive has failed, create the storage again on a new drive"))
	}
	return blocker.Skipped(prefix + name + ", which cannot be checked on " + h.Name)
}

// whyMayHoldDisk says why a VM may have a data disk that the guest had on host h, or returns "".
func whyMayHoldDisk(g *Guest, h *inventory.Host, at inventory.Place) string {
	vm := at.VM
	if vm == nil { // see checkContainer
		return ""
	}

	if (at.Lost && g.Lost != nil) || mark.IsRetired(vm.GetMark()) { // a person has given up that VM with its host, or a move has replaced it
		return ""
	}

	claimed, err := mark.Parse(vm.GetMark())
	name, isPlaceholder := GuestOfPlaceholder(claimed.Guest)
	hasMarker := err == nil && (name == g.Name || name == g.Want.Was)
	hasUUID := vm.GetUuid() != "" && (vm.GetUuid() == g.Record.UUID || vm.GetUuid() == g.Placeholder.UUID)
	isOwn := vm == g.VM || (hasMarker && isPlaceholder && at.Owner.Ours)
	isOnHost := h.VMs[vm.GetVmid()] == vm

	switch {
	case !isOwn && (hasMarker || hasUUID):
		return "it is a copy of this guest"
	case (isOwn || isOnHost) && !fact.IsYes(vm.GetReadable()):
		return "its configuration cannot be read"
	case isBeingRestored(vm):
		return "Proxmox is restoring it from a backup"
	}

	for _, v := range vm.GetVolumes() {
		hasKnownSlot := slices.Contains(StandardSlots, v.GetSlot()) || slices.Contains(g.Disks().Named(), v.GetSlot())
		isDetached := isOwn && parse.IsUnusedSlot(v.GetSlot())
		// A user may have attached the disk again in another slot.
		isInOtherSlot := vm == g.VM && !hasKnownSlot && parse.Owner(v.GetVolid()) == vm.GetVmid()
		if isDetached || isInOtherSlot || (isOnHost && isBorrowed(g, vm.GetVmid(), v.GetVolid())) {
			return "it has the volume " + v.GetVolid() + InBrackets(v.GetSlot())
		}
	}
	return ""
}
