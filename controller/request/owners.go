package request

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// An open goal owns the guests that it has taken out of service. Any other request either cancels that goal, or skips those guests.

// FindCancelled returns the open goals of the Spec that the request cancels with its first step.
func (req Request) FindCancelled(w fleet.State) (cancelled []*goal.Goal) {
	if req.Continues || req.Options.Op.BeginsUnlocked() || (req.Unattended && req.GoalID == "") {
		return nil
	}

	later := Stage{Request: req}.AsGoal()
	for _, g := range w.Specs.Own.Goals {
		owned := records.FindOwned(g.ID, w.Guests)
		changesSpec := req.Options.Op == nil && plan.SpecDigest(req.Spec) != g.SpecDigest
		changesEntry := changesSpec && slices.ContainsFunc(owned, func(name string) bool { return req.changesEntry(name, w) })
		takesOver := !isWorking(g, w) && (changesSpec || g.IsSupersededBy(later, true))
		if changesEntry || takesOver || g.IsCancelledBy(later, owned) {
			cancelled = append(cancelled, g)
		}
	}
	return cancelled
}

// isWorking reports whether a goal runs, or a host finishes a copy that the goal began before a crash.
func isWorking(g *goal.Goal, w fleet.State) bool {
	for _, h := range w.Hosts {
		if g.RestoresVMs && slices.ContainsFunc(h.Observation.GetSteps(), (*homelabv1.StepInFlight).GetLong) {
			return true
		}
	}
	return slices.Contains(w.RunningGoals, g.ID)
}

// changesEntry reports whether the request's Spec says anything else about a guest than the stored one.
func (req Request) changesEntry(guest string, w fleet.State) bool {
	if w.LastSpec == nil {
		return true
	}
	before, _ := json.Marshal(w.LastSpec.Guests[guest]) // a parsed Spec always encodes
	after, _ := json.Marshal(req.Spec.Guests[guest])
	return !bytes.Equal(before, after)
}

// FindReserved returns the guests that the request must skip, each with a description of its owner.
func (req Request) FindReserved(w fleet.State) (reserved map[string]string) {
	cancelled := req.FindCancelled(w)
	for _, g := range w.Specs.Own.Goals {
		if g.ID == req.GoalID || slices.Contains(cancelled, g) {
			continue
		}
		for _, name := range records.FindOwned(g.ID, w.Guests) {
			if reserved == nil {
				reserved = map[string]string{}
			}
			reserved[name] = g.What
		}
	}
	return reserved
}

// warnOfCancellations names in a plan the goals that its run cancels.
func (req Request) warnOfCancellations(w fleet.State, p *homelabv1.Plan) {
	for _, g := range req.FindCancelled(w) {
		note := blocker.Warning("this command cancels the unfinished " + g.What)
		if g.IsSupersededBy(Stage{Request: req}.AsGoal(), true) && !isWorking(g, w) {
			note = blocker.Info("this command replaces the unfinished " + g.What)
		}
		p.Notes = append(p.Notes, note.Note("", ""))
	}
}
