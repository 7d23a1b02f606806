package assess

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// Instance is a VM or a container, whoever owns it.
type Instance struct {
	UnmanagedGuest
	// Host is the name of its PVE node, if that is no host that answers.
	Host string
	// VM is nil for a container, and unless its host answers. Guest is nil unless it is in this Spec, and on its own host.
	VM    *homelabv1.VirtualMachine
	Guest *Guest

	Runs, StartsAtBoot  bool
	Up                  time.Duration
	Storages, Addresses []string
}

// Instances returns the VMs of all hosts that answer, and what the inspection of h adds about its PVE cluster.
func (st *State) Instances(h *inventory.Host) []*Instance {
	return listInstances(st, h, st.Desired.Inspection.Hosts[h.Name])
}

func listInstances(st *State, h *inventory.Host, found *homelabv1.HostInspection) (all []*Instance) {
	guests := map[*homelabv1.VirtualMachine]*Guest{}
	for _, g := range st.Guests {
		guests[g.VM] = g
	}

	byVMID := map[int32]*Instance{}
	hostOfNode := map[string]string{}
	for _, on := range st.Fleet.SortedHosts {
		samePVE := on == h || st.Fleet.SamePVE(on, h)
		if samePVE {
			hostOfNode[on.Obs.GetNodeName()] = on.Name
		}
		for _, vm := range on.Obs.GetVms() {
			r := instanceOf(on, vm, guests[vm])
			all = append(all, r)
			if samePVE {
				byVMID[r.VMID] = r
			}
		}
	}

	for _, c := range found.GetContainers() {
		r := &Instance{UnmanagedGuest: UnmanagedGuest{c.GetVmid(), c.GetName(), true}, Host: h.Name, Runs: true, StartsAtBoot: c.GetOnboot()}
		byVMID[r.VMID] = r
		all = append(all, r)
	}

	for _, in := range found.GetResidents() {
		r := byVMID[in.GetVmid()]
		if r == nil {
			r = &Instance{UnmanagedGuest: UnmanagedGuest{in.GetVmid(), in.GetName(), in.GetContainer()}, Host: cmp.Or(hostOfNode[in.GetNode()], in.GetNode()), Runs: in.GetRunning()}
			all = append(all, r)
		}
		r.Up = time.Duration(in.GetUpSeconds()) * time.Second
		r.Storages = append(r.Storages, in.GetStorages()...)
		r.Addresses = append(r.Addresses, in.GetAddresses()...)
	}

	for _, resource := range found.GetHaResources() {
		_, id, _ := strings.Cut(resource.GetId(), ":")
		vmid, _ := strconv.ParseInt(id, 10, 32) // no VMID is 0
		if r := byVMID[int32(vmid)]; r != nil {
			r.StartsAtBoot = true
		}
	}
	return all
}

func instanceOf(on *inventory.Host, vm *homelabv1.VirtualMachine, g *Guest) *Instance {
	r := &Instance{
		VMID: vm.GetVmid(), Name: vm.GetName(), Host: on.Name, VM: vm, Guest: g,
		Runs: vm.GetPower() != homelabv1.Power_POWER_STOPPED && !vm.GetTemplate(), StartsAtBoot: StartsAtBoot(vm), Up: StartDelay(vm),
		Storages: storagesInUse(vm), Addresses: slices.Clone(vm.GetAddresses()),
	}
	if g != nil {
		r.Addresses = g.Addresses()
	}
	return r
}

func storagesInUse(vm *homelabv1.VirtualMachine) (names []string) {
	for _, v := range vm.GetVolumes() {
		if name, _, ok := strings.Cut(v.GetVolid(), ":"); ok && !strings.HasPrefix(v.GetSlot(), "unused") {
			names = append(names, name)
		}
	}
	return names
}

// StartsAtBoot reports whether Proxmox starts a VM that ran before its host's reboot.
func StartsAtBoot(vm *homelabv1.VirtualMachine) bool { return vm.GetOnboot() || UnderHA(vm) }

// StartDelay returns how long a VM is given after its start (startup: up=).
func StartDelay(vm *homelabv1.VirtualMachine) time.Duration {
	return time.Duration(vm.GetHardware().GetStartup().GetUpSeconds()) * time.Second
}

// InAnySpec reports whether an instance is a guest of this Spec or of another.
func (st *State) InAnySpec(r *Instance) bool {
	m, err := mark.Parse(r.VM.GetMark())
	return r.Guest != nil || (err == nil && st.InOtherSpec(m.Guest))
}

// MaxNamed is how many VMs a line of a message names.
const MaxNamed = 6

// MayStop reports whether homelab itself stops an instance before its host goes down.
func (st *State) MayStop(r *Instance) bool {
	return r.Guest != nil && !st.CheckPowerProtection(r.Host, r.VMID, r.VM).Blocks()
}
