package plan

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// These functions derive expected observations from real ones. They change only the map of hosts, which withKubernetesDown has copied.

// withKubernetesDown returns the observations as they would be if k3s had stopped on all servers.
func withKubernetesDown(seen assess.Observed) assess.Observed {
	hosts := maps.Clone(seen.Hosts)
	for name, host := range seen.Hosts {
		for guest, probe := range host.Probes {
			if probe.GetK3S().GetNodes() == nil {
				continue
			}

			down := proto.CloneOf(probe)
			down.K3S.ServerActive = fact.No("inactive")
			down.K3S.Nodes = &homelabv1.NodesView{Known: fact.Unknown("k3s is stopped")}
			down.K3S.Etcd = &homelabv1.EtcdView{Known: fact.Unknown("k3s is stopped"), SelfName: cluster.SelfName(probe.GetK3S())}
			down.K3S.VipAnswers = nil

			host.Probes = maps.Clone(host.Probes)
			host.Probes[guest] = down
			hosts[name] = host
		}
	}
	return assess.Observed{Hosts: hosts}
}

// assumeK3sRemoved removes the cluster's state from the probe of a guest.
func assumeK3sRemoved(seen assess.Observed, g *assess.Guest) {
	if g.Probe == nil {
		return
	}

	no := fact.No("")
	probe := proto.CloneOf(g.Probe)
	probe.K3S = &homelabv1.K3SLook{Looked: fact.Yes(""), ServerActive: no, ServerData: no, AgentActive: no, AgentData: no, System: g.Probe.GetK3S().GetSystem()}

	host := seen.Hosts[g.Host.Name]
	host.Probes = maps.Clone(host.Probes)
	host.Probes[g.Name] = probe
	seen.Hosts[g.Host.Name] = host
}

// assumeVMGone removes a guest's VM from all hosts that show it. retainedSlot names a disk that keeps its space, or is empty.
func assumeVMGone(seen assess.Observed, g *assess.Guest, retainedSlot string) {
	isListed := func(c *homelabv1.ClusterVmid) bool {
		return c.GetVmid() == g.VMID && c.GetNode() == g.Host.Obs.GetNodeName()
	}
	for name, host := range seen.Hosts {
		if name != g.Host.Name && !slices.ContainsFunc(host.Observation.GetClusterVmids(), isListed) {
			continue
		}

		host.Observation = proto.CloneOf(host.Observation)
		host.Observation.ClusterVmids = slices.DeleteFunc(host.Observation.ClusterVmids, isListed)
		if name == g.Host.Name {
			removeVM(host.Observation, g.VM, retainedSlot)
			host.Probes = maps.Clone(host.Probes)
			delete(host.Probes, g.Name)
		}
		seen.Hosts[name] = host
	}
}

// removeVM removes a VM from its host's observation, and frees its memory and its disks.
func removeVM(o *homelabv1.Observation, vm *homelabv1.VirtualMachine, retainedSlot string) {
	o.Vms = slices.DeleteFunc(o.Vms, func(other *homelabv1.VirtualMachine) bool { return other.GetVmid() == vm.GetVmid() })

	runs := vm.GetPower() != homelabv1.Power_POWER_STOPPED
	if runs || vm.GetOnboot() {
		o.GuestsMemoryBytes -= vm.GetMemoryBytes()
	}
	if runs && o.GetMemoryUse().GetAvailableBytes() > 0 {
		o.MemoryUse.AvailableBytes += vm.GetMemoryBytes()
	}

	for _, s := range o.GetStorages() {
		for _, d := range vm.GetDisks() {
			if d.GetStorage() == s.GetName() && d.GetSlot() != retainedSlot {
				s.FreeBytes += d.GetSizeBytes()
			}
		}
	}
}
