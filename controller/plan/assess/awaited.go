package assess

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/onboot"
)

// InstancesToAwait returns the running VMs and containers of a host that only Proxmox starts again after a reboot. The record
// of the host's drain lists the other guests.
func (st *State) InstancesToAwait(host string) (all []records.AwaitedVM) {
	h := st.Fleet.Hosts[host]
	if h == nil || h.Obs == nil {
		return nil
	}

	var delays []time.Duration
	for _, r := range st.Instances(h) {
		if r.Host != host || !r.StartsAtBoot {
			continue
		}
		delays = append(delays, r.Up)
		weStartIt := st.InAnySpec(r) && !st.CheckPowerProtection(host, r.VMID, r.VM).Blocks()
		if r.Runs && !weStartIt {
			all = append(all, records.AwaitedVM{VMID: r.VMID, Name: r.Name, Container: r.Container, BootID: h.Obs.GetBootId(), Up: r.Up})
		}
	}

	services := st.ServicesOf(h)
	for i := range all {
		all[i].Within = onboot.Timeout(h.Obs, delays)
		for _, s := range services {
			if s.Storage != "" && s.By != nil && s.By.VMID == all[i].VMID {
				all[i].Serves = append(all[i].Serves, s.Storage)
			}
		}
	}
	return all
}

// ReturnStatus is the progress of an awaited VM or container. The zero value means that the wait is over.
type ReturnStatus struct {
	// Missing is true if the instance is not seen to run. Otherwise Delay is the rest of its start delay.
	Missing bool
	Delay   time.Duration
}

// ReturnStatusOf returns the status of a VM or container that ran on a host. It searches the whole PVE cluster, because HA may
// have moved the instance.
func (st *State) ReturnStatusOf(host string, a records.AwaitedVM) ReturnStatus {
	h := st.Fleet.Hosts[host]
	if h == nil || h.Obs == nil {
		return ReturnStatus{Missing: true}
	}
	for _, on := range st.Fleet.SortedHosts {
		if vm := on.VMs[a.VMID]; vm != nil && (on == h || st.Fleet.SamePVE(on, h)) {
			return returnStatusOf(vm, a.Up, st.Now)
		}
	}
	if seconds, runs := h.Obs.GetUptimes().GetSeconds()[a.VMID]; runs {
		return ReturnStatus{Delay: max(0, a.Up-time.Duration(seconds)*time.Second)}
	}
	exists := slices.ContainsFunc(h.Obs.GetClusterVmids(), func(v *homelabv1.ClusterVmid) bool { return v.GetVmid() == a.VMID })
	return ReturnStatus{Missing: exists || !fact.IsYes(h.Obs.GetClusterVmidsKnown())}
}

func returnStatusOf(vm *homelabv1.VirtualMachine, up time.Duration, now time.Time) ReturnStatus {
	if vm.GetPower() != homelabv1.Power_POWER_RUNNING {
		return ReturnStatus{Missing: StartsAtBoot(vm) || !fact.IsYes(vm.GetReadable())}
	}
	left := vm.GetProcessStarted().AsTime().Add(up).Sub(now)
	return ReturnStatus{Delay: min(up, max(0, left))}
}

// withoutReturned clears the awaited instances in a host's record once they all run at the same time, or if the host's drain
// has ended without a boot.
func withoutReturned(st *State, host string, m records.Maintenance) records.Maintenance {
	h := st.Fleet.Hosts[host]
	_, drained := st.Desired.Drained[host]
	if h == nil || h.Obs == nil || drained {
		return m
	}
	sameBoot := func(a records.AwaitedVM) bool { return a.BootID == h.Obs.GetBootId() }
	if m.State != records.Rebooting && !fact.IsYes(h.Obs.GetShuttingDown()) {
		m.StopAwaiting(sameBoot)
	}
	allBack := !slices.ContainsFunc(m.Awaited, func(a records.AwaitedVM) bool { return sameBoot(a) || st.ReturnStatusOf(host, a) != ReturnStatus{} })
	m.StopAwaiting(func(records.AwaitedVM) bool { return allBack })
	return m
}
