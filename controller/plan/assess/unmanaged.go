package assess

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/xslices"
)

// UnmanagedServers returns the Nodes of the servers that belong to no guest.
func (st *State) UnmanagedServers() (all []*homelabv1.Node) {
	for _, n := range st.Cluster.Servers() {
		if !st.isManaged(n.GetName()) {
			all = append(all, n)
		}
	}
	return all
}

func (st *State) isManaged(node string) bool {
	return st.GuestOfNode(node) != nil || st.DroppedWithNode(node) != ""
}

// findUnmanaged computes State.Unmanaged.
func findUnmanaged(st *State) (all []records.UnmanagedNode) {
	c := st.Cluster
	if !fact.IsYes(c.API) || !fact.IsYes(c.Etcd) || c.Split != "" {
		return xslices.Without(st.Desired.Unmanaged, func(n records.UnmanagedNode) bool { return st.isManaged(n.Name) })
	}

	for _, n := range c.Nodes {
		if !st.isManaged(n.GetName()) {
			all = append(all, records.UnmanagedNode{Name: n.GetName(), Address: n.GetAddress(), EtcdMember: c.EtcdMember(n.GetName(), nil).GetName()})
		}
	}
	for _, e := range c.Members {
		hasNode := slices.ContainsFunc(c.Servers(), func(n *homelabv1.Node) bool { return k3s.IsEtcdMemberOf(e.GetName(), n.GetName()) })
		if !hasNode && e.GetName() != "" && !e.GetLearner() && !st.IsGuest(e) {
			all = append(all, records.UnmanagedNode{Name: e.GetName(), EtcdMember: e.GetName()})
		}
	}

	for i, n := range all {
		if n.EtcdMember != "" {
			all[i].VMUUID = st.findVMUUID(n)
		}
	}
	return all
}

// findVMUUID returns the uuid of the VM that runs with a node's address. A VM that is off shows no address, so the last
// result counts then.
func (st *State) findVMUUID(n records.UnmanagedNode) string {
	_, running := st.findOnlyVM(func(vm *homelabv1.VirtualMachine) bool {
		configured := slices.ContainsFunc(vm.GetHardware().GetNics(), func(nic *homelabv1.Nic) bool { return strings.HasPrefix(nic.GetAddress(), n.Address+"/") })
		reported := slices.Contains(records.PlainAddresses(vm.GetAddresses()), n.Address)
		return vm.GetPower() == homelabv1.Power_POWER_RUNNING && (configured || reported)
	})
	if running != nil && fact.IsYes(st.Cluster.Node(n.Name).GetReady()) {
		return running.GetUuid()
	}

	for _, last := range st.Desired.Unmanaged {
		if last.EtcdMember == n.EtcdMember {
			return last.VMUUID
		}
	}
	return ""
}

// findOnlyVM returns the VM that matches, with its host. It returns nil if there is none, or more than one.
func (st *State) findOnlyVM(matches func(*homelabv1.VirtualMachine) bool) (host string, found *homelabv1.VirtualMachine) {
	for _, h := range st.Fleet.SortedHosts {
		for _, vm := range h.Obs.GetVms() {
			if !matches(vm) {
				continue
			}
			if found != nil {
				return "", nil
			}
			host, found = h.Name, vm
		}
	}
	return host, found
}

// UnmanagedVoter is an etcd member that is no guest.
type UnmanagedVoter struct {
	records.UnmanagedNode
	// VM is its VM on Host. It is nil if no host shows that VM.
	VM   *homelabv1.VirtualMachine
	Host string
	// Runs says whether its k3s is running.
	Runs *homelabv1.Fact
}

// UnmanagedVoters returns the etcd members that are no guests, also while the cluster is down.
func (st *State) UnmanagedVoters() (all []UnmanagedVoter) {
	for _, n := range st.Unmanaged {
		if n.EtcdMember == "" || st.JoinsExisting() {
			continue
		}
		v := UnmanagedVoter{UnmanagedNode: n}
		v.Host, v.VM = st.findOnlyVM(func(vm *homelabv1.VirtualMachine) bool { return n.VMUUID != "" && vm.GetUuid() == n.VMUUID })
		v.Runs = st.judgeUnmanaged(v)
		all = append(all, v)
	}
	return all
}

// judgeUnmanaged computes UnmanagedVoter.Runs. A member that etcd cannot reach may only be cut off.
func (st *State) judgeUnmanaged(v UnmanagedVoter) *homelabv1.Fact {
	inspected := st.Desired.Inspection.K3s[v.Name]
	unit := inspected.GetServerActive()
	switch {
	case fact.IsYes(st.Cluster.EtcdMember(v.Name, nil).GetHealthy()), fact.IsYes(unit):
		return fact.Yes("")
	case v.VM == nil:
		return fact.Unknown("no host of the Spec shows its VM")
	case v.VM.GetPower() == homelabv1.Power_POWER_STOPPED, unit.GetCause() == homelabv1.Cause_CAUSE_K3S_DEAD:
		return fact.No("")
	case fact.IsNo(unit): // it may wait for a quorum
		return fact.Unknown("its unit is " + unit.GetReason())
	}
	return fact.Unknown(inspected.GetLooked().GetReason())
}
