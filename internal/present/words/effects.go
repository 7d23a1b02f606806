// Package words describes guests and plans for both the terminal and the dashboard. A screen chooses labels, order and
// colour. It does not say what the product will do.
package words

import (
	"fmt"
	"maps"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/text/human"
)

// Effect is what happens to a guest as a whole, such as a recreation. Each exists once, so effects can be compared.
type Effect struct {
	// Needs are the actions that carry it out. The step of the first has its reason.
	Needs     []homelabv1.Action
	Mark      string // + adds, ~ changes, ! destroys
	Word      string // in a plan: recreate
	Sum       string // see action.Info.Sum
	PastTense string // in the report of a run: recreated
	// Minor effects are not mentioned if the guest has others.
	Minor bool
	// Chain is true if it has many steps, which people read in groups.
	Chain bool
}

func needs(actions ...homelabv1.Action) []homelabv1.Action { return actions }

// The effects that take several actions, or that share their action with others.
var (
	Recreate = &Effect{Needs: needs(homelabv1.Action_ACTION_DESTROY, homelabv1.Action_ACTION_CREATE), Mark: "!", Word: "recreate", PastTense: "recreated", Chain: true}
	Delete   = &Effect{Needs: needs(homelabv1.Action_ACTION_DESTROY), Mark: "!", Word: "delete", PastTense: "deleted", Chain: true}
	Undo     = &Effect{
		Needs: needs(homelabv1.Action_ACTION_ATTACH, homelabv1.Action_ACTION_DETACH),
		Mark:  "~", Word: "undo", Sum: "%s to roll back to the old system disk", PastTense: "old system disk restored", Chain: true,
	}
	Rename  = &Effect{Needs: needs(homelabv1.Action_ACTION_ADOPT), Mark: "~", Word: "rename", PastTense: "renamed"}
	Reclaim = &Effect{Needs: needs(homelabv1.Action_ACTION_ADOPT), Mark: "~", Word: "take back", Sum: "%s whose access will be restored", PastTense: "access restored"}
	Rejoin  = &Effect{Needs: needs(homelabv1.Action_ACTION_LEAVE, homelabv1.Action_ACTION_JOIN), Mark: "!", Word: "rejoin", PastTense: "rejoined", Chain: true}
	Restart = &Effect{Needs: needs(homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_START), Mark: "~", Word: "restart", PastTense: "restarted"}
	// hostUpgrade is about a host.
	hostUpgrade = &Effect{
		Needs: needs(homelabv1.Action_ACTION_HOST_INSTALL, homelabv1.Action_ACTION_REBOOT), Mark: "~", Word: "update", Sum: "%s to update and reboot", PastTense: "updated and rebooting",
	}
)

var ofKind = map[homelabv1.DecisionKind]*Effect{
	homelabv1.DecisionKind_DECISION_KIND_RECREATE: Recreate, homelabv1.DecisionKind_DECISION_KIND_DELETE: Delete, homelabv1.DecisionKind_DECISION_KIND_UNDO: Undo,
	homelabv1.DecisionKind_DECISION_KIND_RENAME: Rename, homelabv1.DecisionKind_DECISION_KIND_TAKE_BACK: Reclaim,
	homelabv1.DecisionKind_DECISION_KIND_REJOIN: Rejoin, homelabv1.DecisionKind_DECISION_KIND_RESTART: Restart,
}

var ofAction = func() map[homelabv1.Action]*Effect {
	all := map[homelabv1.Action]*Effect{}
	for _, a := range action.ByWeight {
		i := action.Of(a)
		all[a] = &Effect{Needs: needs(a), Mark: i.Mark, Word: action.Name(a), Sum: i.Sum, PastTense: i.Done, Minor: i.Minor, Chain: a == homelabv1.Action_ACTION_LEAVE}
	}
	all[homelabv1.Action_ACTION_ATTACH].PastTense = "data disks attached"
	all[homelabv1.Action_ACTION_DETACH].PastTense = "data disks detached"
	all[homelabv1.Action_ACTION_DESTROY] = Delete
	return all
}()

// OfAction returns the effect of a single action, or nil if it has none.
func OfAction(a homelabv1.Action) *Effect { return ofAction[a] }

// All are the effects by importance, with destructions first. Rename and Reclaim are not among them.
var All = func() (all []*Effect) {
	before := map[homelabv1.Action]*Effect{
		homelabv1.Action_ACTION_DESTROY: Recreate, homelabv1.Action_ACTION_LEAVE: Rejoin, homelabv1.Action_ACTION_STOP: Restart, homelabv1.Action_ACTION_HOST_INSTALL: hostUpgrade,
	}
	for _, a := range action.ByWeight {
		if e := before[a]; e != nil {
			all = append(all, e)
		}
		all = append(all, ofAction[a])
		if a == homelabv1.Action_ACTION_CREATE {
			all = append(all, Undo)
		}
	}
	return all
}()

// In reports whether a list has all actions of the effect.
func (e *Effect) In(list []homelabv1.Action) bool {
	return !slices.ContainsFunc(e.Needs, func(a homelabv1.Action) bool { return !slices.Contains(list, a) })
}

// Of returns the effect of a plan on each guest that has steps.
func Of(p *homelabv1.Plan) map[string]*Effect {
	effects := map[string]*Effect{}
	for _, d := range p.GetDecisions() {
		effects[d.GetGuest()] = ofKind[d.GetKind()]
		if effects[d.GetGuest()] == nil {
			effects[d.GetGuest()] = ofAction[d.GetAction()]
		}
	}

	undecided := map[string][]*homelabv1.Step{}
	for _, s := range p.GetSteps() {
		if guest := s.GetGuest(); guest != "" && effects[guest] == nil && action.Of(s.GetAction()).Subject != action.Image {
			undecided[guest] = append(undecided[guest], s)
		}
	}
	for guest, steps := range undecided {
		effects[guest] = OfSteps(steps)
	}

	maps.DeleteFunc(effects, func(_ string, e *Effect) bool { return e == nil })
	return effects
}

// OfSteps returns the effect of steps without a decision, or nil. Those are about a host or the cluster.
func OfSteps(steps []*homelabv1.Step) *Effect {
	var list []homelabv1.Action
	var leading homelabv1.Action
	for _, s := range steps {
		list = append(list, s.GetAction())
		leading = action.MostSignificant(leading, s)
		switch {
		case action.VariantOf(s) == action.RestoreSystemDisk:
			return Undo
		case action.VariantOf(s).Renames():
			return Rename
		case action.VariantOf(s) == action.ReclaimVM && !action.IsOfMove(s):
			return Reclaim
		}
	}

	for _, e := range []*Effect{Recreate, Rejoin, Restart, hostUpgrade} {
		if e.Needs[0] == leading && e.In(list) {
			return e
		}
	}
	return ofAction[leading]
}

// SpecChange describes a new or renamed Spec, and the guests that are no longer managed.
func SpecChange(c *homelabv1.SpecChange) (lines []string) {
	switch {
	case c.GetRenames() != "":
		lines = append(lines, fmt.Sprintf("this renames Spec %s to %s, with the same guests and the same cluster", c.GetRenames(), c.GetName()))
	case c.GetBeside():
		lines = append(lines, fmt.Sprintf("%s is a new Spec with its own guests; Spec %s is not changed", c.GetName(), c.GetReplaces()))
	case c.GetReplaces() != "":
		lines = append(lines, fmt.Sprintf("this Spec is named %s, but the Spec that was applied last is named %s", c.GetName(), c.GetReplaces()))
	}

	switch missing := c.GetMissing(); len(missing) {
	case 0:
	case 1:
		lines = append(lines, missing[0]+" is not in this Spec: still running, but no longer managed")
	default:
		lines = append(lines, human.Enumerate(missing)+" are not in this Spec: still running, but no longer managed")
	}
	return lines
}

// CheckRename returns an error if a Spec has the guests of another one, and does not declare a rename.
func CheckRename(c *homelabv1.SpecChange) error {
	if c.GetRenames() == "" || c.GetReplaces() == "" {
		return nil
	}
	return errdefs.Errorf(errdefs.ErrRefused, "nothing was changed: this Spec is named %s, but has the guests of Spec %s\n"+
		"  to create separate guests, give them different names\n  to rename %[2]s to %[1]s instead, add this line: was: %[2]s", c.GetName(), c.GetRenames())
}

// RestoresCluster reports whether a plan gives a server the data of an etcd snapshot. Kubernetes is down until then, so its
// run must not depend on the client.
func RestoresCluster(p *homelabv1.Plan) bool {
	return slices.ContainsFunc(p.GetSteps(), func(s *homelabv1.Step) bool { return s.GetAction() == homelabv1.Action_ACTION_RESTORE })
}
