package web

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"google.golang.org/grpc"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// goalController has a goal whose first phase is run 7, and whose second phase, run 8, still runs.
type goalController struct {
	*fakeController
	stopped string
}

func goalRuns() []*controllerv1.RunRecord {
	return []*controllerv1.RunRecord{{Run: 8, State: stateRunning, GoalId: "G"}, {Run: 7, State: stateDone, GoalId: "G", NextRun: 8}}
}

func (*goalController) ListRuns(context.Context, *controllerv1.ListRunsRequest, ...grpc.CallOption) (*controllerv1.ListRunsResponse, error) {
	return &controllerv1.ListRunsResponse{Runs: goalRuns()}, nil
}

func (*goalController) FollowRun(_ context.Context, req *controllerv1.FollowRunRequest, _ ...grpc.CallOption) (grpc.ServerStreamingClient[controllerv1.FollowRunResponse], error) {
	last := &controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Record{Record: goalRuns()[8-req.GetRun()]}}
	return &fakeStream[controllerv1.FollowRunResponse]{left: []*controllerv1.FollowRunResponse{last}}, nil
}

func (g *goalController) StopGoal(_ context.Context, req *controllerv1.StopGoalRequest, _ ...grpc.CallOption) (*controllerv1.StopGoalResponse, error) {
	g.stopped = req.GetGoalId()
	return &controllerv1.StopGoalResponse{WasRunning: true}, nil
}

func TestRenameIsOneGoalThatPageCanFollowAndStop(t *testing.T) {
	rename := &homelabv1.Plan{
		Steps: []*homelabv1.Step{{Action: homelabv1.Action_ACTION_ADOPT, Guest: "k3s-2", Was: "old"}},
		Next:  &homelabv1.NextPart{Preview: recreationPlan()},
	}
	g := &goalController{fakeController: &fakeController{status: fleetOf(3, 3), plan: rename}}
	server := httptest.NewServer(New(t.Context(), Options{Client: g, Admin: true}))
	t.Cleanup(server.Close)

	shows := func(path string, texts ...string) {
		t.Helper()
		wantTexts(t, getPage(t, server, path, http.StatusOK), texts...)
	}
	post := func(path string, form url.Values) {
		t.Helper()
		resp, err := server.Client().PostForm(server.URL+path, form)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Fatalf("POST %s = %s, want 200", path, resp.Status)
		}
	}

	shows("/plan", "After the rename", "the data of claim", "destructive step", "type <strong>k3s-2</strong>")
	post("/apply", url.Values{"typed": {"k3s-2"}, "confirmation": {"C"}, "latest-run": {"8-running"}})
	g.wantGoal(t)

	shows("/runs/7", `Run 7 <span class="state busy">running`, `Phase 1 <span class="state good">done`, `Phase 2 <span class="state busy">running`)
	shows("/runs/8", `name="goal" value="G"`, "Stop after current steps")
	post("/runs/8/stop", url.Values{"goal": {"G"}})
	if g.stopped != "G" {
		t.Errorf("stopped goal = %q, want G", g.stopped)
	}
}
