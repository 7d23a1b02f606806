package records

import (
	"cmp"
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
	// Drains is true from the beginning of a drain until the Node is uncordoned. A drain that fails has cordoned the Node too.
	Drains bool `json:"drains,omitempty"`
	// MayHaveLeft is true if the guest's removal from the cluster has failed with an unknown result.
	MayHaveLeft bool `json:"mayHaveLeft,omitempty"`
	// MayLackDisks is true if the move of the VM's disks to a placeholder VM has failed with an unknown result.
	MayLackDisks bool `json:"mayLackDisks,omitempty"`
	// LastRan is the hardware with which the VM ran, and LastApplied what the Spec had set of it. They are nil unless the stop is for
	// new settings.
	LastRan     *homelabv1.Hardware `json:"lastRan,omitempty"`
	LastApplied *homelabv1.Hardware `json:"lastApplied,omitempty"`
}

// IsOutOfService reports whether a request has stopped the guest or cordoned its Node for a while, and has not undone that.
func (r Guest) IsOutOfService() bool {
	return r.Outage.Owner != "" && (!r.Outage.StoppedAt.IsZero() || r.Cordoned || r.Outage.Drains || r.Move.OnbootOff)
}

// SettingsToRestore returns the hardware that a return gives back to a VM which does not start with its new settings, or nil.
func (r Guest) SettingsToRestore() *homelabv1.Hardware {
	if r.StartFailure == "" {
		return nil
	}
	return r.Outage.LastRan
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
	isChange := s.GetAction() == homelabv1.Action_ACTION_CHANGE && r.restartsForSettings(s.GetGuest())
	if !recorded || (!isDrain && !isChange && !isStop(s) && !IsRemovalStep(s)) {
		return nil
	}

	outage := rec.Outage
	outage.Owner = r.purpose.Owner
	outage.Drains = outage.Drains || isDrain
	if outage.LastRan == nil && r.restartsForSettings(s.GetGuest()) {
		outage.LastRan = cmp.Or(r.VM(s).GetRunningHardware(), r.VM(s).GetHardware())
		outage.LastApplied = rec.LastApplied()
	}

	switch {
	case outage.Owner == "", IsRemovalStep(s), isStop(s) && !r.isTemporary(s, rec):
		outage = Outage{}
	case isStop(s):
		outage.StoppedAt = now
	}
	if outage == rec.Outage {
		return nil
	}
	return []Write{Update(s.GetGuest(), func(rec *Guest) { rec.Outage = outage })}
}

// RegainOutage gives a guest its owner back after a step that was to take something for good has failed. before is the outage when
// that step began. mayHaveRun is false if the step is known to have changed nothing.
func RegainOutage(s *homelabv1.Step, before Outage, mayHaveRun bool, now time.Time) []Write {
	leaves := s.GetAction() == homelabv1.Action_ACTION_LEAVE || s.GetLeavesFirst()
	detaches := s.GetAction() == homelabv1.Action_ACTION_DETACH
	mayBeWhole := !mayHaveRun || leaves || detaches || (isStop(s) && !s.GetKeepsData()) // the return goes by what the hosts show
	if before.Owner == "" || !mayBeWhole || (!isStop(s) && !IsRemovalStep(s)) {
		return nil
	}

	before.MayHaveLeft = mayHaveRun && leaves
	before.MayLackDisks = mayHaveRun && detaches
	if s.GetLeavesFirst() && mayHaveRun {
		before.StoppedAt = now
	}
	return []Write{Update(s.GetGuest(), func(rec *Guest) {
		if rec.Outage.Owner == "" {
			rec.Outage = before
		}
	})}
}

// restartsForSettings reports whether the plan changes a guest's VM, and stops and starts it.
func (r *Run) restartsForSettings(guest string) bool {
	return r.StepOf(guest, homelabv1.Action_ACTION_CHANGE) != nil && r.StepOf(guest, homelabv1.Action_ACTION_STOP) != nil &&
		r.StepOf(guest, homelabv1.Action_ACTION_START) != nil
}

// isTemporary reports whether a stop only prepares something else, and a start would undo it.
func (r *Run) isTemporary(s *homelabv1.Step, rec Guest) bool {
	steps := r.byGuest[s.GetGuest()]
	at := max(0, slices.IndexFunc(steps, func(other *homelabv1.Step) bool { return other.GetId() == s.GetId() }))
	wasOff := r.VM(s).GetPower() == homelabv1.Power_POWER_STOPPED && rec.Outage.StoppedAt.IsZero()
	switch {
	case s.GetKeepsData(), s.GetLeavesFirst(), slices.ContainsFunc(steps[:at], IsRemovalStep):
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

// FindOwned returns the guests that a request has taken out of service, and has not brought back.
func FindOwned(owner string, all map[string]Guest) (names []string) {
	for name, rec := range all {
		if rec.Outage.Owner == owner && rec.IsOutOfService() {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
