package request

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// Planner plans the requests of one fleet.
type Planner struct {
	MakePlan func(assess.Desired, assess.Observed, time.Time) *homelabv1.Plan // plan.Make, except in tests

	fleet *fleet.Fleet
	idle  atomic.Pointer[idlePlan]
}

// NewPlanner returns the Planner of a fleet.
func NewPlanner(f *fleet.Fleet) *Planner {
	return &Planner{MakePlan: plan.Make, fleet: f}
}

// Plan observes all hosts, and returns the plan and the state that it is based on. It changes nothing on a host. It
// records the health of guests only for a stored Spec.
func (pl *Planner) Plan(ctx context.Context, req Request) (*homelabv1.Plan, fleet.State, error) {
	w, err := pl.fleet.Observe(ctx, req.Spec, req.Options, len(req.Text) == 0)
	if err != nil {
		return nil, w, err
	}
	if err := CheckNames(req.Spec, w); ctx.Err() == nil && err != nil {
		return nil, w, err
	}
	w.Request.Reserved = req.FindReserved(w)
	pl.SearchFileLists(ctx, req, w)
	p := pl.WithWorkloadData(ctx, req, &w, pl.Make(req.Spec, w))
	p = pl.WithCharts(ctx, req, &w, p)
	p = pl.WithArchives(ctx, req, &w, p, 0)
	pl.Complete(ctx, req, w, p, true)
	if err := ctx.Err(); err != nil {
		return nil, w, err
	}
	pl.cacheIdlePlan(req, w, p)
	return p, w, nil
}

// Make plans the request in w, on the state in w.
func (pl *Planner) Make(sp *spec.Spec, w fleet.State) *homelabv1.Plan {
	return pl.MakePlan(pl.fleet.Desired(sp, w), fleet.Observed(sp, w), pl.fleet.Now())
}

// WithWorkloadData returns p, or plans again if p puts data at risk, and w was out of date about where workloads keep data. A
// requested snapshot counts too, because the cluster may not answer when that snapshot is restored.
func (pl *Planner) WithWorkloadData(ctx context.Context, req Request, w *fleet.State, p *homelabv1.Plan) *homelabv1.Plan {
	steps := slices.Concat(p.GetSteps(), p.GetNext().GetPreview().GetSteps()) // a repair announces its recreation
	destroys := slices.ContainsFunc(steps, func(s *homelabv1.Step) bool {
		return s.GetAction() == homelabv1.Action_ACTION_DESTROY || s.GetAction() == homelabv1.Action_ACTION_FREE
	})
	mayBeBlocked := len(plan.Obstacles(p)) > 0 && len(pl.fleet.Desired(req.Spec, *w).Check.HostPaths) > 0 // by a hostPath that is gone
	needsData := destroys || (!req.Unattended && (mayBeBlocked || w.Request.Op.Is(assess.OpRestore, assess.OpSnapshot)))
	if needsData && req.Spec.K3s != nil && pl.fleet.ReadWorkloadData(ctx, req.Spec, w, 0) {
		return pl.Make(req.Spec, *w)
	}
	return p
}

// WithArchives returns p, or plans again after it has listed the backup storages that p depends on. The archives decide whether a
// lost VM is restored, and so does a probe of its addresses. Those on the storage of the Spec's backup job decide the VMIDs of new
// guests, and what a new retention deletes.
func (pl *Planner) WithArchives(ctx context.Context, req Request, w *fleet.State, p *homelabv1.Plan, maxAge time.Duration) *homelabv1.Plan {
	isApply := w.Request.Op == nil && !w.Request.Heal
	applyFollows := w.Request.Op.Is(assess.OpTakeBack, assess.OpRestore, assess.OpForgetCluster)
	if (isApply || applyFollows) && pl.fleet.ListForLostVMs(ctx, req.Spec, w, maxAge) {
		p = pl.Make(req.Spec, *w)
	}
	if isApply && pl.fleet.ListForMoves(ctx, req.Spec, w) {
		p = pl.Make(req.Spec, *w)
	}
	if slices.ContainsFunc(p.GetSteps(), bringsVMUp) && pl.fleet.ProbeAbsentGuests(ctx, req.Spec, w) {
		p = pl.Make(req.Spec, *w)
	}
	if w.Request.Op.Is(assess.OpBackUp) {
		pl.fleet.RefreshStorage(ctx, req.Spec.BackupStorage(), w, maxAge) // for the sizes of the last archives
		return pl.Make(req.Spec, *w)
	}
	if isApply && req.Spec.BackupStorage() != "" && pl.fleet.ListJobStorage(ctx, req.Spec, w, p, maxAge) {
		return pl.Make(req.Spec, *w)
	}
	return p
}

func bringsVMUp(s *homelabv1.Step) bool {
	return s.GetAction() == homelabv1.Action_ACTION_RESTORE_VM || s.GetAction() == homelabv1.Action_ACTION_START
}

// Complete adds to a plan what package plan does not know: the cost of its drains, the stage that follows, how the Spec
// changes, and the newly assigned values.
func (pl *Planner) Complete(ctx context.Context, req Request, w fleet.State, p *homelabv1.Plan, first bool) {
	pl.refuseForVersion(req, w, p)
	pl.refuseForFiles(ctx, req, w, p)
	pl.addImpacts(ctx, req.Spec, w, p)
	if w.Request.Op == nil && w.HasRollingTaint(req.Spec) {
		text := "apply cleans up after an earlier drain: it removes the taint " + k3s.RollingKey + ", and old pods whose replacements are Ready"
		if w.HasTaint(req.Spec, k3s.OnlyServerKey) {
			text = "apply cleans up after an earlier drain: it uncordons the server, and returns applications to their worker"
		}
		p.Notes = append(p.Notes, blocker.Info(text).Note("", ""))
	}

	pl.addNextStage(ctx, req, w, p)
	if req.StoresSpec(p) || req.PrecedesApply(p) {
		p.SpecChange = pl.specChange(req, w, p)
	}
	req.addChoices(p, first)
	if unplaced := plan.Obstacles(p); len(unplaced) > 0 && p.GetForgetsCluster() && p.GetNext() != nil {
		plan.RefuseDiscard(p, unplaced)
	}
	if change := p.GetSpecChange(); change != nil {
		change.Refused = pl.refusesSpec(req, w, p)
	}
	warnOfMisread(req.Spec, p)
	req.warnOfCancellations(w, p)
	pl.addWindowNote(req, w, p)

	if len(w.Others) == 0 {
		return
	}
	p.Spec = req.Spec.Name
	if !w.Specs.Own.IsStored() {
		return // --spec would not find it yet
	}
	notes := p.GetNotes()
	if p.GetForgetsCluster() {
		notes = slices.Concat(notes, p.GetNext().GetPreview().GetNotes())
	}
	for _, n := range notes {
		n.Text, n.WaysOut = remediation.TextIn(n).ForSpec(p.GetSpec()).Fields()
	}
}

// specChange returns how the request's Spec differs from its stored version, or nil.
func (pl *Planner) specChange(req Request, w fleet.State, p *homelabv1.Plan) *homelabv1.SpecChange {
	hosts := sync.OnceValue(pl.fleet.Observer.All) // also those that only the stored version names
	written := req.Written
	if bytes.Equal(req.Text, w.Specs.Own.Text) {
		written = nil
	}
	return w.Specs.Change(req.Spec, written, req.BecomesDefault(), func(guest string) bool {
		rec := w.Guests[guest]
		deleted := slices.Contains(p.GetByName(), guest) || slices.Contains(p.GetNext().GetPreview().GetByName(), guest) // the plan itself says so
		return !deleted && fleet.VMOf(hosts()[rec.Host], rec).GetPower() == homelabv1.Power_POWER_RUNNING
	})
}

// refusesSpec reports whether the changed or new Spec of an apply must not be stored.
func (pl *Planner) refusesSpec(req Request, w fleet.State, p *homelabv1.Plan) bool {
	if req.Options.Op != nil || w.Specs.Own.SetAside {
		return false
	}
	if plan.IsRefused(p) || req.CheckVersion(pl.fleet, w).Blocks() {
		return true
	}

	want := pl.fleet.Desired(req.Spec, w)
	if want.Last == nil { // a new Spec is compared with one that has no guests
		empty := *req.Spec
		empty.Guests = nil
		empty.K3s = nil
		want.Last = &empty
	}
	return plan.RefusesSpec(req.withoutOldPlacementNotes(p, w.Specs.Own.Written), want, fleet.Observed(req.Spec, w), pl.fleet.Now())
}

// addWindowNote says in the plan that sets a window how its text was read.
func (pl *Planner) addWindowNote(req Request, w fleet.State, p *homelabv1.Plan) {
	window := req.Spec.Window
	if window == nil || !req.StoresSpec(p) {
		return
	}
	if last := w.Specs.Own.Complete; last != nil && last.Window.String() == window.String() {
		return
	}
	text := "the maintenance window " + window.Describe(pl.fleet.Now())
	p.Notes = append(p.Notes, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_INFO, Cause: homelabv1.Cause_CAUSE_OTHER, Text: text})
}

// warnOfMisread adds a warning for each value of a stored Spec that does not mean what was written.
func warnOfMisread(sp *spec.Spec, p *homelabv1.Plan) {
	for _, f := range sp.Misread {
		text := "a value in the stored Spec was not read as intended\n" + f.String() + ", and apply the file"
		p.Notes = append(p.Notes, &homelabv1.Note{Kind: homelabv1.NoteKind_NOTE_KIND_WARNING, Cause: homelabv1.Cause_CAUSE_OTHER, Text: text})
	}
}
