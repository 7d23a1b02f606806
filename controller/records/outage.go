package records

import (
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// Outage says which request has taken a guest out of service for a while. Once that request has ended, the controller brings the guest back.
type Outage struct {
	// Owner is the ID of the request. It is empty if the guest's stop or cordon is meant to last, or cannot be undone.
	Owner string `json:"owner,omitempty"`
	// StoppedAt is when the request stopped the VM or its k3s. It is zero if the request has only cordoned the Node, or has started the VM again.
	StoppedAt time.Time `json:"stoppedAt,omitzero"`
}

// EndOutage records that nothing is left to undo for a guest, unless another request owns the guest by now.
func EndOutage(guest, owner string) Write {
	return Update(guest, func(rec *Guest) {
		if rec.Outage.Owner == owner {
			rec.Outage = Outage{}
		}
	})
}

// TakeOverStop makes a request the owner of a guest that another request has stopped.
func TakeOverStop(guest, owner string, now time.Time) Write {
	return Update(guest, func(rec *Guest) { rec.Outage = Outage{Owner: owner, StoppedAt: now} })
}

// recordOutage returns what must be stored about the outage of a guest before a step is sent.
func (r *Run) recordOutage(s *homelabv1.Step, known Lookup, now time.Time) []Write {
	rec, recorded := known(s.GetGuest())
	isDrain := s.GetAction() == homelabv1.Action_ACTION_DRAIN
	if !recorded || (!isDrain && !isStop(s) && !IsRemovalStep(s)) {
		return nil
	}

	var outage Outage
	if !IsRemovalStep(s) && r.isTemporary(s, rec) {
		outage = Outage{Owner: r.purpose.Owner, StoppedAt: now}
		if isDrain {
			outage.StoppedAt = rec.Outage.StoppedAt
		}
	}
	if outage == rec.Outage {
		return nil
	}
	return []Write{Update(s.GetGuest(), func(rec *Guest) { rec.Outage = outage })}
}

// isTemporary reports whether a drain or a stop only prepares something else, and a start and an uncordon would undo it.
func (r *Run) isTemporary(s *homelabv1.Step, rec Guest) bool {
	steps := r.byGuest[s.GetGuest()]
	at := max(0, slices.IndexFunc(steps, func(other *homelabv1.Step) bool { return other.GetId() == s.GetId() }))
	wasOff := r.VM(s).GetPower() == homelabv1.Power_POWER_STOPPED && rec.Outage.Owner == ""
	switch {
	case r.purpose.Owner == "", s.GetKeepsData(), s.GetLeavesFirst(), slices.ContainsFunc(steps[:at], IsRemovalStep):
		return false
	case slices.ContainsFunc(steps, action.IsOfMove):
		return true
	}
	return !wasOff && slices.ContainsFunc(steps[at:], endsOutage)
}

func isStop(s *homelabv1.Step) bool {
	return s.GetAction() == homelabv1.Action_ACTION_STOP || s.GetAction() == homelabv1.Action_ACTION_HALT
}

// endsOutage reports whether a step brings a guest back, or takes it away for good.
func endsOutage(s *homelabv1.Step) bool {
	switch s.GetAction() {
	case homelabv1.Action_ACTION_START, homelabv1.Action_ACTION_BOOT, homelabv1.Action_ACTION_JOIN, homelabv1.Action_ACTION_UNCORDON:
		return true
	default:
		return IsRemovalStep(s)
	}
}

// IsRemovalStep reports whether a step takes something from a guest that a start does not bring back.
func IsRemovalStep(s *homelabv1.Step) bool {
	switch s.GetAction() {
	case homelabv1.Action_ACTION_LEAVE, homelabv1.Action_ACTION_CLEAN, homelabv1.Action_ACTION_DESTROY:
		return true
	case homelabv1.Action_ACTION_DETACH:
		return !s.GetRestarts()
	default:
		return action.VariantOf(s) == action.RestoreSystemDisk
	}
}
