package goal

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/internal/xslices"
)

// Approval is all that a goal may still destroy or interrupt. nil approves nothing.
type Approval = homelabv1.NextPart

// ApprovalOf returns what a person approves with a plan, and with the preview of its later stages.
func ApprovalOf(p *homelabv1.Plan) *Approval {
	next := p.GetNext()
	steps := slices.Concat(p.GetSteps(), next.GetPreview().GetSteps())
	steps = slices.DeleteFunc(steps, func(s *homelabv1.Step) bool { return !NeedsApproval(s) })
	return &Approval{Preview: &homelabv1.Plan{Steps: steps}, Repairs: next.GetRepairs(), Recreates: next.GetRecreates(), Moves: next.GetMoves()}
}

// RemainingApproval returns an approval without the steps that have succeeded. No approval counts twice.
func RemainingApproval(a *Approval, succeeded []*homelabv1.Step) *Approval {
	done := map[string]bool{}
	destroyed := map[string]bool{}
	moves := a.GetMoves()
	for _, s := range succeeded {
		done[effectKey(s)] = true
		if s.GetAction() == homelabv1.Action_ACTION_DESTROY {
			destroyed[s.GetGuest()] = true
		}
		if action.IsOfMove(s) {
			moves = xslices.Without(moves, func(guest string) bool { return guest == s.GetGuest() })
		}
	}
	steps := xslices.Without(a.GetPreview().GetSteps(), func(s *homelabv1.Step) bool { return done[effectKey(s)] })
	repairs := xslices.Without(a.GetRepairs(), func(guest string) bool { return destroyed[guest] })
	return &Approval{Preview: &homelabv1.Plan{Steps: steps}, Repairs: repairs, Recreates: a.GetRecreates(), Moves: moves}
}

// NeedsApproval reports whether a step destroys something, or interrupts a guest or its pods.
func NeedsApproval(s *homelabv1.Step) bool {
	isLiveUpdate := action.OnlyChangesSettings(s) && action.LiveOnly(s.GetChanges())
	disrupts := action.Of(s.GetAction()).Disruptive && !isLiveUpdate
	return removesAnything(s) || disrupts ||
		slices.Contains([]homelabv1.Action{
			homelabv1.Action_ACTION_DRAIN, homelabv1.Action_ACTION_MIGRATE, homelabv1.Action_ACTION_CLEAN,
			homelabv1.Action_ACTION_HOST_INSTALL, homelabv1.Action_ACTION_REBOOT,
		}, s.GetAction())
}

func removesAnything(s *homelabv1.Step) bool {
	return action.Destroys(s) || action.DeletesObjects(s)
}

// effectKey identifies what a step does to which object. It omits the host of a guest's step, because the server that a
// step goes through can differ between two plans.
func effectKey(s *homelabv1.Step) string {
	return fmt.Sprintf("%s %s %d %s", s.GetAction(), cmp.Or(s.GetGuest(), s.GetId()), s.GetVmid(), s.GetTarget())
}

// UnapprovedSteps returns the steps of a later stage that destroy or interrupt more than confirmed names.
func UnapprovedSteps(p *homelabv1.Plan, confirmed *Approval) []*homelabv1.Step {
	stopped := map[string]bool{}
	shown := make(map[string]*homelabv1.Step)
	for _, s := range confirmed.GetPreview().GetSteps() {
		shown[effectKey(s)] = s
		if s.GetAction() == homelabv1.Action_ACTION_STOP {
			stopped[s.GetGuest()] = true
		}
	}

	return xslices.Without(p.GetSteps(), func(s *homelabv1.Step) bool {
		if s.GetAction() == homelabv1.Action_ACTION_DRAIN && stopped[s.GetGuest()] {
			return true // the stop would end those pods anyway
		}
		if (s.GetAction() == homelabv1.Action_ACTION_DRAIN || action.IsOfMove(s)) && slices.Contains(confirmed.GetMoves(), s.GetGuest()) {
			return true
		}
		recreates := slices.Contains(confirmed.GetRecreates(), s.GetGuest()) && losesOnlySystemDisk(s)
		return !NeedsApproval(s) || recreates || isConfirmedRepair(s, confirmed) || coversDestruction(shown[effectKey(s)], s)
	})
}

// isConfirmedRepair reports whether s belongs to an announced repair. A repair in place needs no preview. Each step of a
// recreation needs the preview of the guest's destruction, and a step that destroys something needs its own.
func isConfirmedRepair(s *homelabv1.Step, confirmed *Approval) bool {
	switch {
	case !slices.Contains(confirmed.GetRepairs(), s.GetGuest()), removesAnything(s):
		return false
	case action.Of(s.GetAction()).Repair != "":
		return true
	}
	return slices.ContainsFunc(confirmed.GetPreview().GetSteps(), func(shown *homelabv1.Step) bool {
		return shown.GetGuest() == s.GetGuest() && shown.GetAction() == homelabv1.Action_ACTION_DESTROY
	})
}

// WithoutRestoredNodes drops the steps that remove a guest's Node before p joins that guest. A restore brings back the
// Nodes of its snapshot, and no plan can see them before it. The stop of a working node would be a step of its own.
func WithoutRestoredNodes(steps []*homelabv1.Step, p *homelabv1.Plan) []*homelabv1.Step {
	joins := map[string]bool{}
	for _, s := range p.GetSteps() {
		joins[s.GetGuest()] = joins[s.GetGuest()] || s.GetAction() == homelabv1.Action_ACTION_JOIN
	}
	return slices.DeleteFunc(steps, func(s *homelabv1.Step) bool {
		return s.GetAction() == homelabv1.Action_ACTION_LEAVE && joins[s.GetGuest()]
	})
}

// WithoutRestoredGuests drops the steps that put guests into service whose VMs an earlier stage has restored, unless those steps
// destroy something. No plan can see such steps before the VMs exist.
func WithoutRestoredGuests(steps []*homelabv1.Step, restored []string) []*homelabv1.Step {
	return slices.DeleteFunc(steps, func(s *homelabv1.Step) bool { return slices.Contains(restored, s.GetGuest()) && !removesAnything(s) })
}

// losesOnlySystemDisk reports whether a step destroys nothing beyond the volumes that every VM has.
func losesOnlySystemDisk(s *homelabv1.Step) bool {
	l := s.GetLoss()
	return len(l.GetIncoming())+len(l.GetSnapshots())+len(l.GetClaims())+len(s.GetDeletes()) == 0 &&
		!slices.ContainsFunc(l.GetVolumes(), func(v *homelabv1.Volume) bool { return !slices.Contains(assess.StandardSlots, v.GetSlot()) })
}

// coversDestruction reports whether the step that was shown destroys at least what s destroys. shown may be nil.
func coversDestruction(shown, s *homelabv1.Step) bool {
	if shown == nil {
		return false
	}
	sameVM := shown.GetDestroys() && shown.GetGeneration() == s.GetGeneration()
	if s.GetDestroys() && !sameVM {
		return false
	}
	if risksMore(shown.GetSafety(), s.GetSafety()) {
		return false
	}
	losesMore := loss.Unlisted(shown.GetLoss(), s.GetLoss()) != ""
	return !losesMore && isSubset(s.GetDeletes(), shown.GetDeletes()) && isSubset(s.GetPackages().GetRemovals(), shown.GetPackages().GetRemovals())
}

// risksMore reports whether a step accepts a risk that the confirmed step did not. Older releases have recorded no risks.
func risksMore(shown, now *homelabv1.SafetyCheck) bool {
	return shown != nil && !now.GetUrgent() && !isSubset(now.GetAccepted(), shown.GetAccepted())
}

func isSubset(names, all []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(all, name) })
}

// Digest returns a digest of p and of everything that its next stage may destroy or interrupt.
func Digest(p *homelabv1.Plan) string {
	lines := slices.Clone(p.GetNext().GetRecreates())
	for _, guest := range p.GetNext().GetRepairs() {
		lines = append(lines, "repair "+guest)
	}
	for _, guest := range p.GetNext().GetMoves() {
		lines = append(lines, "move "+guest)
	}

	for _, s := range p.GetNext().GetPreview().GetSteps() {
		for _, kernel := range s.GetPackages().GetUnneededKernels() {
			lines = append(lines, effectKey(s)+" "+kernel)
		}
		for _, risk := range s.GetSafety().GetAccepted() {
			lines = append(lines, effectKey(s)+" "+risk)
		}
		if NeedsApproval(s) {
			deletes := slices.Concat(s.GetDeletes(), s.GetPackages().GetRemovals())
			lines = append(lines, fmt.Sprintf("%s %t %q %q", effectKey(s), s.GetDestroys(), loss.Lines(s.GetLoss()), deletes))
		}
	}

	slices.Sort(lines)
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "goal 1 %s %q", p.GetDigest(), lines)))
}
