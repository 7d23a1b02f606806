package steps

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/plan/rollout"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/setting"
)

// builder holds the steps of a plan while the recipes run.
type builder struct {
	entries []entry
	last    map[string]string            // by guest: the id of its latest step
	changes map[string][]*homelabv1.Step // by guest: the steps of its tasks that change settings or mounts
	added   map[string]int               // by id: the place of a step in entries
}

// chain holds the steps of one task.
type chain struct {
	*rollout.Task
	builder *builder
	guest   *assess.Guest // the task's guest, as the steps so far leave it
	steps   []*homelabv1.Step
}

// add adds a step as it is. If its id is taken, as by a second soak of one guest, the id gets a suffix.
func (c *chain) add(s *homelabv1.Step) *homelabv1.Step {
	b := c.builder
	for _, taken := b.added[s.GetId()]; taken; _, taken = b.added[s.GetId()] {
		s.Id += "/again"
	}
	b.added[s.GetId()] = len(b.entries)
	b.entries = append(b.entries, newEntry(s, c.Task, len(b.entries)))
	c.steps = append(c.steps, s)
	if c.Kind == decide.Change || c.Kind == decide.Mount {
		b.changes[s.GetGuest()] = append(b.changes[s.GetGuest()], s)
	}
	return s
}

// addNext adds a step that waits for the guest's previous step.
func (c *chain) addNext(s *homelabv1.Step) *homelabv1.Step {
	if last := c.builder.last[s.GetGuest()]; last != "" {
		s.After = []string{last}
		s.Despite = c.toleratedFailures(last)
	}
	c.builder.last[s.GetGuest()] = c.add(s).GetId()
	return s
}

// toleratedFailures returns the steps despite whose failure the step after last runs; see decide.RecoveryOrder.
func (c *chain) toleratedFailures(last string) (ids []string) {
	b := c.builder
	if c.Kind == decide.Change && c.Recovery == decide.AfterRecovery { // the change may fix the guest
		for _, e := range b.entries {
			if e.step.GetGuest() == c.guest.Name {
				ids = append(ids, e.step.GetId())
			}
		}
		return ids
	}

	before := b.entries[b.added[last]]
	changesAddress := setting.ContainsAddress(before.step.GetChanges())
	if before.recovery == decide.BeforeRecovery && before.step.GetAction() == homelabv1.Action_ACTION_CHANGE && !changesAddress {
		return []string{last}
	}
	return nil
}

// draftStep returns a step for the guest that the host runs. It is not added yet.
func (c *chain) draftStep(h *inventory.Host, do homelabv1.Action, reason string) *homelabv1.Step {
	g := c.guest
	return &homelabv1.Step{
		Id: action.Verb(do) + "/" + h.Name + "/" + g.Name, Action: do, Guest: g.Name, Host: h.Name,
		Reason: reason, Vmid: g.VMID, Uuid: g.UUID, Generation: g.Generation,
	}
}

// addStep adds a step that the guest's own host runs.
func (c *chain) addStep(do homelabv1.Action, reason string) *homelabv1.Step {
	return c.addNext(c.draftStep(c.guest.Host, do, reason))
}

// addServerStep adds a step for the guest that a server carries out.
func (c *chain) addServerStep(server *assess.Guest, do homelabv1.Action, reason string) *homelabv1.Step {
	s := c.addNext(c.draftStep(server.Host, do, reason))
	s.Through = server.Name
	return s
}

// milestones are the actions that reach a milestone before the end of a chain.
var milestones = map[rollout.Milestone]homelabv1.Action{rollout.Booted: homelabv1.Action_ACTION_BOOT, rollout.Updated: homelabv1.Action_ACTION_UPDATE}

// milestoneStepID returns the id of the step that reaches a milestone.
func (c *chain) milestoneStepID(m rollout.Milestone) string {
	for _, s := range c.steps {
		if s.GetAction() == milestones[m] {
			return s.GetId()
		}
	}
	return c.steps[len(c.steps)-1].GetId()
}
