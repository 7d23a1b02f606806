package web

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestSnapshotKeepsEachRequestWithItsLatestPhase(t *testing.T) {
	request := func(runs ...int64) (logs phaseLogs) {
		for _, run := range runs {
			logs = append(logs, &runLog{record: &controllerv1.RunRecord{Run: run}})
		}
		return logs
	}

	all := requestLogs{}.with(request(1)).with(request(2)).with(request(1, 3)).with(request(1))

	var got []string
	for _, logs := range all {
		got = append(got, fmt.Sprint(logs[0].record.GetRun(), " to ", logs.last().record.GetRun()))
	}
	expect.DeepEqual(t, "requests", got, []string{"2 to 2", "1 to 3"})
}

type pausingController struct {
	*fakeController
	runs   []*controllerv1.RunRecord
	paused bool
}

func (c *pausingController) ListRuns(context.Context, *controllerv1.ListRunsRequest, ...grpc.CallOption) (*controllerv1.ListRunsResponse, error) {
	return &controllerv1.ListRunsResponse{Runs: c.runs}, nil
}

func (c *pausingController) Pause(context.Context, *controllerv1.PauseRequest, ...grpc.CallOption) (*controllerv1.PauseResponse, error) {
	c.paused = true
	return &controllerv1.PauseResponse{}, nil
}

func TestPauseCancelsOnlyWhatItsQuestionHasNamed(t *testing.T) {
	move := &controllerv1.RunRecord{Run: 4, What: "move photos", State: stateRunning}
	waiting := &controllerv1.RunRecord{Run: 2, What: "update", State: stateDone, GoalContinues: true}
	pruning := &controllerv1.RunRecord{Run: 5, State: stateRunning, Routine: true}
	for name, c := range map[string]struct {
		runs       []*controllerv1.RunRecord
		form, asks string
	}{
		"nothing runs":      {runs: []*controllerv1.RunRecord{runRecord()}},
		"only routine work": {runs: []*controllerv1.RunRecord{pruning}},
		"a move":            {runs: []*controllerv1.RunRecord{move}, asks: "move photos"},
		"a confirmed move":  {runs: []*controllerv1.RunRecord{move}, form: "stops=4"},
		"a goal that waits": {runs: []*controllerv1.RunRecord{waiting}, asks: "update"},
		"a move since, too": {runs: []*controllerv1.RunRecord{move, waiting}, form: "stops=2", asks: "move photos"},
	} {
		controller := &pausingController{fakeController: &fakeController{status: fleetOf(1, 1)}, runs: c.runs}
		request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/pause", strings.NewReader(c.form))
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		response := httptest.NewRecorder()

		New(t.Context(), Options{Client: controller, Admin: true}).ServeHTTP(response, request)

		expect.Equal(t, name+": paused", controller.paused, c.asks == "")
		expect.Contains(t, response.Body.String(), c.asks)
	}
}

func TestProblemIsAsOldAsItsFirstSighting(t *testing.T) {
	status := fleetOf(1, 1)
	stopGuest(status.GetGuests()[0])
	status.Guests[0].Since = at(0)
	status.FirstSeen = map[string]*timestamppb.Timestamp{"guest-stopped:k3s-1": at(3 * time.Hour)}

	problems := judgeStatus(status, noon).problemsOfGuest("k3s-1")

	expect.Equal(t, "age", newProblemRow(problems[0], noon).Age, "for 3 h")
}
