package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homeiac/homelab/cli/show"
	"github.com/homeiac/homelab/cli/terminal"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

// runOutput shows the responses of one Apply call: one run, or one run for each phase of a goal.
type runOutput struct {
	printer     show.Printer
	options     applyOptions
	isOperation bool // the current phase is an operation, not an apply
	start       time.Time
	plan        *homelabv1.Plan // of the current phase; nil until the controller has planned a later phase
	shown       *homelabv1.Plan // the plan of the current phase as it was printed; nil if it was not
	// previewed is set when the confirmed plan has shown all steps of the current phase.
	previewed   bool
	summary     *homelabv1.Summary // of the current phase; nil until it has ended
	movesGuests bool               // an earlier phase was part of a move through the backup storage
	// tried are the repairs that earlier phases tried without success, by guest.
	tried map[string][]string
	// earlier is the summary of the first earlier phase that left something undone, which no later phase repeats.
	earlier *homelabv1.Summary
	remarks *remarks
	// run is the run number of the current phase. rebooting is true from the start of a host's reboot until the next phase has a plan.
	run       int64
	rebooting bool
	state     *show.RunState
	view      show.View
	// isMaintenance is true for an update or a reboot. maintenance shows its phases, or those of a move, to people as one run.
	isMaintenance bool
	maintenance   *show.Maintenance
}

// remarks is what the summaries of all phases of a goal have said about applications so far.
type remarks struct{ homelabv1.Summary }

// addToSummary adds the remarks to the summary of the next phase, because scripts read only the last summary. sum may be nil.
func (all *remarks) addToSummary(sum *homelabv1.Summary) {
	if sum != nil {
		all.Overrides = append(all.Overrides, sum.GetOverrides()...)
		all.Replicated = append(all.Replicated, sum.GetReplicated()...)
		sum.Overrides = all.GetOverrides()
		sum.Replicated = all.GetReplicated()
	}
}

func newRunOutput(e *execution) *runOutput {
	o := &runOutput{printer: e.env.Verbose(e.options.verbose), options: e.options, isOperation: e.request.operation != nil, start: e.start, remarks: &e.remarks}
	o.isMaintenance = e.request.outlastsController
	if isShown(e.plan) || (confirmer{o.printer, e.options}).showsPlan(e.plan) {
		o.shown = e.plan
	}
	o.followPlan(e.plan)
	return o
}

// followPlan starts to show the run of p.
func (o *runOutput) followPlan(p *homelabv1.Plan) {
	o.plan = p
	o.state = show.NewRunState(p)
	o.state.Tried = o.tried
	o.state.Shown = o.shown
	o.state.IsOperation = o.isOperation
	if !o.isOperation {
		o.state.Snapshot = o.options.snapshot
	}
	beginsUpdate := o.isMaintenance && o.shown == p && p.GetNext() != nil
	beginsMove := o.maintenance == nil && action.MovesGuests(p)
	if (beginsUpdate || beginsMove) && o.printer.Format == "table" {
		o.maintenance = o.printer.NewMaintenance(p)
	}
	o.openView()
}

// followRecord starts to show a phase from the record of its run.
func (o *runOutput) followRecord() {
	o.summary = nil
	o.state = show.NewRecordedRunState()
	o.openView()
}

func (o *runOutput) openView() {
	if o.maintenance != nil {
		o.view = o.maintenance.View(o.state)
		return
	}
	o.view = o.printer.NewView(o.state)
}

// abortPhase ends the current phase, which may have no summary.
func (o *runOutput) abortPhase() {
	o.close()
	if o.maintenance != nil && o.summary == nil {
		o.maintenance.AddPhase(o.state, nil)
		o.state = show.NewRunState(nil)
	}
}

// end finishes the output, whether the command has succeeded or failed.
func (o *runOutput) end() {
	o.abortPhase()
	if o.maintenance != nil {
		o.maintenance.ReportSoFar(&o.remarks.Summary)
	}
}

// mayHaveNextPhase reports whether the controller may continue after the phase that has ended.
func (o *runOutput) mayHaveNextPhase() bool {
	return o.summary.GetContinues() || o.plan.GetNext() != nil
}

// summaryForExitCode returns the summary that gives the exit code.
func (o *runOutput) summaryForExitCode() *homelabv1.Summary {
	if show.ApplyExitError(o.summary) != nil {
		return o.summary
	}
	return cmp.Or(o.earlier, o.summary)
}

// keepResult makes the phase that has ended count for the exit code.
func (o *runOutput) keepResult() {
	if o.earlier == nil && show.ApplyExitError(o.summary) != nil {
		o.earlier = o.summary
	}
}

func (o *runOutput) showEvent(e *homelabv1.Event) {
	o.view.ShowEvent(e, o.state.RecordEvent(e, o.printer.Now()))
}

// endPhase shows the summary of a phase. For an update or a reboot, people get one report after the last phase.
func (o *runOutput) endPhase(sum *homelabv1.Summary) {
	o.summary = sum
	o.view.Close()
	took := o.printer.Now().Sub(o.start)
	if o.maintenance == nil {
		o.view.ShowSummary(sum, took)
		return
	}
	o.maintenance.AddPhase(o.state, sum)
	if !sum.GetContinues() {
		o.maintenance.Report(o.summaryForExitCode(), &o.remarks.Summary, took)
	}
}

func (o *runOutput) close() { o.view.Close() }

// unconfirmedDestructionText names what p destroys beyond the confirmed plan. The controller checks later phases itself.
func (o *runOutput) unconfirmedDestructionText(p *homelabv1.Plan) string {
	if p == nil || o.plan == nil || o.summary != nil || p.GetDigest() == o.plan.GetDigest() {
		return ""
	}
	return show.DestroysMore(o.plan, p)
}

func (o *runOutput) add(resp *controllerv1.ApplyResponse) {
	if o.summary != nil {
		o.startNextPhase()
	}

	switch part := resp.GetPart().(type) {
	case *controllerv1.ApplyResponse_Event:
		o.run = max(o.run, part.Event.GetRun())
		o.rebooting = o.rebooting || show.BeginsReboot(o.plan, part.Event)
		o.showEvent(part.Event)
	case *controllerv1.ApplyResponse_Plan:
		o.rebooting = false
		o.switchPlan(part.Plan)
	case *controllerv1.ApplyResponse_Summary:
		o.remarks.addToSummary(part.Summary)
		o.endPhase(part.Summary)
		if advice := show.KubectlAdvice(o.plan); show.ApplyExitError(part.Summary) == nil && o.printer.Format == "table" && advice != "" {
			o.printer.Println(advice)
		}
	}
}

// isCutOffByReboot reports whether the call has ended with err because the controller's host went down.
func (o *runOutput) isCutOffByReboot(err error) bool {
	failed := o.summary.GetFailed() > 0
	return o.rebooting && !failed && !errors.Is(err, errdefs.ErrRefused)
}

// switchPlan switches to the plan that the controller runs, and shows it if it is new.
func (o *runOutput) switchPlan(p *homelabv1.Plan) {
	if o.plan != nil && p.GetDigest() == o.plan.GetDigest() {
		o.state.Replan(p)
		return
	}
	o.view.Close()
	if o.plan != nil {
		fmt.Fprintln(o.printer.ErrOut, "Something changed since the plan was made. Continuing with the new plan.")
	}
	if o.printer.Format == "table" && len(p.GetSteps()) > 0 && !o.previewed {
		o.printer.ShowPlan(p, "")
		o.shown = p
	}
	o.followPlan(p)
}

func (o *runOutput) startNextPhase() {
	ended := o.plan
	o.movesGuests = o.movesGuests || action.MovesGuests(ended)
	if preview := ended.GetNext().GetPreview(); len(preview.GetSteps()) > 0 {
		o.shown = preview
	}

	switch {
	case o.summary.GetNextTitle() != "":
		if o.maintenance == nil {
			showPhaseHeading(o.printer.Terminal, "\n"+o.summary.GetNextTitle())
		}
		o.previewed = true
		o.keepResult()
	case ended.GetForgetsCluster():
		showPhaseHeading(o.printer.Terminal, "\nPhase 2 of 2: "+o.options.secondPhase)
		o.isOperation = false
	case len(ended.GetNext().GetSpecs()) > 0:
		showPhaseHeading(o.printer.Terminal, "\nNext: Spec "+ended.GetNext().GetSpecs()[0])
		o.previewed = true
		o.keepResult()
	case o.movesGuests:
		o.previewed = true
	case len(action.RestoredGuests(ended)) > 0:
		showPhaseHeading(o.printer.Terminal, "\nAfter the restore: the remaining changes")
		o.previewed = false
	case show.RenamesGuest(ended):
		showPhaseHeading(o.printer.Terminal, "\nAfter the rename: the remaining changes")
		o.previewed = len(ended.GetNext().GetPreview().GetSteps()) > 0
	case show.ReclaimsGuest(ended):
		showPhaseHeading(o.printer.Terminal, "\nAfter restoring access: the remaining changes")
		o.previewed = slices.ContainsFunc(ended.GetNext().GetPreview().GetSteps(), func(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Starts })
	case len(ended.GetNext().GetRepairs()) > 0:
		showPhaseHeading(o.printer.Terminal, "\nThat did not help. Trying the next repair")
		o.previewed = true
		o.tried = o.state.FailedRepairs()
	case len(ended.GetNext().GetRecreates()) == 1:
		showPhaseHeading(o.printer.Terminal, "\nNext: recreate "+ended.GetNext().GetRecreates()[0])
	default:
		showPhaseHeading(o.printer.Terminal, "\nNext: the other outdated guests")
	}

	o.summary = nil
	if o.tried == nil && o.maintenance == nil && !o.movesGuests { // the totals of a repair, an update or a move cover all its phases
		o.start = o.printer.Now()
	}
	o.followPlan(nil)
}

// showPhaseHeading announces a phase of a goal. JSON and YAML have no headings.
func showPhaseHeading(term *terminal.Terminal, text string) {
	if term.Format == "table" {
		fmt.Fprint(term.Out, text, ".\n\n")
	}
}
