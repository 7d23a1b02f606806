package assess

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// ConnectedCopies returns the restored, cloned or retired copies of a guest that are on the network beside its VM, now or after the next
// boot of their host.
func (st *State) ConnectedCopies(g *Guest) (all []inventory.Place) {
	if g.VM == nil { // the copy may be all that is left of the guest
		return nil
	}

	for _, at := range append(st.findRetiredTwins(g), st.Fleet.Copies[g.Name]...) {
		vm := at.VM
		claimed, _ := mark.Parse(vm.GetMark())
		runs := fact.IsYes(vm.GetProcess()) || (vm.GetOnboot() && !vm.GetTemplate())
		if claimed.Fleet == st.Desired.Fleet && runs && isConnected(vm) {
			all = append(all, at)
		}
	}
	return all
}

// isConnected reports whether a VM has a network link that is up, now or after its next start.
func isConnected(vm *homelabv1.VirtualMachine) bool {
	return slices.ContainsFunc(slices.Concat(vm.GetHardware().GetNics(), vm.GetRunningHardware().GetNics()), func(n *homelabv1.Nic) bool {
		return n.GetOptions()["link_down"] != "1"
	})
}
