package engine

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// part is the request of one run. Most requests have only one part.
type part struct {
	req    Request
	number int // from 1
	// confirmed limits what a later part may destroy or interrupt. It comes from the plan that part 1 ran.
	confirmed *homelabv1.NextPart
	// resumed is true if the part comes from the store. Then confirmed also limits part 1.
	resumed bool
	// expired says why a resumed part must not run; empty if it may.
	expired string
}

// isLater reports whether the part runs under an earlier confirmation.
func (p part) isLater() bool { return p.number > 1 || p.resumed }

// description returns the request in words, for the record of the run.
func (p part) description() string {
	text := p.req.What
	if p.number > 1 {
		text += fmt.Sprint(", part ", p.number)
	}
	if p.resumed {
		text += ", continued"
	}
	return text
}

// nextRequest returns the request that follows p, the plan of req. ok is false if nothing follows.
func nextRequest(req Request, p *homelabv1.Plan) (next Request, ok bool) {
	if !req.AllParts {
		return Request{}, false
	}
	// The same request is repeated at most once. Only the apply that builds a cluster can have a third part, after a rename.
	next = req
	next.continues = true
	next.Digest, next.Yes, next.AllParts, next.Options.Escalate = "", false, false, false
	switch {
	case req.Options.Op == nil:
		return next, slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return isRename(s) || s.GetTakesBack() })
	case len(req.Agenda) > 0:
		next.Spec, next.Options.Op, next.Agenda, next.AllParts = req.Agenda[0].Spec, req.Agenda[0].Op, req.Agenda[1:], true
		return next, len(holdups(p)) == 0
	case len(req.Then) > 0:
		next.Spec, next.Then, next.AllParts = req.Then[0], req.Then[1:], true
		return next, p.GetDrain() != nil || req.is(assess.OpUndrain)
	case req.is(assess.OpRecreate, assess.OpRecreateOutdated):
		return next, len(p.GetSteps()) > 0 && len(postponedGuests(p)) > 0
	case req.is(assess.OpRestore, assess.OpForgetCluster):
		next.Options.Op, next.AllParts = nil, true
		// The Spec's name confirmed the end of the cluster, not of a guest with the same name.
		next.Options.Destroy = maps.Clone(req.Options.Destroy)
		delete(next.Options.Destroy, req.Spec.Name)
		delete(next.Options.Destroy, req.Options.Op.OtherSpec)
		if req.is(assess.OpForgetCluster) {
			next.What = "new cluster"
		}
		return next, p.GetForgetsCluster()
	}
	return Request{}, false
}

func isRename(s *homelabv1.Step) bool { return s.GetWas() != "" }

// postponedGuests returns the guests whose recreation p leaves to the next plan, because it first brings back the guest of an
// interrupted one.
func postponedGuests(p *homelabv1.Plan) []string {
	var guests []string
	for _, n := range p.GetNotes() {
		if n.GetCause() == homelabv1.Cause_CAUSE_ANOTHER_FIRST {
			guests = append(guests, n.GetGuest())
		}
	}
	return guests
}

// nextPart returns the part that follows this run, or nil. All steps of p have succeeded, and w is the state after them.
func (r *run) nextPart(w fleet.State, p *homelabv1.Plan) *part {
	req, ok := nextRequest(r.req, p)
	if !ok {
		return nil
	}
	next := &part{req: req, number: r.number + 1, confirmed: r.stillConfirmed(r.confirmed)}
	if len(r.req.Agenda) > 0 {
		next.confirmed = r.stillConfirmed(r.confirmation(p))
		next.req.awaitUntil(r.fleet.Now().Add(r.Timing.HostReboot))
	} else if !r.isLater() {
		next.confirmed = p.GetNext()
	}
	if r.req.Options.Op == nil && len(p.GetNext().GetPreview().GetSteps()) == 0 && !addsAnything(r.makePlan(req.Spec, w), p) {
		return nil
	}
	return next
}

// stillConfirmed returns a confirmation without the steps that this run has done. No confirmation counts twice.
func (r *run) stillConfirmed(confirmed *homelabv1.NextPart) *homelabv1.NextPart {
	done := map[string]bool{}
	for _, s := range r.succeeded {
		done[effect(s)] = true
	}
	return &homelabv1.NextPart{
		Preview:   &homelabv1.Plan{Steps: slices.DeleteFunc(slices.Clone(confirmed.GetPreview().GetSteps()), func(s *homelabv1.Step) bool { return done[effect(s)] })},
		Repairs:   slices.DeleteFunc(slices.Clone(confirmed.GetRepairs()), func(guest string) bool { return r.hasDone(guest, homelabv1.Action_ACTION_DESTROY) }),
		Recreates: confirmed.GetRecreates(),
	}
}

// confirmation returns all that the run and its later parts may destroy or interrupt. p is its plan.
func (r *run) confirmation(p *homelabv1.Plan) *homelabv1.NextPart {
	if r.isLater() {
		return r.confirmed
	}
	next := p.GetNext()
	steps := slices.DeleteFunc(slices.Concat(p.GetSteps(), next.GetPreview().GetSteps()), func(s *homelabv1.Step) bool { return !needsConfirmation(s) })
	return &homelabv1.NextPart{Preview: &homelabv1.Plan{Steps: steps}, Repairs: next.GetRepairs(), Recreates: next.GetRecreates()}
}

// addsAnything reports whether the plan after a rename or a take-back has steps, or leaves other guests undone than
// the first plan did. Otherwise no second run is needed.
func addsAnything(next, first *homelabv1.Plan) bool {
	return len(next.GetSteps()) > 0 || !maps.Equal(undone(next), undone(first))
}

// undone returns the guests that a plan refuses, skips or waits for. The empty name stands for the cluster and the hosts.
func undone(p *homelabv1.Plan) map[string]bool {
	guests := map[string]bool{}
	for _, n := range p.GetNotes() {
		if k := n.GetKind(); k == homelabv1.NoteKind_NOTE_KIND_REFUSED || k == homelabv1.NoteKind_NOTE_KIND_SKIPPED || k == homelabv1.NoteKind_NOTE_KIND_WAITING {
			guests[n.GetGuest()] = true
		}
	}
	return guests
}
