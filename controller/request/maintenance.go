package request

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// An update or a reboot is a goal whose stages are known in advance (plan.Stages). One inspection with new lists of packages
// serves the first stage and the preview of all others. Each later stage inspects its own machines again.

// WithStages inspects the machines, and returns req as the first stage of an update or a reboot.
func (pl *Planner) WithStages(ctx context.Context, req Request, ask plan.MaintenanceRequest, all []*spec.Spec) (_ Request, err error) {
	req.Options.Op = nil
	req.Options.Inspection, err = pl.fleet.InspectWithRetries(ctx, fleet.Machines{Guests: ask.Guests, Hosts: ask.Hosts, HostPackages: !ask.Reboots, Refresh: true}, req.WaitPolicy)
	if err != nil {
		return req, err
	}

	var states []*assess.State
	for _, sp := range all {
		w, err := pl.fleet.Observe(ctx, sp, req.Options, true)
		if err != nil {
			return req, err
		}
		states = append(states, pl.fleet.Assess(sp, w))
	}

	parts := plan.Stages(ask, states)
	req.Spec = parts[0].Spec
	req.Options.Op = parts[0].Op
	req.Stages = parts[1:]
	req.AllPhases = true
	return req, nil
}

// Inspect gives a later stage the inspection that it needs, if any.
func (pl *Planner) Inspect(ctx context.Context, req *Request) (err error) {
	op := req.Options.Op
	if !op.Is(assess.OpUpdate, assess.OpDownload, assess.OpHostUpdate) {
		return nil
	}
	m := fleet.Machines{Guests: op.NamedGuests(), Hosts: op.Maintenance.Hosts, HostPackages: len(op.Maintenance.Hosts) > 0}
	if op.Is(assess.OpHostUpdate) {
		m.Hosts = []string{op.Host}
	}
	req.Options.Inspection, err = pl.fleet.InspectWithRetries(ctx, m, req.WaitPolicy)
	return err
}

// AwaitUntil lets a stage that waits for a host's reboot wait at least until a time.
func (req *Request) AwaitUntil(t time.Time) {
	reboot := req.Options.Op.Reboot()
	if reboot == nil || !req.Is(assess.OpUndrain) || reboot.BackBy.After(t) {
		return
	}
	op := *req.Options.Op // others may still read the old one
	op.Maintenance = new(*op.Maintenance)
	op.Maintenance.Reboot = new(*reboot)
	op.Maintenance.Reboot.BackBy = t.UTC()
	req.Options.Op = &op
}

// previewStages plans the later stages on the present state w. If any stage is blocked, p does nothing, and has all reasons.
func (pl *Planner) previewStages(ctx context.Context, req Request, w fleet.State, p *homelabv1.Plan) {
	states := map[*spec.Spec]fleet.State{req.Spec: w}
	next := &homelabv1.NextPart{Preview: &homelabv1.Plan{}}
	bySpec := map[*spec.Spec][]*homelabv1.Plan{}
	for _, part := range req.Stages {
		if part.Op.Is(assess.OpUndrain, assess.OpHealthCheck) {
			continue
		}
		theirs := pl.previewStage(ctx, req, part, states)
		dropRepeatedWarnings(theirs, append([]*homelabv1.Plan{p}, next.GetParts()...))
		next.Parts = append(next.Parts, theirs)
		bySpec[part.Spec] = append(bySpec[part.Spec], theirs)
	}
	for sp, plans := range bySpec {
		pl.addImpacts(ctx, sp, states[sp], plans...)
	}

	for _, theirs := range next.GetParts() {
		next.Preview.Notes = append(next.Preview.Notes, theirs.GetNotes()...)
		for _, s := range theirs.GetSteps() {
			s = proto.CloneOf(s)
			if s.GetPackages() != nil {
				s.Packages.Names = nil // the goal stores the preview
				s.Packages.Versions = nil
			}
			next.Preview.Steps = append(next.Preview.Steps, s)
		}
	}

	var reasons []*homelabv1.Note
	for _, one := range append([]*homelabv1.Plan{p}, next.GetParts()...) {
		if len(goal.Blockers(one)) > 0 && len(one.GetSteps()) == 0 {
			reasons = append(reasons, refusalNotes(one)...)
		}
	}

	switch {
	case len(reasons) > 0:
		p.Steps = nil
		p.Decisions = nil
		p.Drain = nil
		p.Title = ""
		p.Notes = reasons
		p.Digest = "refused"
		p.Impacts = nil
	case len(goal.Blockers(p)) == 0:
		p.Next = next
		p.Digest = goal.Digest(p)
	}
}

// dropRepeatedWarnings removes the warnings from a stage's plan that an earlier stage already has.
func dropRepeatedWarnings(p *homelabv1.Plan, earlier []*homelabv1.Plan) {
	for _, before := range earlier {
		for _, said := range before.GetNotes() {
			if said.GetKind() == homelabv1.NoteKind_NOTE_KIND_WARNING {
				p.Notes = slices.DeleteFunc(p.Notes, func(n *homelabv1.Note) bool { return proto.Equal(n, said) })
			}
		}
	}
}

// refusalNotes returns the notes of a plan that say what is not done.
func refusalNotes(p *homelabv1.Plan) []*homelabv1.Note {
	left := goal.BlockedGuests(p)
	return xslices.Without(p.GetNotes(), func(n *homelabv1.Note) bool {
		return n.GetKind() == homelabv1.NoteKind_NOTE_KIND_UNCHANGED || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WARNING ||
			(!left[n.GetGuest()] && n.GetKind() != homelabv1.NoteKind_NOTE_KIND_BUSY)
	})
}

// previewStage plans a stage. states has the state of each Spec so far.
func (pl *Planner) previewStage(ctx context.Context, req Request, part plan.Stage, states map[*spec.Spec]fleet.State) *homelabv1.Plan {
	w, known := states[part.Spec]
	if !known {
		var err error
		if w, err = pl.fleet.Observe(ctx, part.Spec, req.Options, false); err != nil {
			return refusedPlan(err)
		}
		states[part.Spec] = w
	}

	w.Request.Op = part.Op
	p := pl.Make(part.Spec, w)
	for _, n := range p.GetNotes() {
		if len(w.Others) > 0 {
			n.Text, n.WaysOut = remediation.TextIn(n).ForSpec(part.Spec.Name).Fields()
		}
	}
	return p
}

// refusedPlan stands for the plan of a stage whose Spec could not be observed.
func refusedPlan(err error) *homelabv1.Plan {
	return &homelabv1.Plan{Notes: []*homelabv1.Note{{
		Kind: homelabv1.NoteKind_NOTE_KIND_REFUSED, Cause: homelabv1.Cause_CAUSE_OTHER,
		Text: err.Error(), WaysOut: remediation.ToProtos(remediation.FixesIn(err)),
	}}}
}

// MayUseWindow says whether a window may update a guest now. The empty name stands for any guest.
func (pl *Planner) MayUseWindow(sp *spec.Spec, w fleet.State, guest string) *homelabv1.Fact {
	return plan.RecheckWindowUpdate(pl.fleet.Desired(sp, w), fleet.Observed(sp, w), guest, pl.fleet.Now())
}
