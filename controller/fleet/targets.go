package fleet

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

// targetOf returns the Target for a host of a Spec.
func targetOf(h *spec.Host, others []assess.OtherSpec) Target {
	t := Target{Name: h.Name, disabled: !h.Enabled, rate: h.Limits.Images}
	if h.Address.IsValid() {
		t.address = h.Address.String()
	}
	t.usedElsewhere = slices.ContainsFunc(others, func(o assess.OtherSpec) bool { return o.Spec.Hosts[h.Name] != nil && o.Spec.Hosts[h.Name].Enabled })
	return t
}

// TargetOf returns the Target for a host that a Spec enables.
func TargetOf(h *spec.Host) Target { return targetOf(h, nil) }

// Targets returns all hosts of the fleet, sorted by name: those of sp, which may be nil, those of the other Specs, and
// the spare ones.
func (f *Fleet) Targets(ctx context.Context, sp *spec.Spec) []Target {
	targets := f.targetsBeside(ctx, sp)
	if sp != nil {
		others := f.specsBeside(sp)
		for _, h := range sp.Hosts {
			targets = append(targets, targetOf(h, others))
		}
	}
	slices.SortFunc(targets, func(a, b Target) int { return cmp.Compare(a.Name, b.Name) })
	return targets
}

// targetsBeside returns the hosts that sp does not name. It omits removed hosts, which stay in the gossip for a while,
// unless another Spec names them.
func (f *Fleet) targetsBeside(ctx context.Context, sp *spec.Spec) []Target {
	targets := map[string]Target{}
	removed := f.Observer.removedHosts(ctx)
	for name := range f.Observer.AgentPeers() {
		if !removed[name] {
			targets[name] = Target{Name: name}
		}
	}

	others := f.specsBeside(sp)
	for _, other := range others {
		for name, h := range other.Spec.Hosts {
			if t := targetOf(h, others); h.Enabled || !t.usedElsewhere {
				targets[name] = t
			}
		}
	}

	maps.DeleteFunc(targets, func(name string, _ Target) bool { return sp != nil && sp.Hosts[name] != nil })
	return slices.Collect(maps.Values(targets))
}

// specsBeside returns the Specs other than sp, as they were last read.
func (f *Fleet) specsBeside(sp *spec.Spec) (others []assess.OtherSpec) {
	set := f.specs.Last()
	for _, one := range set.Managed() {
		if sp == nil || one != cmp.Or(set.ByName(sp.Name), set.ByName(sp.Was)) {
			others = append(others, assess.OtherSpec{Spec: one.Complete})
		}
	}
	return others
}

// ListTimeout limits the listing of volumes or snapshots on one host, which may start programs there.
const ListTimeout = time.Minute

// QueryHosts calls ask for all hosts that answer, in parallel. It returns a note for each host that could not be asked,
// sorted by host. It omits the hosts that the Spec disables.
func (f *Fleet) QueryHosts(ctx context.Context, hosts map[string]HostState, ask func(context.Context, string, agentv1.AgentServiceClient) error) []*homelabv1.Note {
	var mu sync.Mutex
	var unknown []*homelabv1.Note
	var wg sync.WaitGroup
	for host, at := range hosts {
		if at.State == homelabv1.HostState_HOST_STATE_DISABLED {
			continue
		}
		wg.Go(func() {
			err := UnavailableError(at)
			if IsReachable(at) {
				var client agentv1.AgentServiceClient
				if client, err = f.Agents.Client(host, at.Address); err == nil {
					ctx, cancel := context.WithTimeout(ctx, ListTimeout)
					defer cancel()
					err = ask(ctx, host, client)
				}
			}
			if err == nil {
				return
			}

			mu.Lock()
			defer mu.Unlock()
			unknown = append(unknown, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_SKIPPED, Host: host, Text: err.Error()})
		})
	}
	wg.Wait()

	slices.SortFunc(unknown, func(a, b *homelabv1.Note) int { return cmp.Compare(a.GetHost(), b.GetHost()) })
	return unknown
}

// imageRate returns the lowest limit for a host's downloads in any Spec. An agent has only one limit, which each observation sets.
func (f *Fleet) imageRate(host string) (rate int64) {
	for _, one := range f.specs.Last().OnHost(host) {
		rate = lowerRate(rate, one.Complete.Hosts[host].Limits.Images)
	}
	return rate
}

// lowerRate returns the stricter of two limits. Zero means unlimited.
func lowerRate(a, b int64) int64 {
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}
