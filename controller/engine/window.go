package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/dispatch"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/text/human"
)

// updateWindow keeps a run within its update window, and stores how the window was used.
type updateWindow struct {
	fleet       *fleet.Fleet
	life        context.Context
	lock        *store.Lock
	req         *request.Stage
	specID      store.SpecID
	planner     *request.Planner
	record      *controllerv1.RunRecord
	progress    *progress
	poller      *poller
	maintenance *maintenanceRecords
}

// whyNoNodeUpdate says why the update of another guest may not begin in a window, if s is the first step of that update.
// An update that has begun is finished.
func (uw *updateWindow) whyNoNodeUpdate(s *homelabv1.Step) string {
	op := uw.req.Options.Op
	switch {
	case !op.InWindow() || s.GetAction() != homelabv1.Action_ACTION_INSTALL:
		return ""
	case uw.fleet.Now().After(op.Maintenance.WindowCloses):
		return "the maintenance window has closed"
	}

	err := uw.poller.awaitAnswer(s, func() error {
		w, err := uw.fleet.Observe(uw.life, uw.req.Spec, uw.req.Options, true)
		if err != nil {
			return err
		}
		return dispatch.RequireYes(uw.planner.MayUseWindow(uw.req.Spec, w, s.GetGuest()))
	})
	if err != nil {
		return err.Error()
	}
	return ""
}

// recordWindowUsed stores that the run has used its window, and words its result. A person's update that does not fail lets windows be
// used again.
func (uw *updateWindow) recordWindowUsed(p *homelabv1.Plan) {
	op := uw.req.Options.Op
	failed := len(uw.progress.failed) > 0
	if !op.Is(assess.OpUpdate, assess.OpHostUpdate) || (len(goal.Blockers(p)) > 0 && !failed) {
		return
	}

	var err error
	switch {
	case op.InWindow():
		uw.record.Result = uw.windowResult(p)
		err = uw.storeWindow(p)
	case !failed && len(op.NamedGuests()) > 0:
		err = uw.resumeWindows()
	}
	if err != nil {
		uw.fleet.Log.Warn("window not stored", "error", err)
	}
}

// storeWindow stores that the window is used, at which guests it has failed, and which guests it has skipped.
func (uw *updateWindow) storeWindow(p *homelabv1.Plan) (err error) {
	op := uw.req.Options.Op
	reasons := whySkipped(p)
	for guest := range guestsWithInstallStep(p) {
		reasons[guest] = uw.progress.incompleteReason
	}

	for _, s := range uw.progress.failed {
		guest := cmp.Or(s.GetGuest(), s.GetThrough(), op.NamedGuests()[0]) // a snapshot belongs to no guest
		err = errors.Join(err, uw.maintenance.change(records.GuestMachine(guest), func(m *records.Maintenance) { m.StopWindows(uw.record.GetRun()) }))
	}
	for _, guest := range op.NamedGuests() {
		if reasons[guest] != "" && !uw.progress.hasDone(guest, homelabv1.Action_ACTION_INSTALL) {
			err = errors.Join(err, uw.maintenance.change(records.GuestMachine(guest), func(m *records.Maintenance) { m.RecordMissedWindow(reasons[guest]) }))
		}
	}
	return errors.Join(err, uw.fleet.Store.Windows.Put(uw.life, uw.lock, uw.specID, store.Window{Closed: op.Maintenance.WindowCloses}))
}

// resumeWindows forgets the failures that keep the Spec from using its window.
func (uw *updateWindow) resumeWindows() error {
	for _, guest := range uw.req.Spec.GuestNames() {
		if err := uw.maintenance.change(records.GuestMachine(guest), (*records.Maintenance).ResumeWindows); err != nil {
			return err
		}
	}
	return nil
}

// maxListedGuests is how many guests a line of a notification names.
const maxListedGuests = 8

// windowResult says what a run in a window has done, and what it has left. It has no output of a guest.
func (uw *updateWindow) windowResult(p *homelabv1.Plan) string {
	did := func(a homelabv1.Action) (guests []string) {
		for _, s := range uw.progress.succeeded {
			if s.GetAction() == a {
				guests = append(guests, s.GetGuest())
			}
		}
		return guests
	}

	var sums, lines []string
	for _, sum := range []struct {
		word   string
		guests []string
	}{{"updated", did(homelabv1.Action_ACTION_INSTALL)}, {"restarted", did(homelabv1.Action_ACTION_START)}} {
		if len(sum.guests) > 0 {
			sums = append(sums, sum.word+" "+human.Abbreviate(sum.guests, maxListedGuests))
		}
	}
	if n := uw.progress.sum.GetUnchanged(); n > 0 {
		sums = append(sums, fmt.Sprint(n, " up to date"))
	}

	left := goal.BlockedGuests(p)
	for _, n := range p.GetNotes() {
		if left[n.GetGuest()] && len(lines) < maxListedGuests {
			first := human.FirstLine(n.GetText())
			lines = append(lines, "- "+n.GetGuest()+": "+first)
		}
	}
	lines = append(lines, uw.budgetLines(p)...)
	switch why := human.FirstLine(uw.progress.incompleteReason); {
	case len(uw.progress.failed) > 0:
		lines = append(lines, "Failed: "+why, remediation.Update.To("Automatic updates are suspended until you run").ForSpec(p.GetSpec()).String())
	case why != "":
		lines = append(lines, "The other guests wait for the next maintenance window: "+why)
	}

	head := fmt.Sprintf("Updates of %s: %s.", uw.req.Spec.Name, cmp.Or(strings.Join(sums, "; "), "none installed"))
	details := remediation.ShowRun.To("See", fmt.Sprint(uw.record.GetRun())).String()
	return strings.Join(slices.Concat([]string{head}, lines, []string{details}), "\n")
}

// budgetLines says which restarts a run in a window has deferred, and which went on although pods stayed.
func (uw *updateWindow) budgetLines(p *homelabv1.Plan) (lines []string) {
	deferred := slices.Sorted(maps.Keys(uw.progress.deferred))
	for _, guest := range deferred {
		lines = append(lines, "- "+guest+": restart postponed to the next maintenance window: "+uw.progress.deferred[guest])
	}
	for _, remark := range workload.Remarks(&uw.progress.sum) {
		lines = append(lines, "- "+remark)
	}
	if len(lines) > maxListedGuests {
		lines = append(lines[:maxListedGuests], fmt.Sprintf("- and %d more", len(lines)-maxListedGuests))
	}
	if len(deferred) > 0 && !uw.req.Spec.K3s.RespectsBudgets(false) {
		lines = append(lines, remediation.Update.To("To restart anyway").ForSpec(p.GetSpec()).String())
	}
	return lines
}
