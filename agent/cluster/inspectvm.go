package cluster

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/agent/guest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// inspectVMTimeout is the timeout for reading the k3s of one VM, and maxParallelInspections the number of VMs that are read in
// parallel. Each costs a qm process on the host.
const (
	inspectVMTimeout       = 30 * time.Second
	maxParallelInspections = 4
)

// InspectVMs reads the k3s in VMs that need not be guests, through their guest agents. It changes nothing in them.
func (i *Inspector) InspectVMs(ctx context.Context, vmids []int32) map[int32]*homelabv1.K3SLook {
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(maxParallelInspections)

	found := map[int32]*homelabv1.K3SLook{}
	for _, vmid := range vmids {
		all.Go(func() error {
			guestProbe, err := i.inspectVM(ctx, vmid)
			if err != nil {
				guestProbe = &homelabv1.K3SLook{Looked: fact.Unknown(err.Error())}
			}
			mu.Lock()
			defer mu.Unlock()
			found[vmid] = guestProbe
			return nil
		})
	}
	_ = all.Wait() // failures are part of the result
	return found
}

func (i *Inspector) inspectVM(ctx context.Context, vmid int32) (*homelabv1.K3SLook, error) {
	ctx, cancel := context.WithTimeout(ctx, inspectVMTimeout)
	defer cancel()

	vm, _, err := i.Guests.FindAnyVM(ctx, vmid)
	switch {
	case err != nil:
		return nil, err
	case vm == nil || guest.IsOff(vm):
		return nil, errors.New("the VM is not running")
	case i.Guests.Agent(vm) == nil:
		return nil, errors.New("no QEMU guest agent responds in the VM")
	}

	sh := guest.OpenAgent(i.Guests.Agent(vm), &homelabv1.Identity{Vmid: vmid, Uuid: vm.GetUuid(), Mark: vm.GetMark()})
	p, err := runProbe(ctx, sh, k3s.ImportScript)
	if err != nil {
		return nil, err
	}

	guestProbe := k3sFacts(p, nil, i.Now())
	if unit := p.ServerUnit; unit.Known && (!unitExists(unit.Value) || unit.Value == "failed") {
		guestProbe.ServerActive.Cause = homelabv1.Cause_CAUSE_K3S_DEAD
	}
	guestProbe.InterfaceAddresses = firstAddressesByMAC(p.Addresses.Value)
	guestProbe.Nodes = nodesView(p.Nodes)
	if p.Nodes.Known {
		guestProbe.Nodes.KubeVips, _ = findKubeVIPs(ctx, sh, inspectVMTimeout) // a Spec without an endpoint is valid too
	}
	return guestProbe, nil
}

// firstAddressesByMAC returns the first IPv4 address of each interface. A virtual IP, with its single address, says nothing about the subnet.
func firstAddressesByMAC(all []k3s.Address) map[string]string {
	first := map[string]string{}
	for _, a := range all {
		isInSubnet := a.Prefix.Addr().Is4() && !a.Prefix.IsSingleIP() && !a.Prefix.Addr().IsLinkLocalUnicast()
		if isInSubnet && a.MAC != "" && first[a.MAC] == "" {
			first[a.MAC] = a.Prefix.String()
		}
	}
	return first
}
