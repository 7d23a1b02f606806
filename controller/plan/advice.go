package plan

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// Adviser finds fixes that the planner accepts. It plans each command before it advises it. In place of a command that is refused, it tries
// the fixes for that refusal.
type Adviser struct {
	st         *assess.State
	seen       assess.Observed
	trials     map[string]*homelabv1.Plan // by command line
	trialLimit int                        // see maxTrialGuests
}

// maxTrialGuests limits the work for one status: the number of plans times the guests of each. Further commands are not advised.
const maxTrialGuests = 20_000

// NewAdviser returns the Adviser for an assessment, and the observations that it was made from.
func NewAdviser(st *assess.State, seen assess.Observed) *Adviser {
	return &Adviser{st: st, seen: seen, trials: map[string]*homelabv1.Plan{}, trialLimit: maxTrialGuests}
}

// bestFixes returns the two best fixes that the candidates lead to. g is the guest that the fixes should help, or nil.
func (a *Adviser) bestFixes(g *assess.Guest, candidates ...remediation.Fix) []remediation.Fix {
	var found []remediation.Fix
	var lastObstacle, beforeApply string // beforeApply is an obstacle that an apply removes, although the apply is refused for g
	met := map[string]bool{}
	for _, w := range candidates {
		met[firstStepKey(w)] = true
	}

	var visit func(remediation.Fix)
	visit = func(w remediation.Fix) {
		obstacles, accepted := a.tryFix(w, g)
		if accepted {
			found = append(found, w)
		}

		for _, n := range obstacles {
			lastObstacle = cmp.Or(a.unlessRedundant(n, obstacleOf(n)), lastObstacle)
			for _, next := range a.fixesForNote(n, w) {
				if next.Command == remediation.Apply && w.Command == remediation.Recreate {
					beforeApply = obstacleOf(n)
				}
				overrides := len(next.Flag("--despite")) > 0
				if !met[firstStepKey(next)] && next.Command != remediation.Destroy && !overrides {
					met[firstStepKey(next)] = true
					visit(next)
				}
			}
		}
	}
	for _, w := range candidates {
		visit(w)
	}

	slices.SortStableFunc(found, func(x, y remediation.Fix) int { return cmp.Compare(rankOf(x, g), rankOf(y, g)) })
	probe := remediation.Plan.To("to see what is needed")
	switch {
	case len(found) == 0, rankOf(found[0], g) == rankAlreadyTried:
		probe.Because = lastObstacle
	case rankOf(found[0], g) == rankReadOnly:
		probe.Because = beforeApply
	}
	if probe.Because != "" {
		found = slices.Insert(found, 0, probe)
	}

	if len(found) > 1 && found[1].Because == found[0].Because {
		found[1].Because = ""
	}
	return found[:min(len(found), 2)]
}

// firstStepKey returns a key that is equal for fixes with the same first step.
func firstStepKey(w remediation.Fix) string { return cmp.Or(w.Line(), w.Purpose) }

// tryFix plans the first step of a fix, and reports whether that helps. If not, it returns the notes that say why.
func (a *Adviser) tryFix(w remediation.Fix, g *assess.Guest) (obstacles []*homelabv1.Note, accepted bool) {
	p, planned := a.planFirstStep(w)
	if !planned || p == nil {
		return nil, !planned
	}

	about := affectedGuests(w, g)
	concerns := func(guest string) bool { return len(about) == 0 || slices.Contains(about, guest) }
	steps := a.withoutHungBoots(p)
	acts := slices.ContainsFunc(steps, func(s *homelabv1.Step) bool { return concerns(s.GetGuest()) })

	refused := false
	for _, n := range p.GetNotes() {
		// The notes about the cluster explain why a guest waits, but do not stand in the way of its steps.
		own := concerns(n.GetGuest())
		switch kind := n.GetKind(); {
		case !own && n.GetGuest() != "":
		case kind == homelabv1.NoteKind_NOTE_KIND_WAITING && n.GetUntil() != nil: // the run waits, and then acts
			acts = acts || (own && !isBusyInProxmox(g))
		case blocker.IsObstacle(kind):
			obstacles = append(obstacles, n)
			if own && kind == homelabv1.NoteKind_NOTE_KIND_REFUSED {
				refused = true
			}
		}
	}

	preparesIt := w.Command == remediation.Apply && len(steps) > 0 && len(obstacles) > 0
	needsNoStep := w.Command == remediation.Undrain || p.GetForgetsCluster()
	if helps := acts || preparesIt || needsNoStep; helps && !refused {
		return nil, true
	}

	if refused && len(about) > 0 { // a refusal is the only cause
		obstacles = slices.DeleteFunc(obstacles, func(n *homelabv1.Note) bool { return n.GetGuest() == "" })
	}
	return obstacles, false
}

// withoutHungBoots returns the steps of a plan, except all steps of a hung guest whose boot or join the plan awaits.
func (a *Adviser) withoutHungBoots(p *homelabv1.Plan) []*homelabv1.Step {
	vain := map[string]bool{}
	for _, d := range p.GetDecisions() {
		if d.GetAction() == homelabv1.Action_ACTION_BOOT || d.GetAction() == homelabv1.Action_ACTION_JOIN {
			g := a.st.Guest(d.GetGuest())
			vain[d.GetGuest()] = g != nil && g.Hangs()
		}
	}
	return xslices.Without(p.GetSteps(), func(s *homelabv1.Step) bool { return vain[s.GetGuest()] })
}

// isBusyInProxmox reports whether Proxmox is working on a guest's VM. Faults of the guest do not count meanwhile, so waiting
// for a fault is useless.
func isBusyInProxmox(g *assess.Guest) bool {
	return g != nil && g.CheckLockAndTasks(g.VM.GetTasks()).Blocks()
}

// affectedGuests returns the guests whose steps and notes show whether a command helps. An empty result means the whole plan.
func affectedGuests(w remediation.Fix, g *assess.Guest) []string {
	switch {
	case guestOperations[w.Command] != "", w.Command == remediation.Update:
		return w.Names()
	case g != nil && w.Command == remediation.Apply:
		return []string{g.Name}
	}
	return nil
}

// planFirstStep returns the plan of a fix's first step. planned is false if that step runs no plan. p is nil once the trial
// limit is exceeded.
func (a *Adviser) planFirstStep(w remediation.Fix) (p *homelabv1.Plan, planned bool) {
	want, planned := DesiredFor(a.st.Desired, w)
	p = a.trials[w.Line()]
	if !planned || p != nil {
		return p, planned
	}
	if a.isOverTrialLimit() {
		return nil, true
	}
	a.trials[w.Line()] = planWithoutDigest(want, a.seen, a.st.Now)
	return a.trials[w.Line()], true
}

func (a *Adviser) isOverTrialLimit() bool { return len(a.trials)*len(a.st.Guests) > a.trialLimit }

// fixesForNote returns the fixes for a note in the plan of w, worded for somebody who has not seen that plan.
func (a *Adviser) fixesForNote(n *homelabv1.Note, w remediation.Fix) []remediation.Fix {
	fixes := remediation.FromProtos(n.GetWaysOut())
	if passes := n.GetKind() == homelabv1.NoteKind_NOTE_KIND_BUSY || n.GetKind() == homelabv1.NoteKind_NOTE_KIND_WAITING; passes && len(fixes) == 0 {
		fixes = []remediation.Fix{{Kind: remediation.KindWait, Because: obstacleOf(n)}}
	}

	for i := range fixes {
		next := &fixes[i]
		if next.Kind == remediation.KindWait && next.Until.IsZero() {
			next.Purpose = "wait"
		}
		if !next.FirstCommand().Exists() {
			*next = next.Then(w.Command, w.Args...)
		}
		next.Because = a.unlessRedundant(n, next.Because)
	}
	return fixes
}

// obstacleOf returns the line of a note that best describes the obstacle.
func obstacleOf(n *homelabv1.Note) string {
	if fixes := n.GetWaysOut(); len(fixes) > 0 {
		return fixes[0].GetBecause()
	}
	return lastLine(n.GetText())
}

// unlessRedundant returns a line of a note, or "" if it begins with the condition of its guest. The problem says that already.
func (a *Adviser) unlessRedundant(n *homelabv1.Note, line string) string {
	g := a.st.Guest(n.GetGuest())
	if g != nil && g.Condition.Reason != "" && strings.HasPrefix(line, lastLine(g.Condition.Text(a.st.Now))) {
		return ""
	}
	return line
}

func lastLine(text string) string { return text[strings.LastIndex(text, "\n")+1:] }

// rank orders fixes. The first fix never destroys a disk that a start can save.
type rank int

const (
	rankLossless rank = iota // a command that loses nothing, or a wait
	rankManual               // an edit, or work outside homelab
	rankDestructive
	rankReadOnly
	rankAlreadyTried
)

func rankOf(w remediation.Fix, g *assess.Guest) rank {
	switch {
	case g != nil && repeatsFailedStart(w, g):
		return rankAlreadyTried
	case isDestructive(w):
		return rankDestructive
	case w.Command == remediation.Orphans: // it finds a disk that the other fixes would go on without
		return rankManual
	case w.Command.IsReadOnly():
		return rankReadOnly
	case w.Kind == remediation.KindCommand, w.Kind == remediation.KindWait:
		return rankLossless
	}
	return rankManual
}

// isDestructive reports whether the first commands of a fix discard a disk, a node's data or a cluster.
func isDestructive(w remediation.Fix) bool {
	destructive := []remediation.Command{remediation.Recreate, remediation.RecreateOutdated, remediation.Delete, remediation.Remove, remediation.Rejoin, remediation.Restore, remediation.NewCluster}
	if slices.Contains(destructive, w.Command) || len(w.Flag("--destroy")) > 0 {
		return true
	}
	return w.Kind == remediation.KindCommand && w.Next != nil && isDestructive(*w.Next)
}

// repeatsFailedStart reports whether a fix starts a guest that was started in vain since it was last healthy. One start proves nothing:
// the fault may have come after it.
func repeatsFailedStart(w remediation.Fix, g *assess.Guest) bool {
	starts := g.Attempts(homelabv1.Action_ACTION_START)
	switch {
	case !slices.Contains(w.Names(), g.Name):
		return false
	case w.Command == remediation.Start:
		return starts+g.Attempts(homelabv1.Action_ACTION_RESUME) >= assess.MaxAttempts
	}
	return w.Command == remediation.Restart && starts > 1
}
