package report

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
)

const (
	// searchedRuns is how many of the latest runs are searched for a failed one.
	searchedRuns = 100
	// eventsTimeout bounds the reading of one run's events.
	eventsTimeout = time.Minute
)

// answers holds the controller's responses. They can contain secrets.
type answers struct {
	// configured is whether hlctl has a usable configuration.
	configured bool
	version    string
	status     *controllerv1.StatusResponse
	statusErr  error
	runs       []*controllerv1.RunRecord
	failed     *controllerv1.RunRecord // nil if none of runs has failed
	events     []*homelabv1.Event      // of failed
	runsErr    error
}

// collectAnswers collects the answers that the controller gives.
func collectAnswers(ctx context.Context, env *command.Env) (a answers) {
	if _, _, a.statusErr = env.Credentials(); a.statusErr != nil {
		return a
	}
	a.configured = true

	c, err := env.Connect(ctx)
	if err != nil {
		a.statusErr = err
		return a
	}
	defer c.Close()

	a.version = c.Program.GetVersion()
	a.status, a.statusErr = client.Ask(ctx, c.Status, &controllerv1.StatusRequest{Fresh: true, Looks: true})

	list, err := client.Ask(ctx, c.ListRuns, &controllerv1.ListRunsRequest{Limit: searchedRuns})
	a.runs = list.GetRuns()
	a.runsErr = err
	if i := slices.IndexFunc(a.runs, hasFailed); i >= 0 {
		a.failed = a.runs[i]
		a.events, a.runsErr = eventsOf(ctx, c, a.failed.GetRun())
	}
	return a
}

// hasFailed returns false for a run that only skipped something. Every run does so while a host is off, which would hide the failure.
func hasFailed(r *controllerv1.RunRecord) bool {
	return r.GetState() == "failed" || r.GetState() == "interrupted" || r.GetSummary().GetFailed() > 0
}

func eventsOf(ctx context.Context, c *client.Controller, run int64) (events []*homelabv1.Event, err error) {
	ctx, cancel := context.WithTimeout(ctx, eventsTimeout)
	defer cancel()
	stream, err := c.FollowRun(ctx, &controllerv1.FollowRunRequest{Run: run})
	if err != nil {
		return nil, err
	}

	for {
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return events, nil
		case err != nil:
			return events, err
		case resp.GetEvent() != nil:
			events = append(events, resp.GetEvent())
		}
	}
}

// names returns the names of the Specs, hosts, storages, bridges and guests. Those of the runs include guests that are gone.
func (a answers) names() (names []string) {
	for _, h := range a.status.GetHosts() {
		names = append(names, h.GetName())
		for _, s := range h.GetObservation().GetStorages() {
			names = append(names, s.GetName())
		}
		for _, b := range h.GetObservation().GetBridges() {
			names = append(names, b.GetName())
		}
	}

	for _, s := range problem.Specs(a.status) {
		names = append(names, s.GetSpec())
		for _, g := range slices.Concat(s.GetGuests(), s.GetDropped()) {
			names = append(names, g.GetName(), g.GetNodeName())
		}
	}
	for _, r := range a.runs {
		names = append(names, r.GetGuests()...)
	}
	return names
}
