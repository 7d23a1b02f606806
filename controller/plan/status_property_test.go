package plan_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/status"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
)

// A person reads only status, and always takes its first fix. The planner refuses none of its commands, and they end in
// a healthy fleet, or at something that homelab cannot do for them.
func TestFirstFixOfStatusIsNeverRefused(t *testing.T) {
	t.Parallel()
	checkProperty(t, worldCount/10, func(t *rapid.T) {
		u := drawTroubledUser(t)
		mended := false
		last := problem.ID("")
		for round := range 60 {
			u.PassTime(6 * time.Minute)
			want := u.Desired()
			seen := u.Observed()
			problems := problemsOf(want, seen, u.Now)
			for _, p := range problems {
				if why, refusal := refusedAdvice(p, want, seen, u.Now); why != "" {
					u.fail(why, refusal)
				}
			}

			first, found := firstProblem(problems)
			if !found {
				u.mustBeHealthy()
				return
			}

			u.story = append(u.story, "\n"+first.Text()+": "+first.Fix.Explained().String())
			if first.ID() != last { // what was refused may work now
				clear(u.typed)
			}
			last = first.ID()

			switch {
			case round == 10 && !mended: // such as a host that never ends its boot
				mended = true
				u.clearExternalFaults()
			case first.Kind == problem.NotK3sNode && u.failsInRuinedGuest(u.Plan()):
				return
			case first.Kind == problem.VolumeUnclaimed && first.Fix.Command == "": // only a person knows what the files are for
				return
			case u.applyFix(first.Fix), first.Fix.Command == remediation.Plan && u.followPlan():
			case !mended:
				mended = true
				u.clearExternalFaults()
			case u.isBeyondRepair(first.Fixes()...), first.Fix.Command == remediation.Plan && u.isBeyondRepair(slices.Concat(fixesOf(u.Plan()), fixesOf(u.refusal))...):
				return
			default:
				u.fail("nothing outside is broken, and the way out changes nothing", u.Plan())
			}
		}
		u.fail("the ways out lead in a circle", u.Plan())
	})
}

// problemsOf returns the list that hlctl status shows.
func problemsOf(want assess.Desired, seen assess.Observed, now time.Time) problem.List {
	facts := status.Facts{
		Fleet: want.Spec.Name, Now: now, Paused: want.Paused, Busy: func(string) bool { return false },
		Specs: []status.Spec{{Assessed: assess.Of(want, seen, now), Seen: seen}}, VerifyMark: want.VerifyMark,
	}
	for _, name := range slices.Sorted(maps.Keys(seen.Hosts)) {
		h := seen.Hosts[name]
		facts.Hosts = append(facts.Hosts, &homelabv1.HostStatus{Name: name, State: h.State, Observation: h.Observation, ClockOffsetMs: h.ClockOffset.Milliseconds()})
	}
	return problem.Of(status.Of(facts), now)
}

// firstProblem returns the first entry of the screen that is more than a remark on the Spec.
func firstProblem(list problem.List) (problem.Problem, bool) {
	for _, e := range list.Entries() {
		if e.Severity > problem.Info || e.Subject.Type == problem.Guest {
			return e.Problem, true
		}
	}
	return problem.Problem{}, false
}

// refusedAdvice plans the command with which a problem's first fix begins. It says so if that does nothing and waits for
// nothing, or if a note refuses a guest that it is about.
func refusedAdvice(of problem.Problem, want assess.Desired, seen assess.Observed, now time.Time) (string, *homelabv1.Plan) {
	w := of.Fix
	want, planned := plan.DesiredFor(want, w)
	if !planned {
		return "", nil
	}
	p := plan.Make(want, seen, now)
	named := w.Names()
	if w.Command == remediation.Apply && of.Subject.Type == problem.Guest {
		named = []string{of.Subject.Name}
	}
	acts := len(p.GetSteps()) > 0 || p.GetForgetsCluster() || w.Command == remediation.Undrain
	for _, n := range p.GetNotes() {
		acts = acts || n.GetUntil() != nil
		if n.GetKind() == homelabv1.NoteKind_NOTE_KIND_REFUSED && slices.Contains(named, n.GetGuest()) {
			return string(of.ID()) + " advises " + w.Line() + ", which is refused", p
		}
	}
	if !acts {
		return string(of.ID()) + " advises " + w.Line() + ", which does nothing", p
	}
	return "", p
}

// followPlan does what a person does who has read the plan: apply it, or else take a fix from its notes.
func (u *user) followPlan() bool {
	p := u.Plan()
	if len(p.GetSteps()) > 0 && u.typed[p.GetDigest()] < maxFixAttempts {
		u.typed[p.GetDigest()]++
		u.Apply(p, alwaysSucceed)
		return true
	}
	return u.followNotes(p)
}

func (u *user) mustBeHealthy() {
	for _, g := range assess.Of(u.Desired(), u.Observed(), u.Now).Guests {
		if h := g.Condition.Health; h != assess.Healthy && h != assess.Standby {
			u.fail("status names no problem, but "+g.Name+" is "+string(h), u.Plan())
		}
	}
}
