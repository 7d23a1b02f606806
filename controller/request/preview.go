package request

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// addNextStage sets p.Next if another stage follows p, and extends the digest to cover it. The preview is planned on the
// state that p is expected to leave. A wrong preview does no harm: no step of it runs, and the real stage stops before it
// destroys or interrupts anything that the preview did not show.
func (pl *Planner) addNextStage(ctx context.Context, req Request, w fleet.State, p *homelabv1.Plan) {
	next, ok := req.Next(p)
	if len(req.Stages) > 0 {
		if !req.Continues {
			pl.previewStages(ctx, req, w, p)
		} else if ok {
			p.Next = &homelabv1.NextPart{}
		}
		return
	}

	if !ok || action.MovesGuests(p) {
		if p.GetNext() != nil { // the planner has announced further repairs, or moves
			p.Digest = goal.Digest(p)
		}
		return
	}

	p.Next = &homelabv1.NextPart{Recreates: goal.PostponedGuests(p)}
	switch {
	case len(action.RestoredGuests(p)) > 0: // what the restored guests need is known only once they exist
	case p.GetForgetsCluster():
		want, seen := plan.SecondPhase(pl.fleet.Assess(req.Spec, w), fleet.Observed(req.Spec, w), p)
		p.Next.Preview = clusterPreview(req.Spec, p, pl.MakePlan(want, seen, pl.fleet.Now()))
	case len(req.Then) > 0:
		pl.previewOtherSpecs(ctx, req, p)
	case req.Is(assess.OpAdopt):
		after := pl.assumeAdopted(req.Spec, w, p.GetSteps()[0])
		after.Request = next.Options
		p.Next.Preview = pl.Make(req.Spec, after)
	case req.Options.Op == nil:
		after := pl.assumeRenamed(ctx, req.Spec, w, p)
		for _, s := range p.GetSteps() {
			if action.VariantOf(s) == action.ReclaimVM {
				after = pl.assumeAdopted(req.Spec, after, s)
			}
		}
		p.Next.Preview = renamePreview(p, pl.Make(req.Spec, after))
		pl.addImpacts(ctx, req.Spec, after, p.GetNext().GetPreview())
	}
	p.Digest = goal.Digest(p)

	if !req.Continues && (req.Options.Op == nil || req.Is(assess.OpAdopt)) {
		refuseWithPreview(p)
	}
}

// refuseWithPreview takes all steps out of a rename or an adoption whose next stage is refused. It leaves a plan that brings guests back,
// and a refusal that another command resolves, because that command needs the first stage. The preview shows those refusals.
func refuseWithPreview(p *homelabv1.Plan) {
	refusals := slices.DeleteFunc(plan.Obstacles(p.GetNext().GetPreview()), func(n *homelabv1.Note) bool {
		hasCommand := slices.ContainsFunc(remediation.FromProtos(n.GetWaysOut()), func(fix remediation.Fix) bool {
			return fix.Kind == remediation.KindCommand && !fix.Command.IsReadOnly()
		})
		return hasCommand || n.GetKind() != homelabv1.NoteKind_NOTE_KIND_REFUSED
	})
	repairs := slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Repair != "" })
	if len(refusals) == 0 || repairs {
		return
	}

	plan.Refuse(p, append(plan.Obstacles(p), refusals...)...)
}

// assumeAdopted returns the state as if a step had reclaimed a VM.
func (pl *Planner) assumeAdopted(sp *spec.Spec, w fleet.State, s *homelabv1.Step) fleet.State {
	host := w.Hosts[s.GetHost()]
	run := records.NewRun(pl.fleet.Name, sp, records.Purpose{}, nil, map[string]*homelabv1.Observation{s.GetHost(): host.Observation})
	rec := run.AdoptionRecord(s, w.Guests[s.GetGuest()])

	w.Guests = maps.Clone(w.Guests)
	w.Guests[rec.Name] = rec
	w.Hosts = maps.Clone(w.Hosts)
	w.Hosts[s.GetHost()] = pl.hostAfterRename(host, s, rec)
	return w
}

// assumeRenamed returns the state as if the renames of p were done.
func (pl *Planner) assumeRenamed(ctx context.Context, sp *spec.Spec, w fleet.State, p *homelabv1.Plan) fleet.State {
	renames := xslices.Filter(p.GetSteps(), func(s *homelabv1.Step) bool { return action.VariantOf(s).Renames() })
	if len(renames) == 0 {
		return w
	}

	// An agent checks a guest from inside only under the name in its mark, and w has no checks under the old names.
	old := *sp
	old.Guests = maps.Clone(sp.Guests)
	for _, s := range renames {
		if action.VariantOf(s) == action.RenameVM {
			g := *sp.Guests[s.GetGuest()]
			g.Name = s.GetWas()
			g.Was = ""
			old.Guests[g.Name] = &g
			delete(old.Guests, s.GetGuest())
		}
	}
	w = pl.fleet.ObserveWithRecords(ctx, &old, w.Stored, nil, false)

	for _, s := range renames {
		if rec, ok := w.Guests[s.GetWas()]; ok && (action.VariantOf(s) == action.RenameVM || w.Guests[s.GetGuest()].UUID == "") {
			w.Guests[s.GetGuest()] = rec.WithName(s.GetGuest())
		}
		delete(w.Guests, s.GetWas())
		w.Hosts[s.GetHost()] = pl.hostAfterRename(w.Hosts[s.GetHost()], s, w.Guests[s.GetGuest()])
	}
	pl.fleet.TrackGuests(ctx, sp, &w, false)
	return w
}

// hostAfterRename returns the state of a host as if a step had renamed its VM. rec is the guest's new record.
func (pl *Planner) hostAfterRename(host fleet.HostState, s *homelabv1.Step, rec records.Guest) fleet.HostState {
	host.Observation = proto.CloneOf(host.Observation)
	host.Probes = maps.Clone(host.Probes)
	vm := fleet.VMOf(host, records.Guest{VMID: s.GetVmid(), UUID: s.GetUuid()})
	if vm == nil {
		return host
	}

	if action.VariantOf(s) == action.RenamePlaceholder {
		_, id := pl.fleet.Signer.RenameIdentities(vm, s.GetWas(), s.GetGuest())
		vm.Mark = id.GetMark()
		return host
	}

	id := pl.fleet.Signer.Identity(rec)
	vm.Name = rec.Name
	vm.Mark = id.GetMark()
	if probe := proto.CloneOf(host.Probes[s.GetWas()]); probe != nil {
		probe.Identity = id
		host.Probes[rec.Name] = probe
		delete(host.Probes, s.GetWas())
	}
	return host
}

// renamePreview returns the steps of whole that the first stage does not run, and the notes about the renamed or renumbered guests.
func renamePreview(first, whole *homelabv1.Plan) *homelabv1.Plan {
	done := map[string]bool{}
	renamed := map[string]bool{}
	for _, s := range first.GetSteps() {
		done[s.GetId()] = true
		if action.VariantOf(s).Renames() || s.GetFormerVmid() != 0 {
			renamed[s.GetGuest()] = true
		}
	}

	return &homelabv1.Plan{
		ByName: whole.GetByName(),
		Steps: slices.DeleteFunc(whole.GetSteps(), func(s *homelabv1.Step) bool {
			waitsForAnother := action.Of(s.GetAction()).OnlyWaits && !renamed[s.GetGuest()]
			return done[s.GetId()] || waitsForAnother
		}),
		Notes: slices.DeleteFunc(whole.GetNotes(), func(n *homelabv1.Note) bool {
			return !renamed[n.GetGuest()] || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_UNCHANGED
		}),
	}
}

// clusterPreview returns what whole does besides building the cluster, what it refuses, and why it needs names. It omits
// the steps of the guests that the first stage starts or destroys, because their state after that is not known in full.
func clusterPreview(sp *spec.Spec, first, whole *homelabv1.Plan) *homelabv1.Plan {
	outdated := map[string]bool{}
	shown := map[string]bool{}
	named := map[string]bool{}
	for _, name := range whole.GetByName() {
		named[name] = true
	}
	for _, s := range first.GetSteps() {
		if action.Of(s.GetAction()).Starts || s.GetAction() == homelabv1.Action_ACTION_DESTROY {
			outdated[s.GetGuest()] = true
		}
	}

	for _, s := range whole.GetSteps() {
		g := sp.Guests[s.GetGuest()]
		if g == nil || outdated[g.Name] {
			continue
		}
		if !g.IsK3sNode() || named[g.Name] || goal.NeedsApproval(s) || len(s.GetChanges()) > 0 || action.VariantOf(s).Renames() {
			shown[g.Name] = true
		}
	}

	return &homelabv1.Plan{
		ByName: slices.DeleteFunc(whole.GetByName(), func(name string) bool { return outdated[name] }),
		Notes: slices.DeleteFunc(whole.GetNotes(), func(n *homelabv1.Note) bool {
			explainsName := n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WARNING && named[n.GetGuest()]
			refuses := n.GetKind() == homelabv1.NoteKind_NOTE_KIND_REFUSED && !outdated[n.GetGuest()]
			return !explainsName && !refuses
		}),
		Steps: slices.DeleteFunc(whole.GetSteps(), func(s *homelabv1.Step) bool {
			return !shown[s.GetGuest()] && (outdated[s.GetGuest()] || !goal.NeedsApproval(s))
		}),
	}
}

// previewOtherSpecs adds what an operation on a host does to the guests of the other Specs. If one of them refuses a drain, p
// refuses it too, so that nothing has stopped by then.
func (pl *Planner) previewOtherSpecs(ctx context.Context, req Request, p *homelabv1.Plan) {
	preview := &homelabv1.Plan{}
	for _, sp := range req.Then {
		w, err := pl.fleet.Observe(ctx, sp, req.Options, false)
		var theirs *homelabv1.Plan
		if err != nil {
			theirs = refusedPlan(err)
		} else {
			theirs = pl.Make(sp, w)
			pl.addImpacts(ctx, sp, w, theirs)
		}

		notes := slices.DeleteFunc(theirs.GetNotes(), func(n *homelabv1.Note) bool {
			repeated := slices.ContainsFunc(p.GetNotes(), func(own *homelabv1.Note) bool { return proto.Equal(own, n) })
			return repeated || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_UNCHANGED
		})
		for _, n := range notes {
			n.Text, n.WaysOut = remediation.TextIn(n).ForSpec(sp.Name).Fields()
			if n.GetGuest() == "" {
				n.Text = "Spec " + sp.Name + ": " + n.GetText()
			}
		}

		if req.Is(assess.OpDrain) && theirs.GetDrain() == nil {
			p.Steps = nil
			p.Drain = nil
			p.Next = nil
			p.Notes = notes
			p.Impacts = nil
			p.Digest = "refused by " + sp.Name
			return
		}

		p.Next.Specs = append(p.Next.Specs, sp.Name)
		preview.Steps = append(preview.Steps, theirs.GetSteps()...)
		preview.Notes = append(preview.Notes, notes...)
	}
	p.Next.Preview = preview
}
