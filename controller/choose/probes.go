package choose

import (
	"context"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/resolve"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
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
		last.macs, _ = c.ProbeAddresses(ctx, xslices.Without(probes, isUnreachable), hosts)
		c.probed.Store(last)
	}

	req.Options.Answering = last.macs
	return nil
}

// answerProbes adds the results of probes to the answers for package resolve.
func (c *Chooser) answerProbes(ctx context.Context, probes []resolve.Probe, hosts map[string]fleet.HostState, answers *resolve.Answers) {
	macs, failed := c.ProbeAddresses(ctx, probes, hosts)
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
