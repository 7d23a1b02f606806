package fleet

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/link/pki"
	"github.com/homeiac/homelab/internal/remediation"
)

// Target is a host to observe.
type Target struct {
	Name     string
	address  string // the IP from the Spec; may be empty
	disabled bool
	// usedElsewhere is true if another Spec enables the host, so that disabled holds only for this request.
	usedElsewhere bool
	// probeGuests asks the agent to probe the guests in probes. If probes is empty, the host has no guests any more,
	// and the earlier results are dropped.
	probeGuests bool
	probes      []*agentv1.LookRequest
	files       []string // the files that nodes get from the host
	// ofOthers reports whether a guest's earlier result stays, because the checks of another Spec renew it. It may be nil.
	ofOthers func(guest string) bool
	rate     int64 // the limit for image downloads, in bytes a second; 0 for none
}

// answer is the result of asking one host.
type answer struct {
	at              time.Time
	obs             *homelabv1.Observation
	probesRequested bool                    // the request was to probe the guests
	probed          bool                    // the agent did probe them
	ofOthers        func(guest string) bool // see Target
	offset          time.Duration
	rtt             time.Duration
	address         string
	peer            gossip.Peer  // zero if the agent is not in the gossip
	err             error        // the error of the call; nil if obs is set
	reach           gossip.State // with err: the result of a plain TCP connection
}

// Observer asks agents for observations of their hosts, and caches the latest. It changes nothing on a host.
type Observer struct {
	agents *Agents
	gossip gossip.Member
	log    *slog.Logger
	now    func() time.Time
	// RemovedHosts returns the hosts that must not be asked. It may be nil.
	RemovedHosts func(context.Context) map[string]bool
	// imageRate returns the lowest limit that a stored Spec sets for a host's downloads, or 0.
	imageRate func(host string) int64

	mu    sync.Mutex
	hosts map[string]HostState
}

func newObserver(agents *Agents, g gossip.Member, log *slog.Logger, now func() time.Time, imageRate func(string) int64) *Observer {
	return &Observer{agents: agents, gossip: g, log: log, now: now, imageRate: imageRate, hosts: make(map[string]HostState)}
}

// AgentPeers returns the agents in the gossip, by host.
func (o *Observer) AgentPeers() map[string]gossip.Peer {
	peers := make(map[string]gossip.Peer)
	for _, p := range o.gossip.Peers() {
		if p.Role == pki.RoleAgent {
			peers[p.Name] = p
		}
	}
	return peers
}

// Observe asks all targets in parallel, and returns their answers. The cache keeps the newest answer, which may
// come from a concurrent call. Observe takes as long as the slowest target, which a timeout bounds.
func (o *Observer) Observe(ctx context.Context, targets []Target) map[string]HostState {
	peers := o.AgentPeers()
	before := o.Cached(ctx, targets)
	answered := maps.Clone(before)

	var mu sync.Mutex // guards answered
	var wg sync.WaitGroup
	for _, t := range targets {
		if t.disabled && t.usedElsewhere {
			continue
		}
		if t.disabled {
			o.updateHost(t.Name, func(s HostState) HostState {
				return withState(s, homelabv1.HostState_HOST_STATE_DISABLED, "", time.Time{})
			})
			continue
		}
		if before[t.Name].Removed {
			o.updateHost(t.Name, func(s HostState) HostState { return asRemoved(s, o.now()) })
			continue
		}

		wg.Go(func() {
			peer, gossiped := peers[t.Name]
			a := o.observeHost(ctx, t, peer, gossiped)
			if ctx.Err() != nil && a.err != nil {
				return // the caller gave up, so the error says nothing about the host
			}

			var now HostState
			o.updateHost(t.Name, func(s HostState) HostState {
				now = nextState(s, a, o.now())
				return stateToKeep(s, now, a)
			})
			now.name = t.Name

			mu.Lock()
			defer mu.Unlock()
			answered[t.Name] = now
		})
	}
	wg.Wait()
	return answered
}

// observeWithOthers is Observe, and also returns the states of the fleet's other hosts. Of those it asks only the agents that
// the gossip knows to run, so that a host which is off delays nothing.
func (o *Observer) observeWithOthers(ctx context.Context, targets []Target) (asked, others map[string]HostState) {
	wanted := make(map[string]bool, len(targets))
	for _, t := range targets {
		wanted[t.Name] = true
	}

	all := slices.Clone(targets)
	removed := o.removedHosts(ctx)
	for name, peer := range o.AgentPeers() {
		if peer.Alive && !wanted[name] && !removed[name] {
			all = append(all, Target{Name: name})
		}
	}

	asked = o.Observe(ctx, all)
	others = o.All()
	maps.DeleteFunc(asked, func(name string, _ HostState) bool { return !wanted[name] })
	maps.DeleteFunc(others, func(name string, _ HostState) bool { return wanted[name] })
	return asked, others
}

// Cached returns the last known states of the targets, without asking any agent.
func (o *Observer) Cached(ctx context.Context, targets []Target) map[string]HostState {
	removed := o.removedHosts(ctx)
	o.mu.Lock()
	defer o.mu.Unlock()

	out := make(map[string]HostState, len(targets))
	for _, t := range targets {
		s := o.hosts[t.Name]
		s.name = t.Name
		if s.State == homelabv1.HostState_HOST_STATE_UNSPECIFIED {
			s.State = homelabv1.HostState_HOST_STATE_UNKNOWN
			s.Reason = "not seen yet"
		}

		switch {
		case t.disabled:
			s.State = homelabv1.HostState_HOST_STATE_DISABLED
			s.Reason = ""
		case removed[t.Name]:
			s = asRemoved(s, o.now())
			s.Removed = true
		}
		out[t.Name] = s
	}
	return out
}

func (o *Observer) removedHosts(ctx context.Context) map[string]bool {
	if o.RemovedHosts == nil {
		return nil
	}
	return o.RemovedHosts(ctx)
}

func (o *Observer) updateHost(name string, change func(HostState) HostState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.hosts[name]
	before.name = name
	after := change(before)
	o.hosts[name] = after
	if before.State != after.State {
		o.log.Info("host state", "host", name, "state", StateName(after.State), "before", StateName(before.State), "reason", after.Reason)
	}
}

// addressOf returns the address of a host's agent: from the gossip, else the last known, else from the Spec, else
// "".
func (o *Observer) addressOf(t Target, peer gossip.Peer) string {
	if peer.Address != "" {
		return peer.Address
	}
	o.mu.Lock()
	last := o.hosts[t.Name].Address
	o.mu.Unlock()
	if last != "" {
		return last
	}
	if t.address != "" {
		return t.address + ":" + strconv.Itoa(agentPort)
	}
	return ""
}

// observeHost observes one host. If the gossip has lost the host, it first tries a plain TCP connection, so that a host
// that is off costs only connectTimeout.
func (o *Observer) observeHost(ctx context.Context, t Target, peer gossip.Peer, gossiped bool) answer {
	a := answer{at: o.now(), address: o.addressOf(t, peer), peer: peer, probesRequested: t.probeGuests, ofOthers: t.ofOthers}
	if a.address == "" {
		a.err = errdefs.Errorf(errdefs.ErrUnavailable, "no host agent is named %s; %v; %v", t.Name, remediation.ListAgents, remediation.InstallAgent)
		return a
	}
	if !gossiped || !peer.Alive {
		if err := CheckReachable(ctx, a.address); err != nil {
			a.err = errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
			a.reach = gossip.StateOf(err)
			return a
		}
	}

	client, err := o.agents.Client(t.Name, a.address)
	if err != nil {
		a.err = err
		return a
	}
	a = o.callAgent(ctx, client, t, t.probeGuests, a)
	if a.err != nil && len(t.probes) > 0 && errors.Is(a.err, context.DeadlineExceeded) && ctx.Err() == nil {
		// A guest was too slow, not the host. Observe the host without its guests.
		a = o.callAgent(ctx, client, t, false, a)
	}

	if a.err != nil {
		a.reach = gossip.StateOf(CheckReachable(ctx, a.address))
	}
	return a
}

// CheckReachable returns an error unless the address accepts a connection about as fast as a host on the local
// network.
func CheckReachable(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	return gossip.CheckReachable(ctx, address)
}

func (o *Observer) callAgent(ctx context.Context, client agentv1.AgentServiceClient, t Target, probeGuests bool, a answer) answer {
	timeout := observeTimeout
	probes := t.probes
	if !probeGuests {
		probes = nil
	}
	if len(probes) > 0 {
		timeout = guestProbeTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	start := o.now()
	resp, err := client.Observe(ctx, &agentv1.ObserveRequest{
		// A caller that probes guests decides on the result, so the agent must not answer from its cache.
		Looks: probes, Fresh: probeGuests, Files: t.files, ImagesRate: lowerRate(t.rate, o.imageRate(t.Name)),
	})
	if err != nil {
		a.err = err
		return a
	}
	if err := CheckObservedHost(resp.GetObservation(), t.Name); err != nil {
		a.err = err
		return a
	}

	a.err = nil
	a.obs = resp.GetObservation()
	o.agents.noteVersion(t.Name, a.obs.GetAgentVersion())
	a.probed = probeGuests
	a.rtt = o.now().Sub(start)
	a.offset = clockOffset(start, a.rtt, a.obs.GetAt().AsTime())
	return a
}

// CheckObservedHost refuses an observation that names another host than the one asked. Otherwise, the VMs of one
// host would be attributed to another.
func CheckObservedHost(obs *homelabv1.Observation, host string) error {
	if obs.GetHost() == host {
		return nil
	}
	return errdefs.Errorf(errdefs.ErrDenied, "the host agent of %s reports the name %q, so its responses are ignored; correct the key name in its configuration", host, obs.GetHost())
}

// clockOffset returns how far the host's clock is ahead of ours, assuming that the host answered in the middle of the
// round trip. A difference that the round trip explains counts as 0.
func clockOffset(start time.Time, rtt time.Duration, theirs time.Time) time.Duration {
	d := theirs.Sub(start.Add(rtt / 2))
	if d.Abs() <= rtt/2 {
		return 0
	}
	return d
}

const (
	// observeTimeout bounds an observation that does not probe guests.
	observeTimeout = 4 * time.Second
	// guestProbeTimeout bounds an observation that probes guests. An agent waits up to 20 s for a guest that is known
	// to be slow, and 5 s for an unresponsive guest. If the host dies meanwhile, the connection reports that.
	guestProbeTimeout = 22 * time.Second
	// connectTimeout bounds the plain TCP connection to a host that the gossip lost, or that failed a call.
	connectTimeout = 600 * time.Millisecond
	// agentPort is where an agent listens when the gossip does not say.
	agentPort = 8400
	// offsetAge is how long a clock offset from a quick answer is preferred to a newer offset from a slow answer.
	offsetAge = time.Minute
	// quickRoundTrip is the longest round trip that gives a trustworthy clock offset.
	quickRoundTrip = 250 * time.Millisecond
)

// notAsked is the Reason of a host that only an earlier process of the controller has seen.
const notAsked = "not checked yet since this controller started"

// Forget drops the state of a host, and reports whether its agent ever answered.
func (o *Observer) Forget(name string) (seen bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.hosts[name]
	delete(o.hosts, name)
	return !s.LastSeen.IsZero()
}

// HasUncheckedHosts reports whether a restored host has not been asked since the controller started. The cached
// states are then incomplete.
func (o *Observer) HasUncheckedHosts() bool {
	for _, s := range o.All() {
		if s.Reason == notAsked {
			return true
		}
	}
	return false
}

// Restore sets the state of a host from the store.
func (o *Observer) Restore(name string, h store.Host) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := HostState{name: name, LastSeen: h.Seen, Address: h.Address, Version: h.Version, VMIDs: h.VMIDs, Reason: h.Reason}
	s.State = homelabv1.HostState(h.State)
	s.Since = h.Since
	if s.State == homelabv1.HostState_HOST_STATE_ONLINE || s.State == homelabv1.HostState_HOST_STATE_DEGRADED {
		// The host's present state is unknown until it is asked.
		s.State = homelabv1.HostState_HOST_STATE_UNKNOWN
		s.Reason = notAsked
	}
	o.hosts[name] = s
}

// MarkLost records that the gossip lost an agent. The host counts as unreachable until it answers a connection.
func (o *Observer) MarkLost(name string, p gossip.Peer) {
	o.updateHost(name, func(s HostState) HostState {
		if s.LastSeen.IsZero() {
			return s
		}
		return withState(s, homelabv1.HostState_HOST_STATE_SILENT, "no response from "+p.Address, unreachableSince(s, p, o.now()))
	})
}

// All returns the state of every host that was ever seen or asked.
func (o *Observer) All() map[string]HostState {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := make(map[string]HostState, len(o.hosts))
	maps.Copy(out, o.hosts)
	return out
}
