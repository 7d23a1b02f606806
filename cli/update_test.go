package cli

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/cli/clitest"
	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/present/outline"
)

func titledPlan(title string, steps ...*homelabv1.Step) *homelabv1.Plan {
	return &homelabv1.Plan{Title: title, Digest: title, Steps: steps}
}

func hostStep(a homelabv1.Action, host string) *homelabv1.Step {
	return &homelabv1.Step{Id: action.Verb(a) + "/" + host, Action: a, Host: host}
}

// updateController runs the phases of an update. It breaks the connection before the phase with the title lostAt, and then has the
// rest only in its records.
type updateController struct {
	*goalController
	phases []*homelabv1.Plan
	lostAt string
}

func withUpdate(r *rig) *updateController {
	u := &updateController{goalController: &goalController{Fake: r.Fake}, phases: []*homelabv1.Plan{
		titledPlan("Update the guests", step("install/pve2/web", "curl")),
		titledPlan("Update and reboot pve1", hostStep(homelabv1.Action_ACTION_HOST_INSTALL, "pve1"), step("stop/pve1/k3s-1", ""), hostStep(homelabv1.Action_ACTION_REBOOT, "pve1")),
		titledPlan("Wait for pve1", step("join/pve1/k3s-1", "")),
	}}
	r.Planned = u.phases[0]
	r.Planned.Next = &homelabv1.NextPart{Parts: u.phases[1:2], Preview: outline.MergePhases(u.phases[1:2])}
	r.Configure(r.Serve("controller", u))
	return u
}

func (u *updateController) run(i int) (events []*homelabv1.Event, sum *homelabv1.Summary) {
	sum = &homelabv1.Summary{SomethingHealthy: true}
	for _, s := range u.phases[i].GetSteps() {
		end := homelabv1.EventKind_EVENT_KIND_STEP_DONE
		if u.Fails[s.GetId()] != "" {
			end = homelabv1.EventKind_EVENT_KIND_STEP_FAILED
			sum.Failed++
		}
		for _, kind := range []homelabv1.EventKind{homelabv1.EventKind_EVENT_KIND_STEP_STARTED, end} {
			events = append(events, &homelabv1.Event{Run: int64(i + 1), Kind: kind, Step: s.GetId(), Guest: s.GetGuest(), Host: s.GetHost(), Text: u.Fails[s.GetId()]})
		}
	}
	if sum.GetFailed() == 0 && i+1 < len(u.phases) {
		sum.Continues = true
		sum.NextTitle = u.phases[i+1].GetTitle()
	}
	return events, sum
}

func (u *updateController) Apply(req *controllerv1.ApplyRequest, stream controllerv1.ControllerService_ApplyServer) error {
	u.Mu.Lock()
	defer u.Mu.Unlock()
	for i, p := range u.phases {
		events, sum := u.run(i)
		if p.GetTitle() == u.lostAt {
			u.Events = events
			u.RunRecords = []*controllerv1.RunRecord{{Run: int64(i + 1), GoalId: req.GetGoalId(), Summary: sum}}
			return errdefs.Errorf(errdefs.ErrUnavailable, "connection reset")
		}
		_ = stream.Send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Plan{Plan: p}})
		for _, e := range events {
			_ = stream.Send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Event{Event: e}})
		}
		_ = stream.Send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Summary{Summary: sum}})
		if !sum.GetContinues() {
			break
		}
	}
	return nil
}

var updateArgs = []string{"update", "--hosts", "--yes"}

func TestUpdateHasOnePlanAndOneSummary(t *testing.T) {
	r := newRig(t)
	withUpdate(r)
	got := r.Run(updateArgs...)
	clitest.Succeeds(t, got, "1 to update, 1 host to update and reboot, 1 to stop.", "k3s-1  pve1  joined", "web    updated\n", "pve1   updated and rebooted\n", "k3s-1  restarted\n", "3 done in")
	if strings.Count(got.Out, " done in") != 1 {
		t.Errorf("want one summary in:\n%s", got.Out)
	}
	if out := r.Run(append(updateArgs, "-o", "json")...).Out; strings.Count(out, `{"summary"`) != 3 {
		t.Errorf("JSON has a summary for each part:\n%s", out)
	}

	withUpdate(r).lostAt = "Wait for pve1"
	again := r.RunWith(t.Context(), strings.NewReader(""), func(env *command.Env) { env.OutIsTerm = true }, updateArgs...)
	clitest.Wants(t, again, 0, "The controller is down", got.Out)
}

func TestSummaryOfAFailedUpdateNamesWhatWasNotReached(t *testing.T) {
	r := newRig(t)
	r.Fails = map[string]string{"install/pve2/web": "no space"}
	withUpdate(r)
	clitest.Wants(t, r.Run(updateArgs...), 3, "pve1   skipped  the command stopped before reaching this machine", "\n2 skipped, 1 failed in")
}

func TestConnectionLostBetweenLaterPhasesIsNotASuccess(t *testing.T) {
	r := newRig(t)
	u := withUpdate(r)
	u.phases = append(u.phases, titledPlan("Update pve2"))
	u.lostAt = "Update pve2"
	clitest.Wants(t, r.Run(updateArgs...), 1, "So far:\nweb    updated\n", "hlctl runs follow")
}
