package notify

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/text/human"
)

// unhealthyGuests returns the guests whose health is an entry's problem, or a problem below it. A guest that only cannot be
// checked is not among them, although a repair may wait for it.
func unhealthyGuests(e problem.Entry) (guests []string) {
	for _, p := range append(problem.List{e.Problem}, e.Below...) {
		isUnhealthy := p.Kind.Info().Topic == problem.TopicGuest && p.Kind != problem.GuestUnknown
		if isUnhealthy && p.Subject.Name != "" {
			guests = append(guests, p.Subject.Name)
		}
	}
	return guests
}

// guestsInRepair returns the guests of an entry that homelab repairs by itself. An announced repair lasts while any run is in
// progress, because no plan has steps for a busy guest.
func guestsInRepair(e problem.Entry, was store.Incident, s *controllerv1.StatusResponse, healing []string) (guests []string) {
	for _, name := range unhealthyGuests(e) {
		if slices.Contains(healing, name) {
			guests = append(guests, name)
		}
	}

	continues := problem.LockedRun(s) != 0 || slices.ContainsFunc(was.Healing, func(name string) bool { return slices.Contains(healing, name) })
	if len(guests) == 0 && continues {
		return was.Healing
	}
	return guests
}

// repairHeadline says what is wrong, and that homelab is repairing it.
func repairHeadline(p problem.Problem, s *controllerv1.StatusResponse, inRepair []string) string {
	if !slices.Equal(inRepair, []string{p.Subject.Name}) {
		return fmt.Sprintf("%s. homelab is repairing %s.", p.Text(), human.Enumerate(inRepair))
	}

	cause := p.Text()
	for _, g := range problem.AllGuests(s) {
		if g.GetName() == p.Subject.Name && g.GetStoppedBy() != "" {
			cause = g.GetName() + " was stopped in Proxmox by " + g.GetStoppedBy()
		}
	}
	return cause + ". homelab is repairing it."
}

// withGuests returns a copy of repairs that has an entry for each of the guests.
func withGuests(repairs map[string]store.Repair, guests []string) map[string]store.Repair {
	all := map[string]store.Repair{}
	for _, name := range guests {
		all[name] = store.Repair{}
	}
	maps.Copy(all, repairs)
	return all
}

// repairChanges adds the succeeded steps of a run to the incidents of their guests.
func repairChanges(open map[string]store.Incident, succeeded []*homelabv1.Step) (changes []change) {
	for key, incident := range open {
		incident.Repairs = maps.Clone(incident.Repairs)
		changed := false
		for _, step := range succeeded {
			if repair, concerned := incident.Repairs[step.GetGuest()]; concerned {
				incident.Repairs[step.GetGuest()] = withStep(repair, step)
				changed = true
			}
		}
		if changed {
			changes = append(changes, change{key: key, now: incident})
		}
	}
	return changes
}

func withStep(r store.Repair, step *homelabv1.Step) store.Repair {
	switch variant := action.VariantOf(step); {
	case variant == action.RestoreSystemDisk: // the recreation is undone
		return store.Repair{}
	case variant == action.RetainSystemDisk && step.GetAction() == homelabv1.Action_ACTION_DESTROY:
		r.RetainedDisk = true
	}

	if !slices.Contains(r.Actions, step.GetAction()) {
		r.Actions = append(slices.Clone(r.Actions), step.GetAction())
	}
	return r
}

// repairsText says in a sentence for each guest of an incident what its repair has done.
func repairsText(key string, was store.Incident, s *controllerv1.StatusResponse) string {
	var sentences []string
	for _, name := range slices.Sorted(maps.Keys(was.Repairs)) {
		subject := name
		if key == keyOf(problem.TopicGuest, name) {
			subject = "It"
		}
		if result := repairResult(was.Repairs[name]); result != "" && hasName(problem.AllGuests(s), name) {
			sentences = append(sentences, subject+" "+result+".")
		}
	}
	return strings.Join(sentences, " ")
}

// repairResult returns the strongest action of a repair, to follow the guest's name. It is empty if the guest was left alone.
func repairResult(r store.Repair) string {
	did := func(a homelabv1.Action) bool { return slices.Contains(r.Actions, a) }
	created := did(homelabv1.Action_ACTION_CREATE)
	started := did(homelabv1.Action_ACTION_START)

	switch {
	case created && r.RetainedDisk:
		return "has a new system disk; the old one was retained"
	case created && did(homelabv1.Action_ACTION_DESTROY):
		return "has a new system disk; the old one was not retained"
	case created:
		return "has a new system disk"
	case did(homelabv1.Action_ACTION_RESET), started && did(homelabv1.Action_ACTION_STOP):
		return "was restarted"
	case did(homelabv1.Action_ACTION_RESTART):
		return "had its k3s restarted"
	case started:
		return "was started"
	case did(homelabv1.Action_ACTION_RESUME):
		return "was resumed"
	}
	return ""
}
