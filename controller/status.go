package controller

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/cluster"
	"github.com/homeiac/homelab/controller/plan/findings"
	"github.com/homeiac/homelab/controller/plan/records"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// status is everything at once: as seen lately, or now.
func (c *Controller) status(ctx context.Context, fresh, looks bool) (*controllerv1.StatusResponse, error) {
	sp, err := c.LastSpec(ctx)
	if err != nil {
		return nil, err
	}
	run, err := c.goingOn(ctx)
	if err != nil {
		return nil, err
	}
	paused, err := c.PauseReason(ctx)
	if err != nil {
		return nil, err
	}
	ending, err := c.authority.Ending(ctx)
	if err != nil {
		return nil, err
	}
	resp := &controllerv1.StatusResponse{Run: run, Paused: paused, Ending: ending}
	fresh = fresh || c.Observer.HasUncheckedHosts()
	if sp == nil {
		// Before the first Spec there are only the agents in the gossip.
		targets := c.targets(ctx, nil)
		hosts := c.Observer.Cached(ctx, targets)
		if fresh {
			hosts = c.Observer.Observe(ctx, targets)
		}
		resp.Hosts, resp.At = hostStatuses(hosts), oldest(hosts, c.Now())
		images, err := c.Store.Images.All(ctx)
		if err != nil {
			return nil, err
		}
		resp.Images = c.imageStatuses(nil, fleet.State{Hosts: hosts, Stored: fleet.Stored{Images: images}})
		return resp, nil
	}
	w, err := c.present(ctx, sp, fresh, looks)
	if err != nil {
		return nil, err
	}
	resp.Fleet, resp.Spec = c.Name, sp.Name
	resp.Hosts, resp.At = hostStatuses(w.Hosts), oldest(w.Hosts, c.Now())
	c.showDrains(sp, w, resp.GetHosts())
	resp.Guests, resp.Cluster = c.guestStatuses(sp, w), c.clusterStatus(sp, w)
	for _, g := range plan.Dropped(c.Want(sp, w), fleet.Seen(sp, w), c.Now()) {
		s := guestStatus(g, w.Guests[g.Name])
		s.Dropped = true
		resp.Dropped = append(resp.Dropped, s)
	}
	if err := c.addSnapshots(ctx, sp, w, resp.GetCluster()); err != nil {
		return nil, err
	}
	resp.Images = c.imageStatuses(sp, w)
	resp.Kept = plan.KeptDisks(c.Want(sp, w), fleet.Seen(sp, w))
	return resp, nil
}

// look is the fleet as it was seen at one look into the guests.
type look struct {
	sp    *spec.Spec
	state fleet.State
}

// overview is the status as far as w says it: hosts, guests and the cluster.
func (c *Controller) overview(sp *spec.Spec, w fleet.State) *controllerv1.StatusResponse {
	s := &controllerv1.StatusResponse{Paused: w.Paused, Hosts: hostStatuses(w.Hosts), Guests: c.guestStatuses(sp, w), Cluster: c.clusterStatus(sp, w)}
	c.showDrains(sp, w, s.GetHosts())
	return s
}

// lately is the overview of what is in memory: hosts as they are known now, and guests and the cluster
// as they were at the last look. It asks no agent. Nil is nothing yet.
func (c *Controller) lately() *controllerv1.StatusResponse {
	last := c.looked.Load()
	if last == nil {
		return nil
	}
	sp, w := last.sp, last.state
	var targets []fleet.Target
	for _, name := range sp.HostNames() {
		targets = append(targets, fleet.TargetOf(sp.Hosts[name]))
	}
	w.Hosts = c.Observer.Cached(c.life, targets)
	return c.overview(sp, w)
}

// goingOn is the run that is going on, at whichever controller; 0 is none.
func (c *Controller) goingOn(ctx context.Context) (int64, error) {
	_, held, err := c.Store.RunLock.Holder(ctx)
	if err != nil || !held {
		return 0, err
	}
	latest, err := c.Store.Runs.Latest(ctx, 1)
	if err != nil || len(latest) == 0 || latest[0].GetState() != store.StateRunning {
		return 0, err
	}
	return latest[0].GetRun(), nil
}

// present is the world as seen lately, or now, with looks into guests or without.
func (c *Controller) present(ctx context.Context, sp *spec.Spec, fresh, looks bool) (fleet.State, error) {
	mem, err := c.Stored(ctx)
	if err != nil {
		return fleet.State{}, err
	}
	if looks {
		return c.Survey(ctx, sp, mem, c.spare(ctx, sp), true), ctx.Err()
	}
	targets := c.targets(ctx, sp)
	w := fleet.State{Stored: mem}
	if fresh {
		w.Hosts = c.Observer.Observe(ctx, targets)
	} else {
		w.Hosts = c.Observer.Cached(ctx, targets)
	}
	return w, ctx.Err()
}

// hostStatuses are the hosts for people, by name.
func hostStatuses(hosts map[string]fleet.HostState) []*homelabv1.HostStatus {
	list := make([]*homelabv1.HostStatus, 0, len(hosts))
	for name, s := range hosts {
		h := &homelabv1.HostStatus{
			Name: name, State: s.State, Address: s.Address, Version: s.Version, Reason: s.Reason, Observation: s.Observation,
			ClockOffsetMs: s.ClockOffset.Milliseconds(), Since: stamp(s.Since), OnlineSince: stamp(s.OnlineSince),
		}
		list = append(list, h)
	}
	slices.SortFunc(list, func(a, b *homelabv1.HostStatus) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return list
}

func stamp(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

// oldest is when the least fresh of the observations that count was made.
func oldest(hosts map[string]fleet.HostState, now time.Time) *timestamppb.Timestamp {
	at := now
	for _, s := range hosts {
		if fleet.Answers(s) && s.ObservedAt.Before(at) {
			at = s.ObservedAt
		}
	}
	return timestamppb.New(at)
}

// guestStatuses are the Spec's guests for people, by name.
func (c *Controller) guestStatuses(sp *spec.Spec, w fleet.State) []*controllerv1.GuestStatus {
	var list []*controllerv1.GuestStatus
	for _, g := range plan.Survey(c.Want(sp, w), fleet.Seen(sp, w), c.Now()) {
		list = append(list, guestStatus(g, w.Guests[g.Name]))
	}
	return list
}

// guestStatus is one guest for people, with what is remembered of it.
func guestStatus(g plan.GuestState, rec records.Guest) *controllerv1.GuestStatus {
	s := &controllerv1.GuestStatus{
		Name: g.Name, Host: g.Want.Host, Vmid: rec.VMID, Uuid: rec.UUID, Generation: g.Generation,
		Health: healths[g.Health], Reason: g.Reason, Role: fleet.ProtoRole(g.Want), Look: g.Look,
		Addresses: statusAddresses(g),
		Since:     stamp(g.Since), Signal: string(g.Signal), Until: stamp(g.Until),
		Parked: g.Parked, Policy: string(g.Policy), Adopted: g.Adopted, Outdated: g.Outdated,
		Hardware: g.VM.GetHardware(), User: cmp.Or(rec.User, g.Want.User), HostKeys: rec.HostKeys,
		StoppedOnPurpose: rec.Resting,
	}
	if s.GetVmid() == 0 {
		s.Vmid = int32(g.Want.VMID) //nolint:gosec // checked by the Spec
	}
	if g.VM != nil {
		s.Vmid, s.Uuid, s.Power = g.VM.GetVmid(), g.VM.GetUuid(), g.VM.GetPower()
	}
	if g.Situation == plan.Absent {
		s.Power = homelabv1.Power_POWER_ABSENT
	}
	if g.Want.K3s != nil {
		s.NodeName = g.Want.NodeName()
	}
	if len(s.GetAddresses()) == 0 {
		s.Addresses = rec.Addresses
	}
	return s
}

var healths = map[plan.Health]controllerv1.Health{
	plan.Healthy:  controllerv1.Health_HEALTH_HEALTHY,
	plan.OnItsWay: controllerv1.Health_HEALTH_BOOTING,
	plan.Unwell:   controllerv1.Health_HEALTH_UNWELL,
	plan.Standby:  controllerv1.Health_HEALTH_STANDBY,
	plan.Unknown:  controllerv1.Health_HEALTH_UNKNOWN,
}

// statusAddresses are a guest's addresses as seen inside it, or as its guest
// agent told them.
func statusAddresses(g plan.GuestState) []string {
	if list := fleet.PlainAddresses(g.Look.GetAddresses()); len(list) > 0 {
		return list
	}
	return g.VM.GetAddresses()
}

// clusterStatus is the cluster for people; nil when the Spec has none.
func (c *Controller) clusterStatus(sp *spec.Spec, w fleet.State) *controllerv1.ClusterStatus {
	if sp.K3s == nil {
		return nil
	}
	cluster := plan.ClusterOf(c.Want(sp, w), fleet.Seen(sp, w))
	s := &controllerv1.ClusterStatus{
		Api: cluster.API, Etcd: cluster.Etcd, Nodes: cluster.Nodes, Version: sp.K3s.Version, Lost: cluster.Lost,
		Voters: int32(cluster.Voters), HealthyVoters: int32(cluster.Healthy), Quorum: int32(cluster.Quorum), //nolint:gosec // counts of members
	}
	s.MayFail = int32(k3s.Tolerance(cluster.Voters, cluster.Healthy)) //nolint:gosec // a count of members
	for _, f := range findings.Of(c.Want(sp, w), fleet.Seen(sp, w), c.Now()) {
		s.Findings = append(s.Findings, &controllerv1.ClusterFinding{Kind: f.Kind, Guest: f.Guest, Name: f.Name, Text: f.Text, Bad: f.Bad})
	}
	for _, m := range cluster.Members {
		s.Members = append(s.Members, c.member(sp, w, cluster, m))
	}
	slices.SortStableFunc(s.Members, func(a, b *controllerv1.MemberStatus) int {
		return cmp.Or(cmp.Compare(a.GetMember().GetName(), b.GetMember().GetName()), cmp.Compare(a.GetMember().GetId(), b.GetMember().GetId()))
	})
	return s
}

// member finds the guest and the Node of an etcd member. Without a guest it is
// a ghost.
func (c *Controller) member(sp *spec.Spec, w fleet.State, cluster *cluster.State, m *homelabv1.EtcdMember) *controllerv1.MemberStatus {
	s := &controllerv1.MemberStatus{Member: m}
	for _, n := range cluster.Nodes {
		if n.GetEtcdName() != "" && n.GetEtcdName() == m.GetName() {
			s.Node = n.GetName()
		}
	}
	for _, name := range sp.GuestNames() {
		g := w.Guests[name].AsCreated(sp.Guests[name])
		if !g.IsServer() {
			continue
		}
		if found := cluster.Member(g.NodeName(), fleet.Addresses(sp, g, w.Guests[name])); found.GetId() == m.GetId() {
			s.Guest = name
			if s.GetNode() == "" && strings.HasPrefix(m.GetName(), g.NodeName()+"-") && cluster.Node(g.NodeName()) != nil {
				s.Node = g.NodeName()
			}
		}
	}
	return s
}
