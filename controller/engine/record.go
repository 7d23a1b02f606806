package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/dispatch"
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/phases"
	"github.com/homeiac/homelab/internal/remediation"
)

// recorder writes the record and the journal of a run.
type recorder struct {
	fleet     *fleet.Fleet
	life      context.Context
	fleetLock FleetLock
	req       *request.Stage
	send      func(*controllerv1.ApplyResponse)
	runEnded  RunEnded
	progress  *progress
	began     time.Time

	record  *controllerv1.RunRecord // nil until beginRun
	journal *journal                // nil until beginRun
	active  *activeRun              // nil until beginRun
}

// beginRun gives the run its number, its record and its journal. A second call does nothing.
// restoring is the snapshot, if the run is the second stage of a restore.
func (rc *recorder) beginRun(ctx context.Context, restoring string) error {
	if rc.record != nil {
		return nil
	}

	f := rc.fleet
	what := rc.req.Description()
	if restoring != "" {
		what = request.Stage{What: "restore " + restoring, Number: 2, Resumed: rc.req.Resumed}.Description()
	}
	specName, err := rc.specNameForFixes(ctx)
	if err != nil {
		return err
	}
	if coversAllSpecs := rc.req.Command != nil && rc.req.Command.Spec == ""; specName != "" && !coversAllSpecs {
		what += " (" + specName + ")"
	}

	record := &controllerv1.RunRecord{
		Run: rc.req.Run, By: rc.req.By, What: what, Started: timestamppb.New(rc.began), State: store.StateRunning,
		Selftest: rc.req.IsSelftest(), GoalId: rc.req.GoalID, Routine: rc.req.Options.Op.IsRoutine(), Returns: rc.req.Options.Op.Returns(),
	}
	if op := rc.req.Options.Op; op != nil && op.Maintenance != nil {
		record.Title = op.Maintenance.Title
	} else if op.Returns() && rc.req.Number > 1 {
		record.Title = "Return the guests to service"
	}
	if record.GetRun() == 0 {
		if record.Run, err = f.Store.Runs.Reserve(ctx); err != nil {
			return err
		}
	}
	if rc.active, err = beginActiveRun(ctx, f.Store.Runs, rc.fleetLock.Held(), record, rc.req.Unattended); err != nil {
		return err
	}

	rc.record = record
	rc.journal = newJournal(f, record.GetRun(), rc.req.By, func(e *homelabv1.Event) {
		rc.send(&controllerv1.ApplyResponse{Part: &controllerv1.ApplyResponse_Event{Event: e}})
	})
	rc.journal.spec = specName
	rc.progress.emit = rc.journal.add
	f.Log.Info("run", "run", record.GetRun(), "by", rc.req.By)
	return nil
}

// recordGuests stores the guests that the run works on, so that other controllers do not report their restarts.
func (rc *recorder) recordGuests(guests map[string]bool) {
	rc.record.Guests = slices.DeleteFunc(slices.Sorted(maps.Keys(guests)), func(name string) bool { return name == "" })
	if len(rc.record.GetGuests()) == 0 {
		return
	}
	if err := rc.fleet.Store.Runs.Put(rc.life, rc.active.key, rc.record); err != nil {
		rc.fleet.Log.Warn("guests of the run not stored", "run", rc.record.GetRun(), "error", err)
	}
}

// completeRun stores the end of a run that executed its plan. interrupted and next may be nil.
func (rc *recorder) completeRun(ctx context.Context, sum *homelabv1.Summary, interrupted error, next *request.Stage) {
	state := FinalState(sum)
	text := auditSummary(rc.record.GetRun(), sum)
	if interrupted != nil {
		state = store.StateInterrupted
		text = strings.Join(slices.Concat([]string{text}, rc.progress.abandoned, []string{interrupted.Error()}), "; ")
	}
	if next != nil {
		next.Run, _ = rc.fleet.Store.Runs.Reserve(rc.life) // without a number, the next stage tries again
		rc.record.NextRun = next.Run
		text += fmt.Sprintf("; phase %d follows as run %d", next.Number, rc.record.GetNextRun())
	}

	rc.finishRecord(state, remediation.Text{Words: text, Fixes: remediation.FixesIn(interrupted)}, sum)
	rc.auditRequest(ctx)
}

// auditRequest gives the request's entry in the audit log the result of all its phases so far.
func (rc *recorder) auditRequest(ctx context.Context) {
	all := phases.Phases{rc.record}
	if rc.req.Number > 1 {
		runs, _ := rc.fleet.Store.Runs.Latest(context.WithoutCancel(ctx), phases.AllRuns) // the last phase alone is still true
		if found := phases.Find(runs, rc.record.GetRun()); found != nil {
			all = found
		}
	}

	result := all.Result()
	if result == store.StateDone {
		result = store.ResultOK
	}
	text := auditSummary(all[0].GetRun(), all.Summary())
	if len(all) > 1 {
		text += fmt.Sprintf(" in %d phases", len(all))
	}
	rpc.SetAuditResult(ctx, result, text)
}

// abortRun completes the record, if there is one, of a run that starts no step. err says why; it is nil if the plan has
// changed. abortRun returns the error for the caller.
func (rc *recorder) abortRun(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		err = stopReason(ctx) // err only names the call that was cut off
	}
	if rc.record == nil {
		return err
	}

	state := store.StateFailed
	text := "the plan changed while the run was waiting; nothing was done"
	sum := &homelabv1.Summary{Took: durationpb.New(rc.fleet.Now().Sub(rc.began))}
	if err != nil {
		text = "nothing was done: " + err.Error()
	}
	switch {
	case errors.Is(err, dispatch.ErrCancelled) || errors.Is(err, ErrShutdown):
		state = store.StateInterrupted
	case err != nil && rc.req.IsLater():
		text = err.Error()
		sum.Refused = 1 // with a count, the notifier reports the run
	}

	rc.finishRecord(state, remediation.Text{Words: text, Fixes: remediation.FixesIn(err)}, sum)
	return err
}

func (rc *recorder) finishRecord(state string, text remediation.Text, sum *homelabv1.Summary) {
	f := rc.fleet
	now := rc.fleet.Now()
	rc.journal.add(setEventText(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_RUN_ENDED, Took: durationpb.New(now.Sub(rc.began))}, text))
	rc.journal.close()
	rc.record.State = state
	rc.record.Ended = timestamppb.New(now)
	rc.record.Summary = proto.CloneOf(sum)
	rc.record.Summary.Tests = nil // the records of the guests have them
	// This write does not need the lock, which may be lost: no other run has this number.
	ctx := context.WithoutCancel(rc.life)
	if err := f.Store.Runs.Put(ctx, nil, rc.record); err != nil {
		f.Log.Warn("end of the run not stored", "run", rc.record.GetRun(), "error", err)
	}
	rc.active.key.Unlock()
	f.Log.Info("run ended", "run", rc.record.GetRun(), "state", state, "text", text.Words)
	rc.runEnded(ctx, rc.record, rc.progress.succeeded)
}

// FinalState returns the state of a run that was not interrupted. If the k3s API is unreachable, the cluster's nodes are
// unknown, so the run is partial. hlctl exits with 3 for the same reason.
func FinalState(sum *homelabv1.Summary) string {
	switch {
	case sum.GetApiSilent():
		return store.StatePartial
	case sum.GetFailed() == 0 && sum.GetSkipped() == 0 && sum.GetRefused() == 0:
		return store.StateDone
	case sum.GetDone() > 0 || sum.GetSomethingHealthy():
		return store.StatePartial
	}
	return store.StateFailed
}

// specNameForFixes returns the Spec name that the run's fixes need. It is empty for the only Spec, and for one that --spec would not find.
func (rc *recorder) specNameForFixes(ctx context.Context) (string, error) {
	set, err := rc.fleet.Specs(ctx)
	if err != nil {
		return "", err
	}
	if rc.req.IsSelftest() || (set.HasSeveral() && set.ByName(rc.req.Spec.Name) != nil) {
		return rc.req.Spec.Name, nil
	}
	return "", nil
}

// reportPlan reports the start of the run and the notes of its plan, and counts the notes in the summary.
func (rc *recorder) reportPlan(p *homelabv1.Plan) {
	rc.journal.add(&homelabv1.Event{
		Kind: homelabv1.EventKind_EVENT_KIND_RUN_STARTED, Text: fmt.Sprintf("run %d by %s: %d steps", rc.record.GetRun(), rc.req.By, len(p.GetSteps())),
		Steps: int32(len(p.GetSteps())),
	})
	rc.addPlanToGuestEvents(p)

	for _, n := range p.GetNotes() {
		rc.progress.updateSummary(func(sum *homelabv1.Summary) {
			switch n.GetKind() {
			case homelabv1.NoteKind_NOTE_KIND_UNCHANGED:
				sum.Unchanged++
			case homelabv1.NoteKind_NOTE_KIND_SKIPPED, homelabv1.NoteKind_NOTE_KIND_BUSY, homelabv1.NoteKind_NOTE_KIND_WAITING:
				sum.Skipped++
			case homelabv1.NoteKind_NOTE_KIND_REFUSED:
				sum.Refused++
			default:
			}
		})
		rc.journal.add(&homelabv1.Event{
			Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Guest: n.GetGuest(), Host: n.GetHost(), Text: n.GetText(), WaysOut: n.GetWaysOut(), Note: noteName(n.GetKind()),
		})
	}
}

// addPlanToGuestEvents writes into the event log of each guest what is planned for it, and why.
func (rc *recorder) addPlanToGuestEvents(p *homelabv1.Plan) {
	reasons := make(map[string]string)
	words := make(map[string][]string)
	for _, s := range p.GetSteps() {
		if s.GetGuest() == "" {
			continue
		}
		words[s.GetGuest()] = append(words[s.GetGuest()], verbOf(s))
		// The reason for stopping the VM or its k3s says more than the reason for an earlier save or check.
		if reasons[s.GetGuest()] == "" || action.Of(s.GetAction()).StopsK3s {
			reasons[s.GetGuest()] = s.GetReason()
		}
	}

	for _, guest := range slices.Sorted(maps.Keys(words)) {
		text := fmt.Sprintf("run %d by %s: %s", rc.record.GetRun(), rc.req.By, strings.Join(words[guest], ", "))
		if reasons[guest] != "" {
			text += ": " + reasons[guest]
		}
		rc.journal.appendGuestEvent(guest, store.GuestEvent{At: rc.fleet.Now(), Kind: fleet.KindPlanned, Text: text, Run: rc.record.GetRun()})
	}
}

// verbOf returns the verb in a step's id.
func verbOf(s *homelabv1.Step) string {
	verb, _, _ := strings.Cut(s.GetId(), "/")
	return verb
}
