package web

import (
	"errors"
	"fmt"
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestPhasesOfOneConfirmationHaveOneState(t *testing.T) {
	type runs = []*controllerv1.RunRecord
	server := []string{"k3s-1"}
	for name, c := range map[string]struct {
		newestFirst runs
		want        string
	}{
		"the next phase is about to begin": {runs{{Run: 1, State: stateDone, NextRun: 2, Ended: at(0)}}, stateRunning},
		"the next phase never began":       {runs{{Run: 1, State: stateDone, NextRun: 2, Ended: at(time.Hour)}}, stateInterrupted},
		"the goal will be resumed":         {runs{{Run: 1, State: stateInterrupted, GoalContinues: true}}, stateRunning},
		"the goal was resumed":             {runs{{Run: 2, State: stateDone, GoalId: "G"}, {Run: 1, State: stateInterrupted, GoalId: "G"}}, stateDone},
		"a failed update was rolled back": {
			runs{{Run: 2, State: stateDone, Title: "Return", Guests: server}, {Run: 1, State: stateFailed, NextRun: 2, Guests: server}}, stateFailed,
		},
		"a stronger repair has helped": {runs{{Run: 2, State: stateDone, Guests: server}, {Run: 1, State: stateFailed, NextRun: 2, Guests: server}}, stateDone},
		"another Spec has failed":      {runs{{Run: 2, State: stateDone}, {Run: 1, State: stateFailed, NextRun: 2, Guests: server}}, stateFailed},
	} {
		rows := newRunRows(c.newestFirst, noon)
		expect.Equal(t, name+": rows", len(rows), 1)
		expect.Equal(t, name, rows[0].State.Word, c.want)
	}
	expect.Equal(t, "rows of unrelated runs", len(newRunRows(runs{{Run: 2}, {Run: 1}}, noon)), 2)
}

// logWithOpenStep returns the log of a run whose only step began 60 seconds ago, and reported last 50 seconds ago.
func logWithOpenStep(step string, record *controllerv1.RunRecord) *runLog {
	log := newRunLog()
	for _, e := range []*homelabv1.Event{
		{Kind: homelabv1.EventKind_EVENT_KIND_RUN_STARTED, Steps: 1},
		{Kind: homelabv1.EventKind_EVENT_KIND_STEP_STARTED, Step: step, Host: "pve1", Time: at(60 * time.Second)},
		{Kind: homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS, Step: step, Host: "pve1", Time: at(50 * time.Second), Phase: "stopping"},
	} {
		log.add(&controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Event{Event: e}})
	}
	log.add(&controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Record{Record: record}})
	return log
}

func TestStepOfAnInterruptedRunEndsWithItsLastEvent(t *testing.T) {
	log := logWithOpenStep("stop/pve1/k3s-1", &controllerv1.RunRecord{Run: 1, State: stateInterrupted, Started: at(time.Minute), Ended: at(0)})
	step := newRunView(phaseLogs{log}, "", noon.Add(time.Hour)).Phases[0].Groups[0].Steps[0]
	expect.Equal(t, "step", fmt.Sprint(step.State.Word, " ", step.Took), "interrupted 0:10")
}

func TestPhaseThatFailsBeforeItsPlanSaysWhy(t *testing.T) {
	log := &runLog{record: &controllerv1.RunRecord{State: stateFailed}}
	ended := &homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_RUN_ENDED, Text: "pve1 is not back"}
	log.add(&controllerv1.FollowRunResponse{Part: &controllerv1.FollowRunResponse_Event{Event: ended}})
	expect.Equal(t, "failure", newRunView(phaseLogs{log}, "", noon).Phases[0].Failure, "pve1 is not back")
}

func TestPlannedRebootExplainsAnUnreachableController(t *testing.T) {
	running := &controllerv1.RunRecord{Run: 1, State: stateRunning}
	reboot := logWithOpenStep("reboot/pve1/", running)
	const unexplained = "The controller does not respond"
	for name, c := range map[string]struct {
		phases phaseLogs
		after  time.Duration
		want   string
	}{
		"the reboot has begun":   {phaseLogs{reboot}, 0, "pve1 is rebooting"},
		"the next phase waits":   {phaseLogs{reboot, {record: running}}, 0, "pve1 is rebooting"},
		"the host is back":       {phaseLogs{reboot, {record: running, hasPlan: true}}, 0, unexplained},
		"the host is overdue":    {phaseLogs{reboot}, rebootTimeout, unexplained},
		"the update has failed":  {phaseLogs{reboot, {record: &controllerv1.RunRecord{State: stateFailed}}}, 0, unexplained},
		"another step is active": {phaseLogs{logWithOpenStep("stop/pve1/k3s-1", running)}, 0, unexplained},
	} {
		now := snapshot{fleet: newReport(fleetOf(1, 1), nil), err: errors.New("connection refused"), requests: requestLogs{c.phases}}
		expect.Equal(t, name, now.report(noon.Add(c.after)).problems.Headline().Text, c.want)
	}
}
