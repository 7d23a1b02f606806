package engine

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
	"github.com/homeiac/homelab/test/expect"
)

const podTimeout = 2 * time.Minute

// fakeCluster has one workload, which was moved from the Node web. It is in the state recovery until backAt.
type fakeCluster struct {
	workloadTracker
	moved    records.Workloads
	recovery homelabv1.Recovery
	backAt   time.Time
	impact   *homelabv1.Impact
	sent     int
}

func (*fakeCluster) ReturnApplications(context.Context, *homelabv1.Step) error { return nil }

func (*fakeCluster) NodeOf(guest string) string { return guest }

func (*fakeCluster) Timeout(*homelabv1.Step) time.Duration { return podTimeout }

func (c *fakeCluster) LoadMoved(context.Context) (records.Workloads, error) { return c.moved, nil }

func (c *fakeCluster) RecordReadiness(context.Context, *homelabv1.Step) (*homelabv1.Impact, error) {
	return c.impact, nil
}

func (c *fakeCluster) ReadStates(_ context.Context, asked records.Workloads) (states []*homelabv1.WorkloadState, _ error) {
	if !time.Now().Before(c.backAt) {
		c.recovery = workload.Recovered
	}
	for _, w := range asked.Messages() {
		states = append(states, &homelabv1.WorkloadState{Workload: w, Recovery: c.recovery, Reason: "not Ready"})
	}
	return states, nil
}

func (c *fakeCluster) StoreStates(_ context.Context, asked records.Workloads, states []*homelabv1.WorkloadState, overdue records.OverdueFunc) error {
	c.moved = c.moved.Observe(asked, states, time.Now(), overdue)
	return nil
}

func (c *fakeCluster) send() (*agentv1.StepResult, stepOutcome) {
	c.sent++
	return &agentv1.StepResult{}, stepOutcome{}
}

func newGuard(t *testing.T, op *assess.Operation) (*workloadGuard, *fakeCluster) {
	t.Helper()
	moved := records.Workloads{}.Add([]*homelabv1.Workload{wt.Moved("shop", 2, "web")}, time.Now())
	c := &fakeCluster{moved: moved, recovery: workload.Failing, backAt: time.Now().Add(time.Hour)}
	mr, _ := newMaintenance(t, op)
	return &workloadGuard{
		cluster: c, changeMaintenance: mr.change, life: t.Context(), req: mr.req, timing: mr.timing, progress: mr.progress,
		poller: &poller{timing: mr.timing, pauseReason: func() string { return "" }, progress: mr.progress},
	}, c
}

func guardedStop() *homelabv1.Step {
	s := webStep(homelabv1.Action_ACTION_STOP)
	s.GuardsWorkloads = true
	s.IfRebootNeeded = true
	return s
}

func TestWorkloadsAreAwaitedUntilTheirDeadline(t *testing.T) {
	const never = 24 * time.Hour
	for name, c := range map[string]struct {
		recovery         homelabv1.Recovery
		backAfter, waits time.Duration
		err              error
		overdue          int
	}{
		"back in time":    {recovery: workload.Failing, backAfter: time.Minute, waits: time.Minute},
		"fails":           {recovery: workload.Failing, backAfter: never, waits: podTimeout, err: errdefs.ErrRefused, overdue: 1},
		"starts slowly":   {recovery: workload.Starting, backAfter: 3 * time.Minute, waits: 3 * time.Minute},
		"starts for ever": {recovery: workload.Starting, backAfter: never, waits: podTimeout + workload.ExtraTime, err: errdefs.ErrRefused, overdue: 1},
		"needs its Node":  {recovery: workload.NeedsNode, backAfter: never},
	} {
		synctest.Test(t, func(t *testing.T) {
			g, cluster := newGuard(t, nil)
			began := time.Now()
			cluster.recovery = c.recovery
			cluster.backAt = began.Add(c.backAfter)

			_, v := g.executeStep(webStep(homelabv1.Action_ACTION_AWAIT), cluster.send)
			expect.ErrorOf(t, name, v.err, c.err)
			expect.Equal(t, name+": wait", time.Since(began), c.waits)
			expect.Equal(t, name+": overdue workloads", len(cluster.moved.Missing()), c.overdue)
		})
	}
}

func TestWorkloadsAreNotOverdueAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, cluster := newGuard(t, nil)
		g.poller.pauseReason = func() string { return "paused" }

		_, v := g.executeStep(webStep(homelabv1.Action_ACTION_AWAIT), cluster.send)
		expect.ErrorOf(t, "executeStep", v.err, stoppedError("paused"))
		expect.Equal(t, "overdue workloads", len(cluster.moved.Missing()), 0)
	})
}

func TestWorkloadsOfEarlierRunsBlockOnlyOtherGuests(t *testing.T) {
	for guest, want := range map[string]error{"web": nil, "db": errdefs.ErrRefused} {
		synctest.Test(t, func(t *testing.T) {
			g, cluster := newGuard(t, nil)
			_, v := g.executeStep(&homelabv1.Step{Guest: guest, Gated: true}, cluster.send)
			expect.ErrorOf(t, guest, v.err, want)
			expect.Equal(t, guest+": sent", cluster.sent == 1, want == nil)
		})
	}
}

func TestWorkloadBudgetRefusesAStopOrCountsAsOverridden(t *testing.T) {
	g, cluster := newGuard(t, nil)
	cluster.impact = &homelabv1.Impact{Budgets: []*homelabv1.ClosedBudget{{Name: "db/postgres", Pods: []string{"db/postgres-0"}, Node: "web"}}}
	stop := guardedStop()

	stop.KeepsBudgets = true
	_, v := g.executeStep(stop, cluster.send)
	expect.Equal(t, "deferred outside a window", g.deferRestart(stop, v.err), false)
	expect.ErrorOf(t, "a stop that keeps budgets", addDrainBlockedFixes(stop, v.err), errdefs.ErrRefused)
	expect.Equal(t, "steps sent", cluster.sent, 0)

	stop.KeepsBudgets = false
	_, v = g.executeStep(stop, cluster.send)
	expect.ErrorOf(t, "a stop that overrides budgets", v.err, nil)
	expect.Equal(t, "overrides", len(g.progress.sum.GetOverrides()), 1)
}

func TestWorkloadJobDefersARestartForTwoWindows(t *testing.T) {
	g, cluster := newGuard(t, &assess.Operation{Kind: assess.OpUpdate, Maintenance: &assess.MaintenanceStage{WindowCloses: time.Now()}})
	g.progress.reboots["web"] = true
	cluster.impact = &homelabv1.Impact{Jobs: []string{"db/backup"}}

	for i, deferred := range []bool{true, true, false} {
		_, v := g.executeStep(guardedStop(), cluster.send)
		expect.Equal(t, fmt.Sprint("deferred in window ", i+1), g.deferRestart(guardedStop(), v.err), deferred)
	}
	expect.Equal(t, "steps sent", cluster.sent, 1)
}
