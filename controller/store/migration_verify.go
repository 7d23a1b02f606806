package store

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/verifytext"
	"github.com/homeiac/homelab/internal/text/redact"
)

// Earlier releases began the message of a failed verify step with the command, which may hold a password. Calls, and the
// later lines of a message, have the command in every release. They show it to an admin until the controller's next start.

// redactRecords removes such commands from the records of guests, machines, goals and notifications.
func (m *migration) redactRecords(ctx context.Context) error {
	if err := m.convertAll(ctx, "guests/", convertJSON(redactGuest)); err != nil {
		return err
	}
	if err := m.convertAll(ctx, failedGoalsKind, convertJSON(redactFailedGoals)); err != nil {
		return err
	}
	if err := m.convertAll(ctx, "notices", convertJSON(redactNotices)); err != nil {
		return err
	}
	return m.redactMaintenance(ctx)
}

func redactGuest(g *records.Guest) {
	g.VerifyFailure = verifytext.RedactReason(g.VerifyFailure)
	g.ClusterVerifyFailure = verifytext.RedactReason(g.ClusterVerifyFailure)
}

func redactFailedGoals(all *[]goal.Goal) {
	for _, g := range *all {
		if g.Failure != nil {
			g.Failure.Cause = verifytext.RedactMessage(g.Failure.Cause)
		}
	}
}

func redactNotices(n *Notices) {
	for i := range n.Queue {
		n.Queue[i].Text = verifytext.RedactLines(n.Queue[i].Text)
	}
	for subject, incident := range n.Open {
		incident.Title = verifytext.RedactMessage(incident.Title)
		n.Open[subject] = incident
	}
}

func (m *migration) redactMaintenance(ctx context.Context) error {
	values, _, err := m.db.list(ctx, maintenancePrefix)
	if err != nil {
		return err
	}

	for _, v := range values {
		commands, err := m.suspectedCommands(ctx, v)
		if err != nil {
			return err
		}

		err = m.convert(ctx, v, convertJSON(func(record *records.Maintenance) {
			beginsCommand := func(command string) bool { return strings.HasPrefix(command, record.Failure+"\n") }
			switch {
			case record.Failure != "" && slices.ContainsFunc(commands, beginsCommand):
				record.Failure = verifytext.Failed
			case record.Down: // otherwise the installation has failed
				record.Failure = verifytext.RedactReasonOfAnyStep(record.Failure)
			}
			record.SkipReason = verifytext.RedactMessage(record.SkipReason)
		}))
		if err != nil {
			return err
		}
	}
	return nil
}

// suspectedCommands returns the verify commands of a guest whose maintenance record has a failure. Of a command with several
// lines, that record has only the first line, which no pattern can recognise.
func (m *migration) suspectedCommands(ctx context.Context, v value) ([]string, error) {
	record, _ := decode[records.Maintenance](v) // the conversion reports a damaged record
	if record.Failure == "" {
		return nil, nil
	}

	specs, err := m.storedSpecs(ctx)
	machine := records.Machine(strings.TrimPrefix(v.key, maintenancePrefix))
	for _, sp := range specs {
		if g := sp.Guests[machine.Name()]; g != nil {
			return g.Verify, nil
		}
	}
	return nil, err
}

// redactRuns removes the commands from the runs and their events, the guests' event logs, and the audit log.
func (m *migration) redactRuns(ctx context.Context) error {
	for prefix, convert := range map[string]conversion{
		"runs/":     convertMessage(func(r *controllerv1.RunRecord) { r.Result = verifytext.RedactLines(r.GetResult()) }),
		"events/":   convertMessage(redactEvent),
		"audit/":    convertJSON(func(c *MutatingCall) { redactCallArguments(c.Args) }),
		"why/":      convertJSON(redactGuestEvent),
		trailPrefix: convertJSON(func(e *AuditEntry) { e.Text = verifytext.RedactMessage(e.Text) }),
	} {
		if err := m.convertAll(ctx, prefix, onlyAboutVerify(convert)); err != nil {
			return err
		}
	}
	return nil
}

// onlyAboutVerify skips records without decoding them, because a store may have 100,000 events.
func onlyAboutVerify(convert conversion) conversion {
	return func(v value) ([]byte, error) {
		if !bytes.Contains(v.data, []byte("verify")) && !bytes.Contains(v.data, []byte("tried again")) {
			return nil, nil
		}
		return convert(v)
	}
}

func redactGuestEvent(e *GuestEvent) {
	if e.Kind != "skipped" {
		e.Text = verifytext.RedactMessage(e.Text)
	}
}

func redactEvent(e *homelabv1.Event) {
	switch e.GetKind() {
	case homelabv1.EventKind_EVENT_KIND_STEP_STARTED, homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED:
		return // its text has the form of a failure, but says why the step runs or does not run
	default:
	}

	e.Text = verifytext.RedactMessage(e.GetText())
	redactCallArguments(e.GetCall().GetArgs())

	// The first releases reported each command as the progress of its step.
	isProgress := e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS && e.GetPhase() == "verifying"
	isOfVerifyStep := strings.HasPrefix(e.GetStep(), "verify")
	if isProgress && isOfVerifyStep && e.GetText() != "" && !verifytext.NamesSpecKey(e.GetText()) {
		e.Text = redact.Hidden
	}
}

// redactCallArguments hides the command in the call of a verify step.
func redactCallArguments(args []string) {
	if len(args) == 2 && args[0] == "verify" {
		args[1] = redact.Hidden
	}
}
