package api

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/spec"
)

// InspectK3S reads the k3s in VMs of one host, for an import.
func (s *Service) InspectK3S(ctx context.Context, req *controllerv1.InspectK3SRequest) (*controllerv1.InspectK3SResponse, error) {
	return &controllerv1.InspectK3SResponse{K3S: s.Fleet.InspectK3s(ctx, req.GetHost(), req.GetVmids())}, nil
}

// inspectForAdoption reads the k3s of the VM to adopt. If the VM has k3s, it also reads the Spec's other VMs that are not
// adopted yet, because they show which cluster the Spec means. A viewer's plan runs nothing in any VM.
func (s *Service) inspectForAdoption(ctx context.Context, sp *spec.Spec, op *assess.Operation) map[string]*homelabv1.K3SLook {
	caller, _ := rpc.PeerIdentity(ctx)
	g := sp.Guests[op.Guest]
	if g == nil || caller.Role == pki.RoleViewer {
		return nil
	}

	found := map[string]*homelabv1.K3SLook{}
	inspect := func(g *spec.Guest, vmid int32) {
		host := s.Fleet.Observer.Observe(ctx, []fleet.Target{{Name: g.Host}})[g.Host]
		unmarked := func(vm *homelabv1.VirtualMachine) bool { return vm.GetVmid() == vmid && vm.GetMark() == "" }
		if fleet.IsReachable(host) && slices.ContainsFunc(host.Observation.GetVms(), unmarked) {
			found[g.Name] = s.Fleet.InspectK3s(ctx, g.Host, []int32{vmid})[vmid]
		}
	}

	inspect(g, cmp.Or(op.VMID, int32(g.VMID)))
	if found[g.Name].GetInstallation() == nil || g.IsServer() {
		return found
	}

	for _, other := range sp.Guests {
		if other != g && !other.IsWorker() && sp.Hosts[other.Host].Enabled {
			inspect(other, int32(other.VMID))
		}
	}
	return found
}

// inspectNodesToAdopt reads the k3s of the VMs that an apply may adopt. A VM that is known to have a marker costs no call.
func (s *Service) inspectNodesToAdopt(ctx context.Context, sp *spec.Spec) map[string]*homelabv1.K3SLook {
	cached := s.Fleet.Observer.All()
	byHost := map[string][]*spec.Guest{}
	for _, g := range sp.Guests {
		isMarked := func(vm *homelabv1.VirtualMachine) bool { return int(vm.GetVmid()) == g.VMID && vm.GetMark() != "" }
		if g.MayNameVM() && sp.Hosts[g.Host].Enabled && !slices.ContainsFunc(cached[g.Host].Observation.GetVms(), isMarked) {
			byHost[g.Host] = append(byHost[g.Host], g)
		}
	}

	found := map[string]*homelabv1.K3SLook{}
	for host, guests := range byHost {
		maps.Copy(found, s.inspectNamedVMs(ctx, host, guests))
	}
	return found
}

// inspectNamedVMs reads the k3s of the VMs without a marker that guests of one host name. A viewer's plan runs nothing in any VM.
func (s *Service) inspectNamedVMs(ctx context.Context, host string, guests []*spec.Guest) map[string]*homelabv1.K3SLook {
	seen := s.Fleet.Observer.Observe(ctx, []fleet.Target{{Name: host}})[host]
	names := map[int32]string{}
	for _, vm := range seen.Observation.GetVms() {
		for _, g := range guests {
			if vm.GetMark() == "" && g.NamesVM(vm.GetVmid(), vm.GetMacs()) {
				names[vm.GetVmid()] = g.Name
			}
		}
	}

	var probes map[int32]*homelabv1.K3SLook
	if caller, _ := rpc.PeerIdentity(ctx); caller.Role != pki.RoleViewer && len(names) > 0 {
		probes = s.Fleet.InspectK3s(ctx, host, slices.Sorted(maps.Keys(names)))
	}

	found := map[string]*homelabv1.K3SLook{}
	for vmid, name := range names {
		found[name] = cmp.Or(probes[vmid], &homelabv1.K3SLook{Looked: fact.Unknown("a viewer's plan runs nothing in a VM")})
	}
	return found
}
