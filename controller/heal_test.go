package controller

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/reconcile"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// specWithAutoHeal returns specWithDataDisk with heal: auto.
func specWithAutoHeal() []byte {
	return []byte(strings.Replace(string(specWithDataDisk()), "name: lab\n", "name: lab\nheal: auto\n", 1))
}

// waitUntil polls a condition, and fails the test on a timeout.
func waitUntil(t *testing.T, what string, is func() bool) {
	t.Helper()
	for end := time.Now().Add(2 * time.Minute); !is(); {
		if time.Now().After(end) || !sleep.For(t.Context(), 5*time.Millisecond) {
			t.Fatalf("timed out waiting for: %s", what)
		}
	}
}

func (r *testController) listRuns(t *testing.T) []*controllerv1.RunRecord {
	t.Helper()
	list, err := r.client.ListRuns(t.Context(), &controllerv1.ListRunsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return list.GetRuns()
}

func TestAutoHealStartsRun(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	// A probe that was in progress when the pause began starts a run. That run finds the fleet paused, and the
	// controller then backs off.
	f.tune = func(c *Controller) {
		c.watcher.ObserveEvery = 20 * time.Millisecond
		c.watcher.CheckEvery = 20 * time.Millisecond
		c.engine.Timing.HealRetry = 20 * time.Millisecond
	}

	c := f.startController()
	c.apply(t.Context(), specWithAutoHeal(), "", true).mustBeComplete(t)
	f.mu.Lock()
	f.agents["pve2"].vms[202].disks["scsi1"] = "the photos"
	f.mu.Unlock()
	before := c.guestRecord(t, "k3s-2")

	paused := c.pauseNow(t, "not now")
	f.stopSecondServer()
	waitUntil(t, "seen", func() bool { _, now := c.whyEvents(t, "k3s-2"); return now.GetSignal() == "stopped" })
	if runs := c.listRuns(t); len(runs) != 1 {
		t.Fatalf("a run while paused (%s): %v", paused, runs)
	}

	c.resumeNow(t, "")
	waitUntil(t, "healed", func() bool { runs := c.listRuns(t); return len(runs) > 1 && runs[0].GetState() != "running" })
	run := c.listRuns(t)[0]
	if run.GetBy() != reconcile.ByHeal {
		t.Fatalf("run.By = %v, want %v", run.GetBy(), reconcile.ByHeal)
	}
	if run.GetState() != "done" {
		t.Fatalf("run.State = %q, want done", run.GetState())
	}
	f.mustBeHealthy(3, 3)
	f.mustBeRecreated(before, c.guestRecord(t, "k3s-2"))

	entries, _ := c.whyEvents(t, "k3s-2")
	mustContainInOrder(t, entries, "seen unwell (stopped)", "planned run 2 by heal: ", "seen healthy")
	text, err := c.ChooseSpec(t.Context())
	if err != nil {
		t.Fatalf("ChooseSpec: %v", err)
	}
	if text.By != "admin@admin-1" {
		t.Errorf("text.By = %q, want admin@admin-1", text.By)
	}
}

func TestHealBacksOffAfterFailedRun(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	var later atomic.Int64
	f.tune = func(c *Controller) {
		c.Now = func() time.Time { return time.Now().Add(time.Duration(later.Load())) }
		c.planner.MakePlan = func(want assess.Desired, seen assess.Observed, now time.Time) *homelabv1.Plan {
			if !want.HealOnly {
				return plan.Make(want, seen, now)
			}
			return &homelabv1.Plan{Digest: "d", Steps: []*homelabv1.Step{{
				Id: "reset/pve1/k3s-1", Action: homelabv1.Action_ACTION_RESET, Guest: "k3s-1", Host: "pve1", Vmid: 999, Reason: "it is mute",
			}}}
		}
	}

	c := f.startController()
	text := []byte(strings.Replace(string(fleettest.Spec(1)), "name: lab\n", "name: lab\nheal: auto\n", 1))
	c.apply(t.Context(), text, "", true).mustBeComplete(t)
	round := func() {
		sp := must(c.LastSpec(t.Context()))
		w, err := c.ReadState(t.Context(), sp, rpc.ProbeGuests)
		if err != nil {
			t.Fatal(err)
		}
		c.reconciler.Heal(t.Context(), sp, w)
		c.reconciler.Wait()
	}

	round()
	runs := c.listRuns(t)
	if len(runs) != 2 {
		t.Fatalf("runs = %v, want 2 of them", runs)
	}
	if runs[0].GetBy() != reconcile.ByHeal {
		t.Fatalf("runs[0].By = %v, want %v", runs[0].GetBy(), reconcile.ByHeal)
	}
	if got := runs[0].GetSummary().GetFailed(); got != 1 {
		t.Fatalf("runs[0].Summary.Failed = %v, want 1", got)
	}

	round()
	if runs := c.listRuns(t); len(runs) != 2 {
		t.Errorf("it did not rest: %v", runs)
	}

	later.Store(int64(c.engine.Timing.HealRetry + time.Second))
	round()
	if runs := c.listRuns(t); len(runs) != 3 {
		t.Errorf("it did not try again: %v", runs)
	}

	lock, err := c.Store.RunLock.Acquire(t.Context(), "admin@laptop", fleettest.Noon)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Unlock()
	later.Store(int64(3 * c.engine.Timing.HealRetry))
	round()
	if runs := c.listRuns(t); len(runs) != 3 {
		t.Errorf("beside another run: %v", runs)
	}
}
