package fleet

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/controller/fleettest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/link/gossip"
	"github.com/homeiac/homelab/internal/sys/version"
)

func healthyObservation() *homelabv1.Observation {
	return &homelabv1.Observation{
		AgentVersion: version.String(),
		Host:         "pve1", NodeName: "node1", PveCluster: fact.Yes(""), Quorate: fact.Yes(""), Driver: fact.Yes(""),
		VmsKnown: fact.Yes(""), ClusterVmidsKnown: fact.Yes(""), Vms: []*homelabv1.VirtualMachine{{Vmid: 201}}, LeftoverVmids: []int32{150},
		ClusterVmids: []*homelabv1.ClusterVmid{{Vmid: 110, Node: "node1", Type: "lxc"}, {Vmid: 300, Node: "other"}},
	}
}

func TestStateOfAHostFollowsItsAnswers(t *testing.T) {
	mute := errors.New("no answer")
	was := HostState{State: homelabv1.HostState_HOST_STATE_ONLINE, LastSeen: fleettest.Noon.Add(-10 * time.Second), OnlineSince: fleettest.Noon.Add(-time.Hour)}
	lostAt := gossip.Peer{Alive: false, Since: fleettest.Noon.Add(-3 * time.Second)}
	noDriver := healthyObservation()
	noPVE := healthyObservation()
	notTold := healthyObservation()
	noDriver.Driver = fact.No("")
	noPVE.PveCluster = fact.No("")
	notTold.Quorate = nil

	for _, c := range []struct {
		name   string
		before HostState
		answer answer
		state  homelabv1.HostState
		since  time.Time
	}{
		{
			name: "answers", before: HostState{}, answer: answer{at: fleettest.Noon, obs: healthyObservation()},
			state: homelabv1.HostState_HOST_STATE_ONLINE, since: time.Time{},
		},
		{
			name: "driver down", before: was, answer: answer{at: fleettest.Noon, obs: noDriver},
			state: homelabv1.HostState_HOST_STATE_DEGRADED, since: fleettest.Noon,
		},
		{
			name: "/etc/pve gone", before: was, answer: answer{at: fleettest.Noon, obs: noPVE},
			state: homelabv1.HostState_HOST_STATE_DEGRADED, since: fleettest.Noon,
		},
		{
			name: "a missing fact is unknown, not well", before: was,
			answer: answer{at: fleettest.Noon, obs: notTold}, state: homelabv1.HostState_HOST_STATE_DEGRADED,
			since: fleettest.Noon,
		},
		{
			name: "refused", before: was,
			answer: answer{at: fleettest.Noon, err: mute, reach: gossip.AgentGone},
			state:  homelabv1.HostState_HOST_STATE_AGENT_GONE, since: was.LastSeen,
		},
		{
			name: "open but mute", before: was,
			answer: answer{at: fleettest.Noon, err: mute, reach: gossip.Online},
			state:  homelabv1.HostState_HOST_STATE_AGENT_GONE, since: was.LastSeen,
		},
		{
			name: "silent", before: was, answer: answer{at: fleettest.Noon, err: mute, reach: gossip.Unreachable},
			state: homelabv1.HostState_HOST_STATE_SILENT, since: was.LastSeen,
		},
		{
			name: "silent since the gossip lost it", before: was,
			answer: answer{at: fleettest.Noon, err: mute, reach: gossip.Unreachable, peer: lostAt},
			state:  homelabv1.HostState_HOST_STATE_SILENT, since: lostAt.Since,
		},
		{
			name:   "still silent",
			before: HostState{State: homelabv1.HostState_HOST_STATE_SILENT, LastSeen: fleettest.Noon.Add(-time.Hour), Since: fleettest.Noon.Add(-time.Minute)},
			answer: answer{at: fleettest.Noon, err: mute, reach: gossip.Unreachable},
			state:  homelabv1.HostState_HOST_STATE_SILENT, since: fleettest.Noon.Add(-time.Minute),
		},
		{
			name: "never seen", before: HostState{},
			answer: answer{at: fleettest.Noon, err: mute, reach: gossip.Unreachable},
			state:  homelabv1.HostState_HOST_STATE_UNKNOWN, since: time.Time{},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := nextState(c.before, c.answer, fleettest.Noon)
			if got.State != c.state {
				t.Errorf("State = %s, want %s", got.State, c.state)
			}
			if !got.Since.Equal(c.since) {
				t.Errorf("Since = %s, want %s", got.Since, c.since)
			}
			if (got.Reason == "") != (c.state == homelabv1.HostState_HOST_STATE_ONLINE) {
				t.Errorf("Reason = %q, want one exactly if the host is not online", got.Reason)
			}
		})
	}
}

func TestVMIDsOfAHostStayTakenWhileTheyCannotBeListed(t *testing.T) {
	s := nextState(HostState{}, answer{at: fleettest.Noon, obs: healthyObservation()}, fleettest.Noon)
	if want := []int32{110, 150, 201}; !cmp.Equal(s.VMIDs, want) {
		t.Fatalf("VMIDs %v", s.VMIDs)
	}
	gone := healthyObservation()
	gone.VmsKnown = fact.No("")
	gone.Vms = nil
	gone.ClusterVmids = nil
	gone.LeftoverVmids = nil
	s = nextState(s, answer{at: fleettest.Noon, obs: gone}, fleettest.Noon)
	if !cmp.Equal(s.VMIDs, []int32{110, 150, 201}) {
		t.Errorf("/etc/pve gone: VMIDs %v", s.VMIDs)
	}
	s = nextState(s, answer{at: fleettest.Noon, err: errors.New("x"), reach: gossip.Unreachable}, fleettest.Noon)
	if len(s.VMIDs) != 3 {
		t.Errorf("silent: VMIDs %v", s.VMIDs)
	}
}

func TestGuestChecksThatTimeOutDropEarlierResults(t *testing.T) {
	obs := healthyObservation()
	obs.Looks = []*homelabv1.GuestLook{{Identity: &homelabv1.Identity{Guest: "k3s-1"}}}
	s := nextState(HostState{}, answer{at: fleettest.Noon, obs: obs, probesRequested: true, probed: true}, fleettest.Noon)
	if s.Probes["k3s-1"] == nil {
		t.Fatalf("Looks = %v, want one of k3s-1", s.Probes)
	}
	if probes := s.Observation.GetLooks(); len(probes) != 0 {
		t.Fatalf("looks in the observation = %v, want none", probes)
	}

	if kept := nextState(s, answer{at: fleettest.Noon, obs: healthyObservation()}, fleettest.Noon); kept.Probes["k3s-1"] == nil {
		t.Error("a cheap observation dropped the looks")
	}
	if slow := nextState(s, answer{at: fleettest.Noon, obs: healthyObservation(), probesRequested: true}, fleettest.Noon); slow.Probes["k3s-1"] != nil {
		t.Error("an old look passes for a new one")
	}
}

func TestSlowCheckOfTheGuestsCountsAlthoughACheapObservationOvertookIt(t *testing.T) {
	obs := healthyObservation()
	later := fleettest.Noon.Add(2 * time.Second)
	obs.Looks = []*homelabv1.GuestLook{{Identity: &homelabv1.Identity{Guest: "k3s-1"}}}
	slow := answer{at: fleettest.Noon, obs: obs, probesRequested: true, probed: true}

	s := nextState(HostState{}, answer{at: later, obs: healthyObservation()}, later)
	s = stateToKeep(s, nextState(s, slow, later), slow)
	if s.Probes["k3s-1"] == nil {
		t.Errorf("Looks = %v, want one of k3s-1", s.Probes)
	}
	if !s.ObservedAt.Equal(later) {
		t.Errorf("ObservedAt = %s, want %s", s.ObservedAt, later)
	}

	s = nextState(s, answer{at: later, obs: healthyObservation(), probesRequested: true, probed: true}, later)
	s = stateToKeep(s, nextState(s, slow, later), slow)
	if len(s.Probes) > 0 {
		t.Errorf("an earlier check replaced a later one: %v", s.Probes)
	}
}

func TestClockOffsetExcludesRoundTrip(t *testing.T) {
	for _, c := range []struct{ rtt, theirs, want time.Duration }{
		{2 * time.Millisecond, time.Millisecond, 0},
		{2 * time.Second, 1500 * time.Millisecond, 0},
		{10 * time.Millisecond, 5005 * time.Millisecond, 5 * time.Second},
		{10 * time.Millisecond, -1995 * time.Millisecond, -2 * time.Second},
	} {
		if got := clockOffset(fleettest.Noon, c.rtt, fleettest.Noon.Add(c.theirs)); got != c.want {
			t.Errorf("round trip %s, theirs %s: %s, want %s", c.rtt, c.theirs, got, c.want)
		}
	}
}

func TestNewestFenceIsThatOfThisFleet(t *testing.T) {
	at := func(fleet string, epoch, run int64) HostState {
		return HostState{Observation: &homelabv1.Observation{Fence: &homelabv1.Fence{Fleet: fleet, Epoch: epoch, Run: run}}}
	}
	got := highestFence("lab", map[string]HostState{"a": at("lab", 2, 9), "b": at("lab", 3, 1), "c": at("other", 99, 99), "d": {}})
	if got.GetEpoch() != 3 || got.GetRun() != 1 {
		t.Errorf("highestFence = %v, want run 1 of epoch 3", got)
	}
}
