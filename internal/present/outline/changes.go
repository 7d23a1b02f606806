package outline

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/setting"
)

// extractChanges collects the changed settings, which get lines of their own, and drops their steps. It keeps a step
// that names no settings, or that restarts something.
func (g *group) extractChanges() {
	first := slices.IndexFunc(g.steps, func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_CHANGE })
	g.changesLast = first > 0 && len(g.steps[first].GetDespite()) > 0

	g.steps = slices.DeleteFunc(g.steps, func(s *homelabv1.Step) bool {
		g.changes = append(g.changes, s.GetChanges()...)
		return action.OnlyChangesSettings(s)
	})
	// A label changes on the Node and in k3s's config.yaml. Show that as one change.
	all := slices.Clone(g.changes)
	g.changes = slices.DeleteFunc(g.changes, func(c *homelabv1.Change) bool {
		return setting.Parse(c).IsOption(setting.K3sConfig, k3s.NodeLabel) && slices.ContainsFunc(all, func(o *homelabv1.Change) bool {
			return setting.Parse(o).Is(setting.K3sLabels) && o.GetFrom() == c.GetFrom() && o.GetTo() == c.GetTo()
		})
	})
}

// countChangedGuests counts the guests that get new settings, except those that are counted as updates of k3s.
func countChangedGuests(all []*group) int {
	n := 0
	for _, g := range all {
		if newSettings := len(g.changes) > 0 && g.effect != updating && !g.onlySetsUp(); newSettings || g.effect == changing {
			n++
		}
	}
	return n
}

// onlySetsUp reports whether all changes of the guest belong to its join or its creation.
func (g *group) onlySetsUp() bool {
	return !slices.ContainsFunc(g.changes, func(c *homelabv1.Change) bool { return !g.isSetUp(c) })
}

// isSetUp reports whether a change is one of the first labels of the guest's Node, or a mount of its new VM.
func (g *group) isSetUp(c *homelabv1.Change) bool {
	change := setting.Parse(c)
	if change.IsMount() {
		return g.has(homelabv1.Action_ACTION_CREATE)
	}
	joins := g.has(homelabv1.Action_ACTION_INIT, homelabv1.Action_ACTION_RESTORE, homelabv1.Action_ACTION_JOIN)
	return change.Is(setting.K3sLabels) && change.Op == setting.Add && joins
}

// dropSetUpChanges removes the changes that every new VM gets.
func (g *group) dropSetUpChanges() {
	if g.has(homelabv1.Action_ACTION_CREATE) {
		g.changes = slices.DeleteFunc(g.changes, g.isSetUp)
	}
}

// has reports whether the guest has a step with one of the actions.
func (g *group) has(actions ...homelabv1.Action) bool {
	return slices.ContainsFunc(g.steps, func(s *homelabv1.Step) bool { return slices.Contains(actions, s.GetAction()) })
}

// changeLines returns one line for each setting to change: the old and the new value, and what
// the change interrupts.
func (g *group) changeLines() (lines []Line) {
	for i, c := range g.changes {
		cost := words.Cost(c, words.StopsVM(g.steps, g.guest))
		l := Line{Form: Setting, Mark: " ", Tone: toneOf(changing), Text: action.ChangeText(c), Aside: cost, AsideTone: Quiet}
		if i == 0 {
			l.Mark = changing.Mark
			l.Word = changing.Word
		}
		if c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_K3S || c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RESTART {
			l.AsideTone = Caution
		}
		lines = append(lines, l)
	}
	return lines
}

// reason returns the reason of an effect. It does not repeat the new settings that cause a restart.
func (g *group) reason(d *words.Effect) string {
	first := leadingStep(g.steps, d)
	if action.Upgrades(first.GetChanges()) {
		return "installs the new version"
	}
	if first.GetRestarts() && first.GetTarget() == "" && slices.ContainsFunc(g.changes, func(c *homelabv1.Change) bool {
		return c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RESTART || c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_K3S
	}) {
		return "to apply the changes"
	}
	return first.GetReason()
}
