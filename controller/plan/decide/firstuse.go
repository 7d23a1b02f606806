package decide

import (
	"fmt"
	"net/netip"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
)

// checkNewAddresses refuses the addresses that a new VM would share with another machine.
func checkNewAddresses(p *planner, g *assess.Guest, f *blocker.Reasons) {
	if g.Stated == nil {
		return
	}
	for i, nic := range g.Stated.NICs {
		if assess.NewAddress(g.Stated, i, g.Record) {
			f.Add(refuseStrangersAddress(p, g, nic.Address.Addr()))
		}
	}
}

func refuseStrangersAddress(p *planner, g *assess.Guest, a netip.Addr) blocker.Reason {
	owner := p.OtherAddressOwner(a)
	if owner == "" {
		return blocker.Reason{}
	}
	key := "guests." + g.Name + ".networks"
	return blocker.Refused(fmt.Sprintf("%s is the address of %s", a, owner)).With(p.Edit(key, "give that machine another one, or write another ip under %s", key).Then(remediation.Plan))
}

// refuseClusterAddresses refuses a new cluster, and VMs for it, while its addresses are those of something else.
func refuseClusterAddresses(p *planner) blocker.Reason {
	if p.VIPTaken != "" {
		return blocker.Refused("k3s.endpoint.vip is the address of " + p.VIPTaken)
	}
	return refuseOverlap(p)
}

// refuseOverlap refuses a new cluster whose members would lose a real network when k3s starts. A cluster that is restored
// keeps the networks that it had.
func refuseOverlap(p *planner) blocker.Reason {
	restores := p.Desired.Cluster.GetRestoration() != nil || p.Desired.Operation.Is(assess.OpRestore)
	if restores || p.overlap() == "" {
		return blocker.Reason{}
	}
	return blocker.Refused(p.overlap())
}
