package cli

import (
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
	"github.com/homeiac/homelab/internal/problem"
	"github.com/homeiac/homelab/internal/sleep"
)

// The reboot of the controller's own host cuts hlctl off. It then waits, and shows the rest of the goal from the records of its runs.

const (
	// controllerReturn is how long hlctl waits for a controller that went down, and then for the goal to go on.
	controllerReturn = 30 * time.Minute
	reconnectPoll    = time.Second
	// latestRuns is more than a goal has between two questions.
	latestRuns = 50
)

var errGoalEnded = errors.New("the controller is back, and does not go on; to see what was done: hlctl runs")

// reconnect shows the runs of a goal after the one with a number, and returns the exit code of the last.
func (e *execution) reconnect(ctx context.Context, goalID string, shown int64) error {
	fmt.Fprintln(e.env.ErrOut, "The controller is down, probably with its host. It goes on by itself when it is back; waiting for that.")
	for until := e.env.Now().Add(controllerReturn); e.env.Now().Before(until) && sleep.For(ctx, reconnectPoll); {
		c, err := e.env.Connect(ctx)
		if err != nil {
			continue
		}
		record, err := e.showNextRun(ctx, c, goalID, shown)
		c.Close()
		if errors.Is(err, errGoalEnded) {
			return err
		}
		if record == nil {
			continue
		}
		shown, until = record.GetRun(), e.env.Now().Add(controllerReturn)
		if sum := record.GetSummary(); record.GetNextRun() == 0 && record.GetState() != "interrupted" {
			return show.ApplyExit(sum)
		}
	}
	if ctx.Err() != nil {
		return e.brokenOff(ctx, goalID, ctx.Err(), show.NewStory(nil))
	}
	return errors.New("the controller is not back, or still waits; it goes on by itself when it can\n  to see what is left: hlctl status")
}

// showNextRun shows the goal's first run after another. It returns nil if there is none yet.
func (e *execution) showNextRun(ctx context.Context, c *client.Controller, goalID string, after int64) (*controllerv1.RunRecord, error) {
	status, err := client.Ask(ctx, c.Status, &controllerv1.StatusRequest{}) // first, so that no run falls between the two
	if err != nil {
		return nil, err
	}
	runs, err := client.Ask(ctx, c.ListRuns, &controllerv1.ListRunsRequest{Limit: latestRuns})
	for _, r := range slices.Backward(runs.GetRuns()) {
		if r.GetGoalId() == goalID && r.GetRun() > after {
			return e.showRun(ctx, c, r.GetRun())
		}
	}
	waits := slices.ContainsFunc(problem.Specs(status), func(s *controllerv1.StatusResponse) bool { return s.GetSpecState().GetGoal() != nil })
	if err == nil && !waits && status.GetRun() == 0 {
		err = errGoalEnded
	}
	return nil, err
}

// showRun shows a run until it ends.
func (e *execution) showRun(ctx context.Context, c *client.Controller, run int64) (*controllerv1.RunRecord, error) {
	stream, err := c.FollowRun(ctx, &controllerv1.FollowRunRequest{Run: run, Follow: true})
	if err != nil {
		return nil, err
	}
	log, js := &eventLog{term: e.env.Terminal}, &show.JSONLines{Out: e.env.Out, YAML: e.env.Format == "yaml"}
	for {
		resp, err := stream.Recv()
		e.overrides.carryInto(resp.GetRecord().GetSummary())
		switch event, record := resp.GetEvent(), resp.GetRecord(); {
		case errors.Is(err, io.EOF):
			return nil, io.ErrUnexpectedEOF
		case err != nil:
			return nil, err
		case e.env.Format != "table" && record != nil:
			js.Summary(record.GetSummary(), 0)
			return record, nil
		case e.env.Format != "table":
			js.Event(event, true)
		case record != nil:
			showRecord(e.env.Terminal, record)
			e.env.Verbose(false).ShowOverrides(record.GetSummary())
			return record, nil
		case event.GetKind() != homelabv1.EventKind_EVENT_KIND_CALL || e.options.verbose:
			log.event(event)
		}
	}
}
