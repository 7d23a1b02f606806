package fleet

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"sync"

	"github.com/homeiac/homelab/controller/resolve"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// ProbeAbsentGuests adds to w the machines that answer at the addresses of lost and restored guests, and reports whether there are any.
func (f *Fleet) ProbeAbsentGuests(ctx context.Context, sp *spec.Spec, w *State) bool {
	var probes []resolve.Probe
	for _, g := range f.Assess(sp, *w).Guests {
		if g.WasAbsent() && g.SpecEntry != nil && g.Host.Obs != nil {
			probes = append(probes, resolve.GuestProbes(sp, g.Want)...)
		}
	}

	macs, _ := f.ProbeAddresses(ctx, probes, w.Hosts) // a host that cannot probe must not prevent a restore
	if len(macs) == 0 {
		return false
	}
	maps.Copy(macs, w.Request.Answering)
	w.Request.Answering = macs
	return true
}

// ProbeAddresses asks the agents for the MACs of the machines that answer at addresses. failed has the errors, by host.
func (f *Fleet) ProbeAddresses(ctx context.Context, probes []resolve.Probe, hosts map[string]HostState) (macs map[netip.Addr]string, failed map[string]string) {
	macs = map[netip.Addr]string{}
	failed = map[string]string{}
	var mu sync.Mutex
	var wg sync.WaitGroup

	for _, p := range probes {
		wg.Go(func() {
			found, err := f.probeOne(ctx, p, hosts[p.Host].Address)
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(macs, found)
			if err != nil {
				failed[p.Host] = err.Error()
			}
		})
	}

	wg.Wait()
	return macs, failed
}

func (f *Fleet) probeOne(ctx context.Context, p resolve.Probe, agent string) (map[netip.Addr]string, error) {
	client, err := f.Agents.Client(p.Host, agent)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, ListTimeout)
	defer cancel()
	req := &agentv1.ProbeAddressesRequest{Bridge: p.Bridge, Vlan: int32(p.VLAN)}
	for _, a := range p.Addresses {
		req.Addresses = append(req.Addresses, a.String())
	}
	resp, err := client.ProbeAddresses(ctx, req)
	if err != nil {
		return nil, err
	}

	macs := map[netip.Addr]string{}
	for _, used := range resp.GetInUse() {
		a, err := netip.ParseAddr(used.GetAddress())
		if err != nil {
			return nil, fmt.Errorf("invalid response from the host agent: %w", err)
		}
		macs[a] = used.GetMac()
	}
	return macs, nil
}
