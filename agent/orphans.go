package agent

import (
	"context"
	"fmt"
	"slices"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Orphans lists the volumes that no VM configuration references, with their owner if that can be
// proved.
func (s *Service) Orphans(ctx context.Context, _ *agentv1.OrphansRequest) (*agentv1.OrphansResponse, error) {
	// Read the intents first: an intent that is closed during the scan no longer proves anything.
	intents := s.intents.List()
	found, err := s.driver.Orphans(ctx)
	if err != nil {
		return nil, err
	}
	seen, err := s.driver.Observe(ctx, false)
	if err != nil {
		return nil, err
	}

	r := &agentv1.OrphansResponse{Known: found.GetKnown()}
	for _, o := range found.GetOrphans() {
		o.Host = s.name
		o.Ours, o.Guest = s.orphanOwner(o, intents, seen)
		r.Orphans = append(r.Orphans, o)
	}
	return r, nil
}

// orphanOwner reports whether an orphaned volume is provably ours, and returns its guest if so.
func (s *Service) orphanOwner(o *homelabv1.Orphan, intents []*homelabv1.Intent, seen *driverv1.ObserveResponse) (ours *homelabv1.Fact, guest string) {
	i := slices.IndexFunc(intents, func(i *homelabv1.Intent) bool {
		return o.GetVmid() != 0 && i.GetIdentity().GetVmid() == o.GetVmid() && i.GetIdentity().GetFleet() == s.fleet
	})
	if parse.IsCSIVolume(o.GetVolid()) {
		return fact.No("a Kubernetes volume (Proxmox CSI plugin) whose pod is not running"), ""
	}
	if i < 0 {
		return fact.No("no unfinished step of homelab used its VMID"), ""
	}

	intent := intents[i]
	inUse := slices.ContainsFunc(seen.GetVms(), func(vm *homelabv1.VirtualMachine) bool { return vm.GetVmid() == o.GetVmid() }) ||
		slices.ContainsFunc(seen.GetClusterVmids(), func(c *homelabv1.ClusterVmid) bool { return c.GetVmid() == o.GetVmid() })
	switch {
	case slices.Contains(intent.GetVolumesBefore(), o.GetVolid()):
		return fact.No("the volume existed before " + intent.GetStep()), ""
	case len(intent.GetStorages()) > 0 && !slices.Contains(intent.GetStorages(), o.GetStorage()):
		return fact.No(intent.GetStep() + " does not use storage " + o.GetStorage()), ""
	case inUse:
		return fact.No(fmt.Sprintf("VMID %d is in use", o.GetVmid())), ""
	case !fact.IsYes(seen.GetVmsKnown()) || !fact.IsYes(seen.GetClusterVmidsKnown()):
		return fact.Unknown("cannot determine whether the VMID is in use"), ""
	}
	return fact.Yes("left by " + intent.GetStep()), intent.GetIdentity().GetGuest()
}
