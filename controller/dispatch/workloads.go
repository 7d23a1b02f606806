package dispatch

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// Workloads keeps the record of the workloads whose pods a run terminates. Its methods return an unknown error if the pods
// cannot be read.
type Workloads struct {
	run                *run
	servers            *servers
	outages            []plan.Outage
	laterStages        []plan.Stage
	reached            lockedMap[bool] // by Node
	usesOnlyServer     atomic.Bool     // a drain has used the only server, and the applications have not returned yet
	minWait, extraWait time.Duration

	mu      sync.Mutex
	impacts map[string]*homelabv1.Impact // by the first step of an outage
}

// Timeout returns how long the workloads of a step's guest may fail.
func (ws *Workloads) Timeout(s *homelabv1.Step) time.Duration {
	if g := ws.run.sp.Guests[s.GetGuest()]; g != nil {
		return max(g.Timeouts.Verify, ws.minWait)
	}
	return spec.DefaultVerifyTimeout
}

// NodeOf returns the Node on which the plan terminates the pods of a guest, or "".
func (ws *Workloads) NodeOf(guest string) string {
	for _, s := range slices.Concat(ws.outages...) {
		if s.GetGuest() == guest {
			return s.GetNode()
		}
	}
	return ""
}

// outageOf returns the outage that a step with a Node belongs to.
func (ws *Workloads) outageOf(s *homelabv1.Step) plan.Outage {
	for _, o := range ws.outages {
		if slices.Contains(o, s) {
			return o
		}
	}
	return plan.Outage{s}
}

// LoadMoved returns the stored record of the workloads whose pods were moved.
func (ws *Workloads) LoadMoved(ctx context.Context) (records.Workloads, error) {
	return ws.run.fleet.Store.Workloads.Get(ctx, ws.run.state.SpecID())
}

// RecordReadiness stores how Ready the workloads are whose pods a step is about to terminate, so that any later run can wait
// for them. It does that once for each outage, because the API may go down with the outage's first guest.
func (ws *Workloads) RecordReadiness(ctx context.Context, s *homelabv1.Step) (*homelabv1.Impact, error) {
	ws.mu.Lock()
	defer ws.mu.Unlock()

	outage := ws.outageOf(s)
	if impact := ws.impacts[outage[0].GetId()]; impact != nil {
		return impact, nil
	}

	earlier, err := ws.LoadMoved(ctx)
	if err != nil {
		return nil, err
	}
	resp, err := ws.read(ctx, earlier, outage.Message())
	if err != nil {
		return nil, err
	}

	impact := resp.GetImpacts()[0]
	now := ws.run.fleet.Now()
	err = ws.change(ctx, func(all records.Workloads) records.Workloads {
		return all.Observe(earlier, resp.GetStates(), now, records.NotOverdue).Add(impact.GetWorkloads(), now)
	})
	if err != nil {
		return nil, err
	}
	ws.impacts[outage[0].GetId()] = impact
	if impact.GetUsesOnlyServer() {
		ws.usesOnlyServer.Store(true)
	}
	return impact, nil
}

// ReadStates returns how far the given workloads have recovered.
func (ws *Workloads) ReadStates(ctx context.Context, asked records.Workloads) ([]*homelabv1.WorkloadState, error) {
	if len(asked) == 0 {
		return nil, nil
	}
	resp, err := ws.read(ctx, asked)
	return resp.GetStates(), err
}

// StoreStates stores the result of ReadStates.
func (ws *Workloads) StoreStates(ctx context.Context, asked records.Workloads, states []*homelabv1.WorkloadState, overdue records.OverdueFunc) error {
	now := ws.run.fleet.Now()
	return ws.change(ctx, func(all records.Workloads) records.Workloads { return all.Observe(asked, states, now, overdue) })
}

func (ws *Workloads) change(ctx context.Context, change func(records.Workloads) records.Workloads) error {
	_, err := ws.run.fleet.Store.Workloads.Change(ctx, ws.run.state.SpecID(), change)
	return err
}

func (ws *Workloads) read(ctx context.Context, moved records.Workloads, outages ...*homelabv1.Outage) (*agentv1.ReadWorkloadsResponse, error) {
	resp, err := ws.run.fleet.ReadWorkloads(ctx, ws.run.sp, ws.servers.healthyExcept(""), outages, moved.Messages(), ws.run.state.UnusableClaims...)
	if errors.Is(err, errdefs.ErrUnavailable) {
		ws.servers.refresh(ctx)
		return nil, errdefs.Unknownf("the state of the workloads is unknown: %v", err)
	}
	return resp, err
}

// fillRequest completes a drain, and ignores other steps.
func (ws *Workloads) fillRequest(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	if s.GetAction() != homelabv1.Action_ACTION_DRAIN {
		return nil
	}
	req.ExtraTime = durationpb.New(ws.extraWait)
	req.Outage = ws.outageOf(s).Message()
	if !s.GetGuardsWorkloads() {
		return nil
	}
	all, err := ws.LoadMoved(ctx)
	own, _ := all.SplitByNode(s.GetNode())
	req.Workloads = own.Messages()
	req.PendingNodes = ws.pendingNodes()
	req.WorkloadTimeout = durationpb.New(ws.Timeout(s))
	return err
}

// MarkReached records that the run has reached a step, even if the step turns out to be unneeded.
func (ws *Workloads) MarkReached(s *homelabv1.Step) { ws.reached.set(s.GetNode(), true) }

// pendingNodes returns the Nodes that the request drains later.
func (ws *Workloads) pendingNodes() []string {
	nodes := plan.NodesOfStages(ws.run.assess(ws.run.state), ws.laterStages)
	for _, s := range slices.Concat(ws.outages...) {
		nodes = append(nodes, s.GetNode())
	}
	return slices.DeleteFunc(nodes, ws.reached.get)
}

// ReturnApplications ends the use of the only server by a drain, if there is any. s is the step that waits for a worker's workloads.
func (ws *Workloads) ReturnApplications(ctx context.Context, s *homelabv1.Step) error {
	ws.mu.Lock()
	defer ws.mu.Unlock()

	if g := ws.run.sp.Guests[s.GetGuest()]; !ws.usesOnlyServer.Load() || g == nil || g.IsServer() {
		return nil
	}

	return ws.settle(ctx, ws.servers.healthyExcept(""), ws.Timeout(s), ws.extraWait, func(e *homelabv1.Event) {
		e.Step = s.GetId()
		e.Guest = s.GetGuest()
		e.Host = s.GetHost()
		e.Phase = action.Of(s.GetAction()).ColumnPhase()
		ws.run.emit(e)
	})
}

// FinishDrains cleans up what drains have left in the cluster, if there is anything. It waits up to timeout for replacement pods.
func (ws *Workloads) FinishDrains(ctx context.Context, w fleet.State, timeout time.Duration) error {
	r := ws.run
	usesOnlyServer := ws.usesOnlyServer.Load()
	if !usesOnlyServer && !w.HasRollingTaint(r.sp) {
		return nil
	}

	servers := r.fleet.HealthyServers(r.sp, w)
	if usesOnlyServer { // w may be older than the drain, or lack the server's answer
		servers = append(servers, ws.servers.healthyExcept("")...)
	}
	return ws.settle(ctx, servers, timeout, 0, ws.emitForCluster)
}

// settle sends ACTION_SETTLE through the first server that answers.
func (ws *Workloads) settle(ctx context.Context, servers []fleet.Server, timeout, extra time.Duration, emit func(*homelabv1.Event)) (err error) {
	for _, server := range servers {
		req := &agentv1.RunRequest{
			Step: &homelabv1.Step{Action: homelabv1.Action_ACTION_SETTLE}, WorkloadTimeout: durationpb.New(timeout), ExtraTime: durationpb.New(extra),
		}
		err = ws.servers.runThroughServer(ctx, server, &homelabv1.Step{Id: "pods", Guest: server.Guest}, req, emit)
		if err == nil {
			ws.usesOnlyServer.Store(false)
			return nil
		}
		if errors.Is(err, errdefs.ErrRefused) {
			return err
		}
	}

	if errors.Is(err, errdefs.ErrUnavailable) && ws.usesOnlyServer.Load() {
		return errdefs.Unknownf("the server may still be cordoned: %v", err)
	}
	return err
}

// emitForCluster passes on an event of a step that changes no guest.
func (ws *Workloads) emitForCluster(e *homelabv1.Event) {
	e.Guest = ""
	if e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS {
		e = &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_WAITING, Text: e.GetText(), Limit: e.GetLimit()}
	}
	ws.run.emit(e)
}

// DrainBlockedError says why pods remain on a Node, whose guest therefore may not restart.
type DrainBlockedError struct {
	Why string
	// Budgets are the PodDisruptionBudgets that Why names.
	Budgets []string
}

func (e DrainBlockedError) Error() string { return e.Why }

// CheckBudgets returns a DrainBlockedError if a step must respect PodDisruptionBudgets, and one of them can never allow a
// disruption. Checking that first avoids evicting other pods for nothing.
func CheckBudgets(s *homelabv1.Step, impact *homelabv1.Impact) error {
	closed := xslices.Without(impact.GetBudgets(), func(b *homelabv1.ClosedBudget) bool {
		return b.GetMayOpen() || plan.BudgetProtectsData(s, b) // the host agent's refusal says what is at risk
	})
	if !s.GetKeepsBudgets() || len(closed) == 0 {
		return nil
	}
	blocked := workload.BlockedByBudgets(closed)
	return DrainBlockedError{Why: blocked.String() + blocked.Advice(), Budgets: blocked.Budgets}
}
