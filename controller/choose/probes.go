package choose

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/resolve"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// probeCacheTTL is how long an apply relies on the probes of its plan. New probes would delay its first step.
const probeCacheTTL = time.Minute

// probeResults is the result of the latest probes of the addresses that are set in the Spec.
type probeResults struct {
	probes []resolve.Probe
	macs   map[netip.Addr]string
	at     time.Time
}

// ProbeExplicitAddresses tells the planner which machines answer at the addresses that are newly set in a Spec. If a host
// cannot probe, only the machines that the fleet knows count.
func (c *Chooser) ProbeExplicitAddresses(ctx context.Context, req *request.Request, planned bool) error {
	guests, err := c.Store.Guests.All(ctx)
	if err != nil {
		return err
	}

	var chosen *spec.Choices
	if req.Defaulting != nil {
		chosen = req.Defaulting.Choices
	}
	probes := resolve.ExplicitAddressProbes(req.Spec, chosen, guests)
	if len(probes) == 0 {
		return nil
	}

	last := c.probed.Load()
	if recent := last != nil && c.Now().Sub(last.at) < probeCacheTTL; !planned || !recent || !reflect.DeepEqual(last.probes, probes) {
		targets := c.Targets(ctx, req.Spec)
		hosts := c.Observer.Cached(ctx, targets)
		isUnreachable := func(p resolve.Probe) bool { return hosts[p.Host].State != homelabv1.HostState_HOST_STATE_ONLINE }
		if slices.ContainsFunc(probes, isUnreachable) { // the host may be reachable again
			hosts = c.Observer.Observe(ctx, targets)
		}
		last = &probeResults{probes: probes, at: c.Now()}
		last.macs, _ = c.probeAddresses(ctx, slices.DeleteFunc(slices.Clone(probes), isUnreachable), hosts)
		c.probed.Store(last)
	}

	req.Options.Answering = last.macs
	return nil
}

// answerProbes adds the results of probes to the answers for package resolve.
func (c *Chooser) answerProbes(ctx context.Context, probes []resolve.Probe, hosts map[string]fleet.HostState, answers *resolve.Answers) {
	macs, failed := c.probeAddresses(ctx, probes, hosts)
	maps.Copy(answers.Unprobed, failed)
	for _, p := range probes {
		if failed[p.Host] != "" {
			continue
		}
		for _, a := range p.Addresses {
			_, answers.InUse[a] = macs[a]
		}
	}
}

// probeAddresses asks the agents for the MACs of the machines that answer at addresses. failed has the errors, by host.
func (c *Chooser) probeAddresses(ctx context.Context, probes []resolve.Probe, hosts map[string]fleet.HostState) (macs map[netip.Addr]string, failed map[string]string) {
	macs = map[netip.Addr]string{}
	failed = map[string]string{}
	var mu sync.Mutex
	var wg sync.WaitGroup

	for _, p := range probes {
		wg.Go(func() {
			found, err := c.probeOne(ctx, p, hosts[p.Host].Address)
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

func (c *Chooser) probeOne(ctx context.Context, p resolve.Probe, agent string) (map[netip.Addr]string, error) {
	client, err := c.Agents.Client(p.Host, agent)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, fleet.ListTimeout)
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
