package dispatch

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/spec"
)

// run holds the inputs of a run, and answers questions about its plan. It does not change after newRun.
type run struct {
	*records.Run

	fleet   *fleet.Fleet
	sp      *spec.Spec
	lock    *store.Lock
	fence   *homelabv1.Fence
	emit    func(*homelabv1.Event)
	stopped <-chan struct{}

	state   fleet.State    // when the run began
	cluster *cluster.State // when the run began
	steps   []*homelabv1.Step
}

func newRun(cfg Config) *run {
	r := &run{
		fleet: cfg.Fleet, sp: records.WithVIPNames(cfg.Spec, cfg.State.Guests), lock: cfg.Lock, fence: cfg.Fence, emit: cfg.Emit, stopped: cfg.Stopped,
		state: cfg.State, steps: cfg.Plan.GetSteps(),
	}
	want, seen := r.plannerInputs(r.state)
	r.Run = plan.RunOf(want, seen, cfg.Plan, cfg.RequestID)
	r.cluster = assess.ClusterOf(want, seen)
	return r
}

// plannerInputs returns the planner's view of a state.
func (r *run) plannerInputs(w fleet.State) (assess.Desired, assess.Observed) {
	return r.fleet.Desired(r.sp, w), fleet.Observed(r.sp, w)
}

func (r *run) assess(w fleet.State) *assess.State { return r.fleet.Assess(r.sp, w) }

// observe returns the present state of the fleet. The run has claimed its guests by now, so the claims of other runs no longer count.
func (r *run) observe(ctx context.Context) (fleet.State, error) {
	w, err := r.fleet.Observe(ctx, r.sp, r.state.Request, true)
	w.Claims = nil
	return w, err
}

func (r *run) guestWant(rec records.Guest) (*homelabv1.GuestWant, error) {
	return r.fleet.Signer.GuestWant(r.sp, rec)
}

func (r *run) agentClient(host string) (agentv1.AgentServiceClient, error) {
	return r.fleet.Agents.Client(host, r.fleet.AddressOf(host))
}

// imagePeers returns the agents of the hosts, as sources of a file. It omits hosts whose address is unknown.
func (r *run) imagePeers(hosts []string) []*agentv1.ImagePeer {
	var peers []*agentv1.ImagePeer
	for _, host := range hosts {
		if address := r.state.Hosts[host].Address; address != "" {
			peers = append(peers, &agentv1.ImagePeer{Host: host, Address: address})
		}
	}
	return peers
}

// isUpgraded reports whether the plan gives a guest another version of k3s.
func (r *run) isUpgraded(guest string) bool {
	return slices.ContainsFunc(r.steps, func(s *homelabv1.Step) bool {
		return s.GetGuest() == guest && action.Upgrades(s.GetChanges())
	})
}

// createsCluster reports whether the plan starts an empty cluster.
func (r *run) createsCluster() bool {
	return slices.ContainsFunc(r.steps, func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_INIT })
}

// isNamedForDestroy reports whether a person named the guest for its destruction.
func (r *run) isNamedForDestroy(guest string) bool {
	op := r.state.Request.Op
	recreatedByName := op.Is(assess.OpRecreate) && op.Names(guest)
	return r.state.Request.Destroy[guest] || recreatedByName || op.Deletes()
}

func isCreateStep(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_CREATE }

// isJoinStep reports whether a step makes a guest a node of the cluster.
func isJoinStep(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Joins }
