package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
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
