package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/show"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// The reboot of the controller's own host disconnects hlctl. hlctl then waits, and shows the rest of the goal from the run records.

const (
	// controllerReturnTimeout is how long hlctl waits for a controller that went down, and then for the goal to go on.
	controllerReturnTimeout = 30 * time.Minute
	reconnectPoll           = time.Second
	// latestRuns is how many runs hlctl lists. A goal has fewer runs between two polls.
	latestRuns = 50
	// interruptedRun is the state of a run that the controller repeats.
	interruptedRun = "interrupted"
)

var errGoalEnded = errors.New("the controller is back, but is not continuing the command; to see what was done: hlctl runs")

// reconnect shows the runs of a goal that out has not seen, and returns the exit code.
func (e *execution) reconnect(ctx context.Context, goalID string, out *runOutput) error {
	fmt.Fprintln(e.env.ErrOut, "The controller is down, probably because its host is rebooting. Waiting for it.")
	for until := e.env.Now().Add(controllerReturnTimeout); e.env.Now().Before(until) && sleep.For(ctx, reconnectPoll); {
		c, err := e.env.Connect(ctx)
		if err != nil {
			continue
		}

		record, err := e.showNextRun(ctx, c, goalID, out)
		c.Close()
		if errors.Is(err, errGoalEnded) {
			return err
		}
		if record == nil {
			continue
		}

		out.run = record.GetRun()
		until = e.env.Now().Add(controllerReturnTimeout)
		if !record.GetSummary().GetContinues() && record.GetState() != interruptedRun {
			return show.ApplyExitError(out.summaryForExitCode())
		}
	}

	if ctx.Err() != nil {
		run := &stoppableRun{execution: e, req: &controllerv1.ApplyRequest{GoalId: goalID}, out: out}
		run.rollsBack, run.stopErr = stopRequest(ctx, e.controller, goalID)
		return run.explainInterruption(true)
	}
	return errors.New("timed out waiting for the controller, which will continue automatically when it can\n  to see what is left: hlctl status")
}

// showNextRun shows the goal's first run that out has not seen. It returns nil if there is none yet.
func (e *execution) showNextRun(ctx context.Context, c *client.Controller, goalID string, out *runOutput) (*controllerv1.RunRecord, error) {
	status, err := client.Ask(ctx, c.Status, &controllerv1.StatusRequest{}) // first, so that no run is missed between the two calls
	if err != nil {
		return nil, err
	}

	runs, err := client.Ask(ctx, c.ListRuns, &controllerv1.ListRunsRequest{Limit: latestRuns})
	for _, r := range slices.Backward(runs.GetRuns()) {
		if r.GetGoalId() == goalID && r.GetRun() > out.run {
			return e.showRun(ctx, c, r.GetRun(), out)
		}
	}

	waits := slices.ContainsFunc(problem.Specs(status), func(s *controllerv1.StatusResponse) bool { return s.GetSpecState().GetGoal() != nil })
	if err == nil && !waits && problem.LockedRun(status) == 0 {
		err = errGoalEnded
	}
	return nil, err
}

// showRun shows a run until it ends.
func (e *execution) showRun(ctx context.Context, c *client.Controller, run int64, out *runOutput) (*controllerv1.RunRecord, error) {
	stream, err := c.FollowRun(ctx, &controllerv1.FollowRunRequest{Run: run, Follow: true})
	if err != nil {
		return nil, err
	}

	out.followRecord()
	defer out.abortPhase()
	for {
		resp, err := stream.Recv()
		e.remarks.addToSummary(resp.GetRecord().GetSummary())
		switch record := resp.GetRecord(); {
		case errors.Is(err, io.EOF):
			return nil, io.ErrUnexpectedEOF
		case err != nil:
			return nil, err
		case record == nil:
			out.showEvent(resp.GetEvent())
		case record.GetState() == interruptedRun && e.env.Format == "table":
			return record, nil
		default:
			out.endPhase(cmp.Or(record.GetSummary(), new(homelabv1.Summary)))
			return record, nil
		}
	}
}
