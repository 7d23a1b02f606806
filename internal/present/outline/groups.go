package outline

import (
	"cmp"
	"fmt"
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/xslices"
)

// group holds the steps and notes of one guest. Without a guest, it holds those of a host or of the cluster.
type group struct {
	guest, host string
	changes     []*homelabv1.Change // the new settings, whose steps extractChanges has removed
	changesLast bool                // the changes follow the guest's recovery
	steps       []*homelabv1.Step
	effect      *words.Effect // nil if no step is left
	notes       []*homelabv1.Note
	byName      bool // the guest's destruction must be confirmed by name
}

// groupByGuest groups a plan by guest, in the order of their updates and then of the notes. ImageGroups has the steps on
// images.
func groupByGuest(p *homelabv1.Plan) []*group {
	var order []*group
	byGuest := map[string]*group{}
	at := func(guest, host string) *group {
		key := guest
		if guest == "" {
			key = "host " + host
		}
		g, ok := byGuest[key]
		if !ok {
			g = &group{guest: guest, host: host}
			byGuest[key] = g
			order = append(order, g)
		}
		if g.host == "" {
			g.host = host
		}
		return g
	}

	homes := HostsByGuest(p)
	of := func(s *homelabv1.Step) *group {
		if s.GetGuest() == "" {
			return at("", GuestlessStepHeading(s))
		}
		return at(s.GetGuest(), homes[s.GetGuest()])
	}

	steps := xslices.Without(p.GetSteps(), IsImageStep)
	// A guest's place is that of the step that must wait for the updates of other guests, if it has one.
	isNodeUpdate := func(s *homelabv1.Step) bool { return isDisruptive(s) || action.Of(s.GetAction()).Joins }
	hasNodeUpdate := map[string]bool{}
	for _, s := range steps {
		hasNodeUpdate[s.GetGuest()] = hasNodeUpdate[s.GetGuest()] || isNodeUpdate(s)
	}
	for _, s := range steps {
		if placesGuest := !hasNodeUpdate[s.GetGuest()] && !ChecksAll(s.GetAction()); isNodeUpdate(s) || placesGuest {
			of(s)
		}
	}

	for _, s := range steps {
		g := of(s)
		g.steps = append(g.steps, s)
	}
	for _, n := range generalizeNotes(p.GetNotes()) {
		if n.GetCause() == homelabv1.Cause_CAUSE_OTHER_CLUSTER {
			continue // the note is printed above the plan
		}
		g := at(n.GetGuest(), n.GetHost())
		g.notes = append(g.notes, n)
	}

	effects := words.Of(p)
	for _, d := range p.GetDecisions() {
		if d.GetAwaitsNode() && effects[d.GetGuest()] == joining {
			effects[d.GetGuest()] = awaiting
		}
	}

	for _, g := range order {
		g.extractChanges()
		if len(g.steps) > 0 {
			g.effect = cmp.Or(effects[g.guest], words.OfSteps(g.steps))
		}
		g.byName = g.guest != "" && slices.Contains(p.GetByName(), g.guest)
	}
	return order
}

// GuestlessStepHeading returns the heading for a step without a guest. The files of a host get their own, apart from a snapshot there.
func GuestlessStepHeading(s *homelabv1.Step) string {
	if s.GetAction() == homelabv1.Action_ACTION_ALLOW {
		return s.GetStorage() + " on " + s.GetHost()
	}
	if s.GetAction() == homelabv1.Action_ACTION_SWEEP {
		return "files on " + s.GetHost()
	}
	if s.GetBackupJob() != nil {
		return "backups on " + s.GetHost()
	}
	return s.GetHost()
}

// SubjectName names what steps are about: their guest, else etcd, their host or the cluster.
func SubjectName(guest, host string, steps []*homelabv1.Step) string {
	ofHost := slices.ContainsFunc(steps, func(s *homelabv1.Step) bool { return action.Of(s.GetAction()).Subject != action.Etcd })
	if guest == "" && len(steps) > 0 && !ofHost {
		return "etcd"
	}
	return cmp.Or(guest, host, "cluster")
}

// HostsByGuest returns the host of each guest of a plan. It ignores steps that run through another server, because they
// name that server's host.
func HostsByGuest(p *homelabv1.Plan) map[string]string {
	homes := map[string]string{}
	for _, s := range p.GetSteps() {
		if homes[s.GetGuest()] == "" && (s.GetThrough() == "" || s.GetThrough() == s.GetGuest()) {
			homes[s.GetGuest()] = s.GetHost()
		}
	}
	return homes
}

// leadingStep returns the step that has the reason for the whole effect. For a VM that is destroyed, that is the stop.
func leadingStep(steps []*homelabv1.Step, d *words.Effect) *homelabv1.Step {
	if stop := stopStep(steps); stop != nil && (d == words.Recreate || d == words.Delete) {
		return stop
	}
	for _, s := range steps {
		if d == words.Undo && action.VariantOf(s) == action.RestoreSystemDisk { // data disks may come back before it
			return s
		}
	}
	return FirstStepWith(steps, d.Needs[0])
}

// FirstStepWith returns the first step with an action, or nil.
func FirstStepWith(steps []*homelabv1.Step, action homelabv1.Action) *homelabv1.Step {
	for _, s := range steps {
		if s.GetAction() == action {
			return s
		}
	}
	return nil
}

// stopStep returns the step that stops the VM, or nil.
func stopStep(steps []*homelabv1.Step) *homelabv1.Step {
	return FirstStepWith(steps, words.Restart.Needs[0])
}

// lossText describes what a step destroys, or returns "".
func lossText(s *homelabv1.Step) string {
	switch text := action.Of(s.GetAction()).Loss; {
	case text != "":
		return text
	case s.GetAction() == homelabv1.Action_ACTION_FREE && s.GetHolderVmid() != 0: // the guest's own VM may be gone
		return fmt.Sprintf("destroys VM %d", s.GetHolderVmid())
	case action.Destroys(s) && s.GetVmid() != 0:
		return fmt.Sprintf("destroys VM %d", s.GetVmid())
	case action.Destroys(s):
		return "destroys"
	}
	return ""
}

// GuestsInOrder returns the guests that a plan changes, in the order in which it shows them. An entry without a guest stands for a host.
func GuestsInOrder(p *homelabv1.Plan) (all []Machine) {
	for _, g := range groupByGuest(p) {
		if len(g.steps)+len(g.changes) > 0 {
			all = append(all, Machine{Guest: g.guest, Host: g.host})
		}
	}
	return all
}

// Machine is a guest on its host, or a host.
type Machine struct{ Guest, Host string }
