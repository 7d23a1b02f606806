package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// guestBackupDoc is the result of a guest's backup in JSON. Failed is empty after a success.
type guestBackupDoc struct {
	Name    string `json:"name"`
	Host    string `json:"host"`
	Storage string `json:"storage"`
	Failed  string `json:"failed"`
}

// unfinishedBackup is the failure of a backup whose end hlctl has not seen.
const unfinishedBackup = "the result is unknown"

// backUpGuests has the guests backed up, and shows that like the steps of a run. It also returns the results so far with an error.
func backUpGuests(ctx context.Context, env *command.Env, c *client.Controller, named []string) ([]guestBackupDoc, error) {
	start := env.Now()
	stream, err := c.BackUpGuests(ctx, &controllerv1.BackUpGuestsRequest{Guests: named})
	if err != nil {
		return nil, err
	}
	first, err := stream.Recv()
	if err != nil || len(first.GetBackups()) == 0 {
		return nil, err
	}

	var results []guestBackupDoc
	plan := new(homelabv1.Plan)
	for _, b := range first.GetBackups() {
		results = append(results, guestBackupDoc{b.GetGuest(), b.GetHost(), b.GetStorage(), unfinishedBackup})
		plan.Steps = append(plan.Steps, &homelabv1.Step{Id: b.GetGuest(), Guest: b.GetGuest(), Host: b.GetHost()})
	}

	state := show.NewRunState(plan)
	var view show.View = show.NoView{}
	if env.Format == "table" {
		env.Printf("\nBacking up %s with Proxmox.\n", terminal.Plural(len(results), "guest", "guests"))
		view = env.Verbose(false).NewView(state)
	}
	defer view.Close()

	state.RecordEvent(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_RUN_STARTED}, start)
	summary := &homelabv1.Summary{SomethingHealthy: true} // homelab's own backup is written
	for {
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			view.Close()
			view.ShowSummary(summary, env.Now().Sub(start))
			return results, nil
		case ctx.Err() != nil:
			return results, unfinishedBackupsError(errors.New("interrupted"), state)
		case err != nil:
			return results, unfinishedBackupsError(err, state)
		}

		e := resp.GetEvent()
		view.ShowEvent(e, state.RecordEvent(e, env.Now()))
		i := slices.IndexFunc(results, func(r guestBackupDoc) bool { return r.Name == e.GetGuest() })
		switch {
		case i < 0:
		case e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_DONE:
			results[i].Failed = ""
		case e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_FAILED:
			results[i].Failed = e.GetText()
			summary.Failed++
		}
	}
}

func unfinishedBackupsError(cause error, state *show.RunState) error {
	if active := state.ActiveGuests(); len(active) > 0 {
		return fmt.Errorf("%w\n  no further backup starts, but Proxmox continues with %s; you can stop that in the host's tasks", cause, human.Enumerate(active))
	}
	return fmt.Errorf("%w\n  no further backup starts", cause)
}
