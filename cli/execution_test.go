package cli

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// goalController is a controller that carries goals: one Apply runs the first plan and then the second.
type goalController struct {
	*clitest.Fake
	second  *homelabv1.Plan
	between func(ctx context.Context) error // runs between the phases; an error stops the goal
	applies int
	stopped string
	stop    chan struct{} // closed by StopGoal
}

func withGoal(r *rig, first, second *homelabv1.Plan, next *homelabv1.NextPart) *goalController {
	first.Next, r.Planned = next, first
	g := &goalController{Fake: r.Fake, second: second, stop: make(chan struct{}), between: func(context.Context) error { return nil }}
	r.Configure(r.Serve("controller", g))
	return g
}

func (g *goalController) Apply(req *controllerv1.ApplyRequest, stream controllerv1.ControllerService_ApplyServer) error {
	if err := g.Fake.Apply(req, stream); err != nil {
		return err
	}
	if err := g.between(stream.Context()); err != nil {
		return err
	}
	g.Mu.Lock()
	g.applies++
	g.Planned = g.second
	g.Mu.Unlock()
	req = proto.CloneOf(req)
	req.Digest = g.second.GetDigest()
	return g.Fake.Apply(req, stream)
}

func (g *goalController) StopGoal(_ context.Context, req *controllerv1.StopGoalRequest) (*controllerv1.StopGoalResponse, error) {
	g.Mu.Lock()
	defer g.Mu.Unlock()
	g.stopped = req.GetGoalId()
	close(g.stop)
	return &controllerv1.StopGoalResponse{WasRunning: true}, nil
}

func forgetPlan() *homelabv1.Plan {
	p := operationPlan("forget", step("clean/pve1/k3s-1", "it belongs to the old cluster"))
	p.ForgetsCluster = true
	p.ByName = []string{"homelab"}
	return p
}

func restorePlan() *homelabv1.Plan {
	return operationPlan("restore", step("restore/pve1/k3s-1", "first server"))
}

func renamePlan() *homelabv1.Plan {
	p := operationPlan("rename", step("adopt/pve1/files", "it was nas until now"))
	p.Steps[0].Was = "nas"
	return p
}

var restoreArgs = []string{"k3s", "restore", "before", "--yes", "--confirm", "homelab"}

func TestRestoreIsOneRequestWithOneQuestion(t *testing.T) {
	r := newRig(t)
	g := withGoal(r, forgetPlan(), restorePlan(), &homelabv1.NextPart{})
	onTerminal := func(env *command.Env) { env.InIsTerm = true }

	got := r.RunWith(t.Context(), strings.NewReader("homelab\n"), onTerminal, "k3s", "restore", "before")
	clitest.Wants(t, got, 0, "Phase 1 of 2", "Phase 2 of 2", "The cluster was restored from snapshot before.")
	if len(r.PlanRequests) != 1 {
		t.Errorf("requests for a plan = %v, want 1", len(r.PlanRequests))
	}
	if g.applies != 1 {
		t.Errorf("applies = %v, want 1", g.applies)
	}
	if r.Applied.GetGoalId() == "" {
		t.Errorf("applied %v, want a goal ID", r.Applied)
	}
	if n := strings.Count(got.Out, "was restored from snapshot"); n != 1 {
		t.Errorf("the result is printed %d times, want once:\n%s", n, got.Out)
	}
}

func TestLastPhaseOfAGoalGivesTheExitCodeAndTheLastLine(t *testing.T) {
	r := newRig(t)
	withGoal(r, forgetPlan(), restorePlan(), &homelabv1.NextPart{})
	r.Fails = map[string]string{"restore/pve1/k3s-1": "no space"}

	got := r.Run(append(restoreArgs, "-o", "json")...)
	lines := strings.Split(strings.TrimSpace(got.Out), "\n")
	if got.Code == 0 {
		t.Error("exit code = 0, want a failure")
	}
	if n := strings.Count(got.Out, `{"summary"`); n != 2 {
		t.Errorf("summaries = %v, want 2", n)
	}
	if last, want := lines[len(lines)-1], `{"summary":{"done":0,"failed":1`; !strings.HasPrefix(last, want) {
		t.Errorf("last line = %s, want the prefix %s", last, want)
	}
}

func TestCtrlCBetweenPhasesStopsTheGoal(t *testing.T) {
	r := newRig(t)
	g := withGoal(r, forgetPlan(), restorePlan(), &homelabv1.NextPart{})
	ctx, ctrlC := context.WithCancel(t.Context())
	defer ctrlC()
	g.between = func(context.Context) error {
		ctrlC()
		<-g.stop
		return context.Canceled
	}

	clitest.Fails(t, r.RunWith(ctx, strings.NewReader(""), func(*command.Env) {}, restoreArgs...), "Stopping. Running steps finish", "interrupted")
	if g.stopped == "" || g.stopped != r.Applied.GetGoalId() {
		t.Errorf("stopped goal %q, want the goal of %v", g.stopped, r.Applied)
	}
}

func TestLostConnectionDoesNotStopTheGoal(t *testing.T) {
	r := newRig(t)
	g := withGoal(r, forgetPlan(), restorePlan(), &homelabv1.NextPart{})
	g.between = func(context.Context) error { return errdefs.Errorf(errdefs.ErrUnavailable, "connection reset") }
	clitest.Fails(t, r.Run(restoreArgs...), "continues without hlctl", "hlctl runs follow")
	if g.stopped != "" {
		t.Error("the goal was stopped")
	}
}

func TestConfirmationNamesWhatTheSecondPhaseDestroys(t *testing.T) {
	r := newRig(t)
	preview := operationPlan("later", step("stop/pve1/files", "it hangs"), step("destroy/pve1/files", "", "stop/pve1/files"), step("create/pve1/files", "", "destroy/pve1/files"))
	preview.ByName = []string{"files"}
	withGoal(r, renamePlan(), preview, &homelabv1.NextPart{Preview: preview})
	got := r.Run("apply", "--yes")
	clitest.Wants(t, got, 1, "After the rename, apply continues with:", "it hangs")
	clitest.Fails(t, got, "--yes --destroy files")
	clitest.Wants(t, r.Run("apply", "--yes", "--destroy", "files"), 0, "After the rename: the remaining changes.")
}

func TestYesDoesNotConfirmASecondPhaseThatNowDestroysMore(t *testing.T) {
	r := newRig(t)
	withGoal(r, operationPlan("shown", step("start/pve1/k3s-1", "")), restorePlan(), &homelabv1.NextPart{Recreates: []string{"k3s-2"}})
	now := operationPlan("now", step("start/pve1/k3s-1", ""))
	now.Next = &homelabv1.NextPart{Recreates: []string{"k3s-2", "k3s-3"}}
	r.ChangedPlans = []*homelabv1.Plan{now}
	got := r.Run("guests", "recreate", "--outdated", "--yes")
	clitest.Wants(t, got, 1, "After that, k3s-2 is recreated")
	clitest.Fails(t, got, "destroys more than you confirmed (affects k3s-3)")
}

func TestManyDeletionsAreConfirmedTogether(t *testing.T) {
	r := newRig(t)
	r.Planned = operationPlan("shrink", step("destroy/pve1/w-3", ""), step("destroy/pve1/w-2", ""), step("destroy/pve1/w-1", ""))
	r.Planned.ByName = []string{"w-1", "w-2", "w-3"}
	clitest.Fails(t, r.Run("apply", "--yes", "--no-restart", "--destroy", "w-2"), " --no-restart --yes --destroy w-2,w-1,w-3\n")
	typing := func(answer string) clitest.Result {
		return r.RunWith(t.Context(), strings.NewReader(answer+"\n"), func(env *command.Env) { env.InIsTerm = true }, "apply")
	}
	clitest.Fails(t, typing("y"), "This destroys w-1, w-2 and w-3.", `"y" is not "destroy 3"`)
	clitest.Wants(t, typing("destroy 3"), 0, "3 done")
}
