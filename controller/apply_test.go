package controller

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func TestApplyCreatesClusterAndIsIdempotent(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(5)...)
	c := f.startController()
	text := fleettest.Spec(5)
	planned, err := c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: text, SpecName: "homelab.yaml"})
	if err != nil {
		t.Fatal(err)
	}

	first := c.apply(t.Context(), text, planned.GetPlan().GetDigest(), false)
	first.mustRun(t)
	if first.changed != nil {
		t.Fatalf("apply: first.changed = %v, want nil", first.changed)
	}
	s := first.summary
	first.mustComplete(t)
	if !s.GetSomethingHealthy() {
		t.Error("SomethingHealthy = false, want true")
	}
	if int(s.GetDone()) != len(first.plan.GetSteps()) {
		t.Errorf("done steps = %v, want %v", int(s.GetDone()), len(first.plan.GetSteps()))
	}
	if int(first.summary.GetMutatingCalls()) != f.calls {
		t.Errorf("%d changing calls counted, there were %d", first.summary.GetMutatingCalls(), f.calls)
	}
	f.mustBeHealthy(5, 3)

	second := c.apply(t.Context(), text, "", true)
	second.mustPlanNothing(t)
	if got := second.summary.GetMutatingCalls(); got != 0 {
		t.Errorf("second apply: second.summary.MutatingCalls = %v, want 0", got)
	}
	if second.summary.GetUnchanged() != 5 {
		t.Errorf("second apply: unchanged guests = %v, want 5", second.summary.GetUnchanged())
	}

	status, err := c.viewer.Status(t.Context(), &controllerv1.StatusRequest{Fresh: true, Looks: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range status.GetGuests() {
		if g.GetHealth() != controllerv1.Health_HEALTH_HEALTHY {
			t.Errorf("%s is %s: %s", g.GetName(), g.GetHealth(), g.GetReason())
		}
	}
	k := status.GetCluster()
	if k.GetVoters() != 3 {
		t.Errorf("Voters = %v, want 3", k.GetVoters())
	}
	if k.GetHealthyVoters() != 3 {
		t.Errorf("HealthyVoters = %v, want 3", k.GetHealthyVoters())
	}
	if k.GetQuorum() != 2 {
		t.Errorf("Quorum = %v, want 2", k.GetQuorum())
	}
	if len(k.GetNodes()) != 5 {
		t.Errorf("Nodes = %v, want 5 of them", k.GetNodes())
	}
	for _, m := range status.GetCluster().GetMembers() {
		if m.GetGuest() == "" {
			t.Errorf("etcd member %v has no guest", m)
		}
		if m.GetNode() == "" {
			t.Errorf("etcd member %v has no Node", m)
		}
	}

	runs, err := c.viewer.ListRuns(t.Context(), &controllerv1.ListRunsRequest{})
	if err != nil {
		t.Fatalf("ListRuns: %v", err)
	}
	if len(runs.GetRuns()) != 2 {
		t.Fatalf("runs.Runs = %v, want 2 of them", runs.GetRuns())
	}
	if runs.GetRuns()[0].GetState() != "done" {
		t.Errorf("runs.Runs[0].State = %q, want done", runs.GetRuns()[0].GetState())
	}
	if runs.GetRuns()[0].GetBy() != "admin@admin-1" {
		t.Errorf("runs.Runs[0].By = %q, want admin@admin-1", runs.GetRuns()[0].GetBy())
	}

	config, err := c.client.Kubeconfig(t.Context(), &controllerv1.KubeconfigRequest{})
	if err != nil {
		t.Fatalf("Kubeconfig: %v", err)
	}
	expect.Contains(t, string(config.GetKubeconfig()), "https://10.0.0.11:6443")
}

func TestChangedPlanIsShownAndNotRun(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	c := f.startController()
	o := c.apply(t.Context(), fleettest.Spec(1), "another digest", false)
	o.mustRun(t)
	if o.changed == nil {
		t.Error("changed is missing")
	}
	if o.summary != nil {
		t.Errorf("summary = %v, want nil", o.summary)
	}
	if f.calls != 0 {
		t.Errorf("calls = %v, want 0", f.calls)
	}
	runs, err := c.client.ListRuns(t.Context(), &controllerv1.ListRunsRequest{})
	if err != nil {
		t.Fatalf("ListRuns: %v", err)
	}
	if len(runs.GetRuns()) != 0 {
		t.Errorf("runs.Runs = %v, want none", runs.GetRuns())
	}
}

func TestOnlyAPlanToConfirmPreparesItsHosts(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.prepared = make(chan string, 2)
	c := f.startController()
	for _, toConfirm := range []bool{false, true} {
		resp, err := c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: fleettest.Spec(1), ToConfirm: toConfirm})
		if len(resp.GetPlan().GetSteps()) == 0 {
			t.Fatalf("no steps: %v, %v", resp.GetPlan(), err)
		}
	}
	if host := <-f.prepared; host != "pve1" {
		t.Errorf("prepared host = %q, want pve1", host)
	}
	if len(f.prepared) > 0 {
		t.Errorf("%d more hosts were prepared, want none", len(f.prepared))
	}
}

func TestConcurrentApplyIsRefused(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	c := f.startController()
	working := make(chan struct{})
	goOn := make(chan struct{})
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "before" && s.GetAction() == homelabv1.Action_ACTION_CREATE {
			close(working)
			<-goOn
		}
	}

	first := make(chan outcome, 1)
	go func() { first <- c.apply(t.Context(), fleettest.Spec(1), "", true) }()
	select {
	case <-working:
	case o := <-first:
		t.Fatalf("first ended: %v, %v", o.err, o.summary)
	}

	second := c.apply(t.Context(), fleettest.Spec(1), "", true)
	expect.Error(t, second.err, errdefs.ErrBusy, "admin@admin-1")

	close(goOn)
	(<-first).mustFailNothing(t)
}

func TestViewerIsReadOnly(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	c := f.startController()
	stream, err := c.viewer.Apply(t.Context(), &controllerv1.ApplyRequest{Spec: fleettest.Spec(1), Yes: true})
	if err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("apply: %v", err)
	}
	if _, err := c.viewer.Kubeconfig(t.Context(), &controllerv1.KubeconfigRequest{}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("kubeconfig: %v", err)
	}
	if _, err := c.viewer.Plan(t.Context(), &controllerv1.PlanRequest{Spec: fleettest.Spec(1)}); err != nil {
		t.Errorf("plan: %v", err)
	}
}

func TestHostWhoseAgentIsGoneIsSkippedAndTheOthersComplete(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	if _, err := c.client.Plan(t.Context(), &controllerv1.PlanRequest{Spec: fleettest.Spec(4)}); err != nil {
		t.Fatal(err)
	}

	f.stopAgent("pve4")
	o := c.apply(t.Context(), fleettest.Spec(4), "", true)
	o.mustRun(t)
	if o.summary.GetSkipped() == 0 {
		t.Fatalf("skipped = 0, want at least 1\n%s", o.notes())
	}
	if o.summary.GetFailed() != 0 {
		t.Fatalf("failed steps = %v, want 0\n%s", o.summary.GetFailed(), o.notes())
	}
	if !o.summary.GetSomethingHealthy() {
		t.Fatalf("summary.SomethingHealthy = false, want true\n%s", o.notes())
	}
	f.mustBeHealthy(3, 3)

	status, err := c.client.Status(t.Context(), &controllerv1.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(status.GetHosts(), func(h *homelabv1.HostStatus) bool { return h.GetName() == "pve4" })
	h := status.GetHosts()[i]
	if h.GetState() != homelabv1.HostState_HOST_STATE_AGENT_GONE {
		t.Errorf("pve4: State = %v, want HOST_STATE_AGENT_GONE", h.GetState())
	}
	if h.GetSince() == nil {
		t.Error("pve4: Since is missing")
	}

	f.startAgent("pve4")
	o = c.apply(t.Context(), fleettest.Spec(4), "", true)
	o.mustRun(t)
	if got := o.summary.GetFailed() + o.summary.GetSkipped(); got != 0 {
		t.Errorf("back again: failed or skipped steps = %v, want 0", got)
	}
	f.mustBeHealthy(4, 3)
}

func TestAgentThatRestartsInTheMiddleOfAStepIsWaitedFor(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()
	c.engine.Timing.ResponseTimeout = time.Minute // a busy machine needs longer to restart the agent than the rig waits
	restarted := make(chan struct{})
	f.stepHook = func(when, host string, s *homelabv1.Step) {
		if when == "after" && s.GetId() == "create/pve2/k3s-2" {
			select {
			case <-restarted:
			default:
				close(restarted)
				f.stopAgent(host) // the answer is lost
				f.startAgent(host)
			}
		}
	}

	c.apply(t.Context(), fleettest.Spec(3), "", true).mustFailNothing(t)
	f.mustBeHealthy(3, 3)
}

func TestUnreachableAgentFailsItsStepAndSkipsTheRest(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	c.engine.Timing.ResponseTimeout = 100 * time.Millisecond
	f.stepHook = func(when, host string, s *homelabv1.Step) {
		if when == "before" && s.GetId() == "create/pve4/k3s-4" {
			f.stopAgent(host)
		}
	}

	o := c.apply(t.Context(), fleettest.Spec(4), "", true)
	o.mustRun(t)
	if o.summary.GetFailed() != 1 {
		t.Fatalf("failed steps = %v, want 1", o.summary.GetFailed())
	}
	if o.summary.GetSkipped() == 0 {
		t.Fatal("skipped = 0, want at least 1")
	}
	if !o.summary.GetSomethingHealthy() {
		t.Fatal("summary.SomethingHealthy = false, want true")
	}
	failed := o.failures()
	expect.Contains(t, failed, "create k3s-4 on pve4", "hlctl status")

	f.startAgent("pve4")
	f.stepHook = func(string, string, *homelabv1.Step) {}
	o = c.apply(t.Context(), fleettest.Spec(4), "", true)
	o.mustRun(t)
	if got := o.summary.GetFailed() + o.summary.GetSkipped(); got != 0 {
		t.Errorf("again: failed or skipped steps = %v, want 0", got)
	}
	f.mustBeHealthy(4, 3)
}

// applyWithCtrlC applies a Spec, and stops the request when an agent begins a matching step. That step goes on only after the
// controller has confirmed the stop.
func applyWithCtrlC(t *testing.T, f *fakeFleet, c *testController, text []byte, matches func(*homelabv1.Step) bool) {
	t.Helper()
	const id = "interrupted"
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when != "before" || !matches(s) {
			return
		}
		if _, err := c.client.StopGoal(t.Context(), &controllerv1.StopGoalRequest{GoalId: id}); err != nil {
			t.Errorf("StopGoal: %v", err)
		}
	}

	c.sendApply(t.Context(), &controllerv1.ApplyRequest{Spec: text, SpecName: "homelab.yaml", Yes: true, StopId: id})
	c.reconciler.Wait()
}

func TestCtrlCLetsRunningStepsFinishAndBeginsNothingNew(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()

	applyWithCtrlC(t, f, c, fleettest.Spec(3), func(s *homelabv1.Step) bool { return s.GetId() == "start/pve1/k3s-1" })

	runs, err := c.client.ListRuns(t.Context(), &controllerv1.ListRunsRequest{})
	if err != nil {
		t.Fatalf("ListRuns: %v", err)
	}
	if runs.GetRuns()[0].GetState() != "interrupted" {
		t.Fatalf("runs.Runs[0].State = %q, want interrupted", runs.GetRuns()[0].GetState())
	}
	if slices.Contains(f.steps, "boot/pve1/k3s-1") {
		t.Errorf("something new was begun: %v", f.steps)
	}

	f.stepHook = func(string, string, *homelabv1.Step) {}
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustFailNothing(t)
	f.mustBeHealthy(3, 3)
}

func TestCtrlCCancelsStepsThatOnlyWait(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(1)...)
	c := f.startController()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f.waitsForever = func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_BOOT }
	f.stepHook = func(_, _ string, s *homelabv1.Step) {
		if f.waitsForever(s) {
			cancel()
		}
	}

	c.apply(ctx, fleettest.Spec(1), "", true)
	c.reconciler.Wait() // blocks forever unless the waiting step is cancelled
	runs, err := c.client.ListRuns(t.Context(), &controllerv1.ListRunsRequest{})
	if err != nil {
		t.Fatalf("ListRuns: %v", err)
	}
	if runs.GetRuns()[0].GetState() != "interrupted" {
		t.Fatalf("runs.Runs[0].State = %q, want interrupted", runs.GetRuns()[0].GetState())
	}
	if got := runs.GetRuns()[0].GetSummary().GetFailed(); got != 0 {
		t.Fatalf("runs.Runs[0].Summary.Failed = %v, want 0", got)
	}

	var said []string
	if _, err := c.Store.Events.Follow(t.Context(), runs.GetRuns()[0].GetRun(), false, func(e *homelabv1.Event) error {
		if k := e.GetKind(); k == homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED || k == homelabv1.EventKind_EVENT_KIND_RUN_ENDED {
			said = append(said, e.GetText())
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}

	const goesOn = "k3s-1 continues booting in the background"
	if want := "boot k3s-1 on pve1: cancelled, because the run was interrupted; " + goesOn; !slices.Contains(said, want) {
		t.Errorf("no %q in\n%s", want, strings.Join(said, "\n"))
	}
	end := said[len(said)-1]
	expect.Contains(t, end, goesOn)
	if want := "the command was cancelled"; !strings.HasSuffix(end, want) {
		t.Errorf("end = %q, want it to end with %q", end, want)
	}
	if text := strings.Join(said, "\n"); strings.Contains(text, "did not succeed") {
		t.Errorf("the rest was dropped for another reason:\n%s", text)
	}

	f.waitsForever = nil
	f.stepHook = func(string, string, *homelabv1.Step) {}
	c.apply(t.Context(), fleettest.Spec(1), "", true).mustFailNothing(t)
	f.mustBeHealthy(1, 1)
}

func TestStepThatFailsAfterCtrlCIsNotTriedAgain(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(1)...)
	c := f.startController()
	isCreate := func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_CREATE }
	tried := 0
	f.fail = func(s *homelabv1.Step) error {
		if !isCreate(s) {
			return nil
		}
		tried++
		return errdefs.Errorf(errdefs.ErrUnavailable, "the storage is busy")
	}

	applyWithCtrlC(t, f, c, fleettest.Spec(1), isCreate)
	f.mu.Lock()
	if tried != 1 {
		t.Errorf("tried %d times", tried)
	}
	f.mu.Unlock()
}

func TestControllerKilledAtAnyStepBoundaryIsFinishedByTheNext(t *testing.T) {
	t.Parallel()
	hosts := hostNames(3)
	text := fleettest.Spec(3)
	var boundaries []string
	{
		f := newFleet(t, hosts...)
		f.startController().apply(t.Context(), text, "", true)
		for _, s := range f.steps {
			if !strings.HasPrefix(s, "takeback/") {
				boundaries = append(boundaries, "before "+s, "after "+s)
			}
		}
	}
	if len(boundaries) < 20 {
		t.Fatalf("found %d step boundaries, want at least 20", len(boundaries))
	}

	for _, boundary := range boundaries {
		t.Run(strings.ReplaceAll(boundary, "/", "-"), func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hosts...)
			c := f.startController()
			killed := make(chan struct{})
			f.stepHook = func(when, _ string, s *homelabv1.Step) {
				if when+" "+s.GetId() == boundary {
					select {
					case <-killed:
					default:
						close(killed)
						c.end()
					}
				}
			}

			o := c.apply(t.Context(), text, "", true)
			select {
			case <-killed:
			default:
				t.Fatalf("never came to it: %v, %v\n%s", o.err, o.summary, o.failures())
			}

			c.kill()
			c = f.startController()
			o = c.apply(t.Context(), text, "", true)
			o.mustComplete(t)
			f.mustBeHealthy(3, 3)

			before := f.calls
			c.apply(t.Context(), text, "", true).mustPlanNothing(t)
			if f.calls != before {
				t.Errorf("the one after: calls = %v, want %v", f.calls, before)
			}
		})
	}
}

func TestCommandForGuestOnUnreachableHostNamesTheHost(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(1)...)
	c := f.startController()
	if o := c.apply(t.Context(), fleettest.Spec(1), "", true); o.err != nil {
		t.Fatal(o.err)
	}

	f.stopAgent("pve1")
	s, err := c.client.Exec(t.Context(), &controllerv1.ExecRequest{Guest: "k3s-1", Argv: []string{"true"}})
	if err == nil {
		_, err = s.Recv()
	}
	const want = "refuses the connection; on the host: systemctl status hl-agent"
	expect.Error(t, err, errdefs.ErrUnavailable)
	if got, want := err.Error(), "guest k3s-1 on pve1: "; !strings.HasPrefix(got, want) {
		t.Errorf("error = %q, want it to begin with %q", got, want)
	}
	if got := err.Error(); !strings.HasSuffix(got, want) {
		t.Errorf("error = %q, want it to end with %q", got, want)
	}
}

// verbOf returns the verb in a step's id.
func verbOf(s *homelabv1.Step) string {
	verb, _, _ := strings.Cut(s.GetId(), "/")
	return verb
}

func TestApplyFailsOnlyTheGuestOfAHostThatGoesOff(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	switchOff := sync.OnceFunc(func() { f.withLock(f.agents["pve4"].switchOff) })
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "before" && s.GetId() == "boot/pve4/k3s-4" {
			switchOff()
		}
	}

	o := c.apply(t.Context(), fleettest.Spec(4), "", true)
	expect.Contains(t, o.failures(), "boot k3s-4 on pve4")
	f.withLock(func() { expect.Equal(t, "Nodes", len(f.Nodes), 3) })

	f.withLock(f.agents["pve4"].switchOn)
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)
	f.mustBeHealthy(4, 3)
}
