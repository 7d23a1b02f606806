// Package plan compares the Spec with the observed hosts. It returns the steps that make them match, and notes
// that say what is left alone and why.
//
// Make runs four stages. Each is a package below this one, and reads only the stages before it:
//
//	assess   what is: the situation and health of each guest, the voters, the hosts' capacity
//	decide   what should happen to each guest, within the limits of heal and --no-restart
//	rollout  which guest waits for which
//	steps    the steps of each decision
//
// The plan carries each guest's decision, and each note its fixes. An Adviser chooses those for the problems of a status.
//
// All of it is pure: it asks no host, reads no file, and takes the time as an argument. The same input gives the
// same plan, in whatever order it was observed. docs/reference/safety-checks.md lists the rules for users.
package plan

import (
	"cmp"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/plan/rollout"
	"github.com/homeiac/homelab/controller/plan/steps"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// Make returns the plan. It changes none of its arguments. The steps are in an order in which they can run.
func Make(want assess.Desired, seen assess.Observed, now time.Time) *homelabv1.Plan {
	p := planWithoutDigest(want, seen, now)
	if want.SpecDigest == "" {
		want.SpecDigest = SpecDigest(want.Spec)
	}
	p.Digest = digest(p.GetSteps(), want.SpecDigest)
	return p
}

// planWithoutDigest returns the plan without its digest.
func planWithoutDigest(want assess.Desired, seen assess.Observed, now time.Time) *homelabv1.Plan {
	state := assess.Of(want, seen, now)
	p := buildPlan(state, decide.All(state))

	if p.GetForgetsCluster() && want.Operation.Is(assess.OpRestore, assess.OpForgetCluster) {
		if obstacles := findPhaseObstacles(state, seen, p); len(obstacles) > 0 {
			RefuseDiscard(p, obstacles)
		}
	}
	return p
}

// buildPlan runs the last two stages of the planner, rollout and steps.
func buildPlan(state *assess.State, decided decide.Result) *homelabv1.Plan {
	all, ok := steps.Build(rollout.Order(state, decided.Decisions))
	if !ok { // the steps that could run are only part of what was decided
		bug := blocker.Refused("nothing is changed, because steps of this plan would wait for each other; that is a bug in homelab").With(
			remediation.Status.To("apply fewer changes at a time, and report it with the output of", "-o", "json"))
		return &homelabv1.Plan{Notes: []*homelabv1.Note{bug.Note("", "")}}
	}

	p := &homelabv1.Plan{
		Steps: all, Decisions: summarizeDecisions(decided.Decisions, all), Notes: sortNotes(decided.Notes),
		Drain: decided.Drain, ForgetsCluster: decided.ForgetsCluster, ByName: decided.ByName,
	}
	if op := state.Desired.Operation; op != nil && op.Maintenance != nil {
		p.Title = op.Maintenance.Title
	}
	if e := decided.Escalation; e != nil {
		p.Next = &homelabv1.NextPart{Repairs: e.Guests, Preview: buildPlan(state, e.Recreations)}
	}
	if len(decided.Moves) > 0 || decided.Moving != "" {
		p.Next = cmp.Or(p.GetNext(), &homelabv1.NextPart{})
		p.Next.Moves = decided.Moves
		p.Next.Moving = decided.Moving
	}
	return p
}

// sortNotes sorts notes by guest, puts those about hosts and the cluster last, and removes duplicates.
func sortNotes(notes []*homelabv1.Note) []*homelabv1.Note {
	rank := func(n *homelabv1.Note) homelabv1.NoteKind {
		if n.GetCause() == homelabv1.Cause_CAUSE_HAS_BACKUP {
			return homelabv1.NoteKind_NOTE_KIND_UNSPECIFIED
		}
		return n.GetKind()
	}
	compare := func(a, b *homelabv1.Note) int {
		return cmp.Or(
			-cmp.Compare(min(len(a.GetGuest()), 1), min(len(b.GetGuest()), 1)),
			cmp.Compare(a.GetGuest(), b.GetGuest()),
			cmp.Compare(a.GetHost(), b.GetHost()),
			cmp.Compare(rank(a), rank(b)),
			cmp.Compare(a.GetText(), b.GetText()),
		)
	}
	slices.SortStableFunc(notes, compare)
	return slices.CompactFunc(notes, func(a, b *homelabv1.Note) bool { return compare(a, b) == 0 })
}
