package fleet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/gossip"
	"github.com/homeiac/homelab/internal/pki"
)

const (
	// observeTimeout bounds one observation without looks.
	observeTimeout = 4 * time.Second
	// lookTimeout bounds one with looks: an agent gives the looks into a guest that was
	// seen to be slow up to 20 s, and one that is mute no more than 5 s. A host that dies
	// meanwhile is noticed by the connection.
	lookTimeout = 22 * time.Second
	// knockTimeout is how long a host may leave a connection unanswered that the
	// gossip lost, or that did not answer a call.
	knockTimeout = 600 * time.Millisecond
	// agentPort is where an agent listens when the gossip does not say.
	agentPort = 8400
	// offsetAge is how long a clock offset from a quick answer is kept in
	// preference to one from a slow answer.
	offsetAge = time.Minute
	// quick is the longest round trip that gives a trustworthy clock offset.
	quick = 250 * time.Millisecond
)

// Gossip knows the agents and controllers of the fleet and their addresses. It authorises
// nothing. Tests bring their own.
type Gossip interface {
	// Peers are all that it knows, and Watch reports that they have changed.
	Peers() []gossip.Peer
	Watch(ctx context.Context) <-chan struct{}
	// SetKeys replaces the keys with which it encrypts.
	SetKeys(keys [][]byte) error
	// Run takes part in the gossip until ctx ends.
	Run(ctx context.Context) error
}

// Target is one host to ask.
type Target struct {
	Name     string
	address  string // from the Spec, IP; may be empty
	disabled bool
	// inside: its guests are looked into, which are those of looks. Without any, what
	// was seen in its guests before is forgotten: they are there no more.
	inside bool
	looks  []*agentv1.LookRequest
	rate   int64 // of images, bytes a second; 0 is no limit
}

// HostState is one host as it was seen last.
type HostState struct {
	name        string
	State       homelabv1.HostState
	Since       time.Time // of a state other than online; zero when not known
	OnlineSince time.Time
	LastSeen    time.Time // when its agent last answered; zero for never
	Reason      string
	Address     string // IP:PORT of its agent
	Version     string
	Observation *homelabv1.Observation // the latest, its looks left out; nil for never
	ObservedAt  time.Time              // when obs was asked for
	Looks       map[string]*homelabv1.GuestLook
	looksAt     time.Time
	ClockOffset time.Duration // the host's clock minus ours
	offsetAt    time.Time
	VMIDs       []int32 // in use when it was last seen
	removed     bool    // only of a snapshot: its agent has no certificate any more
}

// answer is what asking one host gave.
type answer struct {
	at      time.Time
	obs     *homelabv1.Observation
	wanted  bool // its guests were to be looked into
	looked  bool // and were
	offset  time.Duration
	rtt     time.Duration
	address string
	peer    gossip.Peer  // zero when it is not in the gossip
	err     error        // of the call; nil with obs
	reach   gossip.State // with err: what a plain connection found
}

// Observer asks agents what their hosts hold, and keeps what was seen last. It
// changes nothing anywhere.
type Observer struct {
	agents *Agents
	gossip Gossip
	log    *slog.Logger
	now    func() time.Time
	// Removed are the hosts that are not to be asked for anything; nil is none.
	Removed func(context.Context) map[string]bool

	mu    sync.Mutex
	hosts map[string]HostState
}

func newObserver(agents *Agents, g Gossip, log *slog.Logger, now func() time.Time) *Observer {
	return &Observer{agents: agents, gossip: g, log: log, now: now, hosts: make(map[string]HostState)}
}

// AgentPeers are the agents in the gossip by host.
func (o *Observer) AgentPeers() map[string]gossip.Peer {
	peers := make(map[string]gossip.Peer)
	for _, p := range o.gossip.Peers() {
		if p.Role == pki.RoleAgent {
			peers[p.Name] = p
		}
	}
	return peers
}

// Observe asks all targets at once and returns them as they answered; what is
// kept of them is the latest, which may come from somebody else who asked later.
// It takes as long as the slowest, which is bounded.
func (o *Observer) Observe(ctx context.Context, targets []Target) map[string]HostState {
	peers := o.AgentPeers()
	before := o.Cached(ctx, targets)
	answered := maps.Clone(before)
	var mu sync.Mutex // of answered
	var wg sync.WaitGroup
	for _, t := range targets {
		if t.disabled {
			o.update(t.Name, func(s HostState) HostState { return enter(s, homelabv1.HostState_HOST_STATE_DISABLED, "", time.Time{}) })
			continue
		}
		if before[t.Name].removed {
			o.update(t.Name, func(s HostState) HostState { return asRemoved(s, o.now()) })
			continue
		}
		wg.Go(func() {
			peer, gossiped := peers[t.Name]
			a := o.ask(ctx, t, peer, gossiped)
			if ctx.Err() != nil && a.err != nil {
				return // nobody waits for it, and it says nothing about the host
			}
			var now HostState
			o.update(t.Name, func(s HostState) HostState {
				now = judge(s, a, o.now())
				if a.at.Before(s.ObservedAt) {
					return s // overtaken by a later question
				}
				return now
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

// Cached gives what was last seen of the targets, without asking any agent.
func (o *Observer) Cached(ctx context.Context, targets []Target) map[string]HostState {
	var removed map[string]bool
	if o.Removed != nil {
		removed = o.Removed(ctx)
	}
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
			s.State, s.Reason = homelabv1.HostState_HOST_STATE_DISABLED, ""
		case removed[t.Name]:
			s = asRemoved(s, o.now())
			s.removed = true
		}
		out[t.Name] = s
	}
	return out
}

func (o *Observer) update(name string, change func(HostState) HostState) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.hosts[name]
	after := change(before)
	after.name = name
	o.hosts[name] = after
	if before.State != after.State {
		o.log.Info("host state", "host", name, "state", StateName(after.State), "before", StateName(before.State), "reason", after.Reason)
	}
}

// addressOf is where a host's agent is to be found: as the gossip says, as the
// Spec says, or where it was last; empty when nobody knows.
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

// ask asks one host. A host that the gossip has lost is only tried with a plain
// connection first, so that it costs no more than that when it is off.
func (o *Observer) ask(ctx context.Context, t Target, peer gossip.Peer, gossiped bool) answer {
	a := answer{at: o.now(), address: o.addressOf(t, peer), peer: peer, wanted: t.inside}
	if a.address == "" {
		a.err = errdefs.Errorf(errdefs.ErrUnavailable, "no agent is named %s; to see the names: hlctl hosts; to install one: hlctl hosts add root@ADDRESS", t.Name)
		return a
	}
	if !gossiped || !peer.Alive {
		if err := CheckReachable(ctx, a.address); err != nil {
			a.err, a.reach = errdefs.Errorf(errdefs.ErrUnavailable, "%w", err), gossip.StateOf(err)
			return a
		}
	}
	client, err := o.agents.Client(t.Name, a.address)
	if err != nil {
		a.err = err
		return a
	}
	a = o.call(ctx, client, t, t.inside, a)
	if a.err != nil && len(t.looks) > 0 && errors.Is(a.err, context.DeadlineExceeded) && ctx.Err() == nil {
		// A guest was too slow, not the host: what the host itself holds is
		// still known, its guests are not.
		a = o.call(ctx, client, t, false, a)
	}
	if a.err != nil {
		a.reach = gossip.StateOf(CheckReachable(ctx, a.address))
	}
	return a
}

// CheckReachable says whether anything is at an address, and not much later than a host
// of the same network would.
func CheckReachable(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, knockTimeout)
	defer cancel()
	return gossip.CheckReachable(ctx, address)
}

func (o *Observer) call(ctx context.Context, client agentv1.AgentServiceClient, t Target, inside bool, a answer) answer {
	timeout, looks := observeTimeout, t.looks
	if !inside {
		looks = nil
	}
	if len(looks) > 0 {
		timeout = lookTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	start := o.now()
	resp, err := client.Observe(ctx, &agentv1.ObserveRequest{
		// Who looks into guests decides on what is seen, and that must be of now.
		Looks: looks, Fresh: inside, ImagesRate: t.rate,
	})
	if err != nil {
		a.err = err
		return a
	}
	if err := CheckObservedHost(resp.GetObservation(), t.Name); err != nil {
		a.err = err
		return a
	}
	a.err, a.obs, a.looked = nil, resp.GetObservation(), inside
	a.rtt = o.now().Sub(start)
	a.offset = offset(start, a.rtt, a.obs.GetAt().AsTime())
	return a
}

// CheckObservedHost refuses an observation of another host than was asked, whoever gave it: what
// one host holds would be taken for what another does.
func CheckObservedHost(obs *homelabv1.Observation, host string) error {
	if obs.GetHost() == host {
		return nil
	}
	return errdefs.Errorf(errdefs.ErrDenied, "the agent of %s says that its name is %q, so its answers are ignored; correct name in its configuration", host, obs.GetHost())
}

// offset is how far the host's clock is ahead of ours, taking its answer as
// made in the middle of the round trip. What the round trip explains is nothing.
func offset(start time.Time, rtt time.Duration, theirs time.Time) time.Duration {
	d := theirs.Sub(start.Add(rtt / 2))
	if d.Abs() <= rtt/2 {
		return 0
	}
	return d
}

// judge is how a host is seen after an answer. It decides on values alone.
func judge(s HostState, a answer, now time.Time) HostState {
	// What only the gossip says is no host's address before its certificate was seen there.
	if a.address != "" && (a.err == nil || a.address != a.peer.Address) {
		s.Address = a.address
	}
	if a.wanted && !a.looked {
		s.Looks = nil // what was seen before is not what is there now
	}
	if a.err != nil {
		return enter(s, failed(s, a), failure(s, a), silentSince(s, a.peer, now))
	}
	s.LastSeen, s.Observation, s.ObservedAt, s.Version = now, withoutLooks(a.obs), a.at, a.obs.GetAgentVersion()
	s.VMIDs = usedVMIDs(s.VMIDs, a.obs)
	if a.rtt <= quick || now.Sub(s.offsetAt) > offsetAge {
		s.ClockOffset, s.offsetAt = a.offset, now
	}
	if a.looked {
		s.looksAt = a.at
		s.Looks = make(map[string]*homelabv1.GuestLook, len(a.obs.GetLooks()))
		for _, l := range a.obs.GetLooks() {
			s.Looks[l.GetIdentity().GetGuest()] = l
		}
	}
	if reason := degraded(a.obs); reason != "" {
		return enter(s, homelabv1.HostState_HOST_STATE_DEGRADED, reason, now)
	}
	return enter(s, homelabv1.HostState_HOST_STATE_ONLINE, "", now)
}

// enter gives a sight its state. Since stays when the state does.
func enter(s HostState, state homelabv1.HostState, reason string, since time.Time) HostState {
	if s.State != state {
		s.Since, s.OnlineSince = time.Time{}, time.Time{}
		switch state {
		case homelabv1.HostState_HOST_STATE_ONLINE:
			s.OnlineSince = since
		case homelabv1.HostState_HOST_STATE_UNKNOWN, homelabv1.HostState_HOST_STATE_DISABLED:
		default:
			s.Since = since
		}
	}
	s.State, s.Reason = state, reason
	return s
}

// silentSince is when a host that does not answer was last known to be there:
// when it last answered, or when the gossip lost it.
func silentSince(s HostState, p gossip.Peer, now time.Time) time.Time {
	since := s.LastSeen
	if !p.Alive && p.Since.After(since) {
		since = p.Since
	}
	if since.IsZero() {
		return now
	}
	return since
}

// failed is the state of a host that gave no observation.
func failed(s HostState, a answer) homelabv1.HostState {
	switch {
	case s.LastSeen.IsZero():
		return homelabv1.HostState_HOST_STATE_UNKNOWN
	case a.reach == gossip.Silent:
		return homelabv1.HostState_HOST_STATE_SILENT
	}
	return homelabv1.HostState_HOST_STATE_AGENT_GONE
}

func failure(s HostState, a answer) string {
	switch {
	case s.LastSeen.IsZero():
		return a.err.Error()
	case a.reach == gossip.Silent:
		return "nothing answers at " + a.address
	case a.reach == gossip.AgentGone:
		return fmt.Sprintf("%s refuses the connection; on the host: systemctl status hl-agent", a.address)
	}
	return fmt.Sprintf("its agent gives an unexpected answer: %v", a.err)
}

// degraded is why a host that answers does not work; empty when it does. What
// could not be seen counts as not working: it is a warning, not an action.
func degraded(obs *homelabv1.Observation) string {
	for _, f := range []struct {
		fact *homelabv1.Fact
		what string
	}{
		{obs.GetPveCluster(), "/etc/pve is not there"},
		{obs.GetQuorate(), "/etc/pve has no quorum"},
		{obs.GetDriver(), "the driver does not work"},
	} {
		switch f.fact.GetTruth() {
		case homelabv1.Truth_TRUTH_YES:
			continue
		case homelabv1.Truth_TRUTH_NO:
			return WithReason(f.what, f.fact)
		}
		return WithReason("not known whether "+f.what, f.fact)
	}
	return ""
}

// WithReason adds the reason of a fact to a text.
func WithReason(what string, f *homelabv1.Fact) string {
	if f.GetReason() == "" {
		return what
	}
	return what + ": " + f.GetReason()
}

// usedVMIDs are the VMIDs in use on the host, containers and leftover volumes
// too, sorted. Those of before stay while a list could not be read.
func usedVMIDs(before []int32, obs *homelabv1.Observation) []int32 {
	used := make(map[int32]bool)
	if !fact.IsYes(obs.GetVmsKnown()) || !fact.IsYes(obs.GetClusterVmidsKnown()) {
		for _, id := range before {
			used[id] = true
		}
	}
	for _, vm := range obs.GetVms() {
		used[vm.GetVmid()] = true
	}
	for _, c := range obs.GetClusterVmids() {
		if c.GetNode() == obs.GetNodeName() {
			used[c.GetVmid()] = true
		}
	}
	for _, id := range obs.GetLeftoverVmids() {
		used[id] = true
	}
	return slices.Sorted(maps.Keys(used))
}

func withoutLooks(obs *homelabv1.Observation) *homelabv1.Observation {
	out := proto.CloneOf(obs)
	out.Looks = nil
	return out
}

// StateName is a host's state as the command contract writes it.
func StateName(s homelabv1.HostState) string {
	switch s {
	case homelabv1.HostState_HOST_STATE_ONLINE:
		return "online"
	case homelabv1.HostState_HOST_STATE_SILENT:
		return "silent"
	case homelabv1.HostState_HOST_STATE_AGENT_GONE:
		return "agent-gone"
	case homelabv1.HostState_HOST_STATE_DEGRADED:
		return "degraded"
	case homelabv1.HostState_HOST_STATE_DISABLED:
		return "disabled"
	}
	return "unknown"
}
