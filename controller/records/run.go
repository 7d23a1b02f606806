package records

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/spec"
)

// Change changes a record in place. The store may call it several times, each time with the newest record.
type Change func(*Guest) error

// Write is one write to the records. With neither Change nor Put, it forgets the guest's record.
type Write struct {
	Guest  string
	Change Change
	// Put is the whole record of a VM that exists.
	Put *Guest
}

// Update returns the write of a change that cannot fail.
func Update(guest string, change func(*Guest)) Write {
	return Write{Guest: guest, Change: func(rec *Guest) error {
		change(rec)
		return nil
	}}
}

// Put returns the write of a whole record.
func Put(rec Guest) Write { return Write{Guest: rec.Name, Put: &rec} }

// Delete returns the write that removes a record.
func Delete(guest string) Write { return Write{Guest: guest} }

// Lookup returns a guest's present record, and whether it has one.
type Lookup func(guest string) (Guest, bool)

// Purpose is what a person asked of a run. It is zero for an apply.
type Purpose struct {
	Operation bool     // the run is no apply
	Deleted   []string // the guests that a person deletes
	Destroys  bool     // it destroys all guests
	Removes   bool     // it takes a node out of the cluster
	Reboots   bool     // it stops guests for their host's reboot
	Returns   bool     // it brings back what an ended request has taken out of service
	// Owner is the ID of the request. It is empty if no stop of the run may be undone by a start alone.
	Owner string
}

// Run holds all that the effects of a run's steps on the records depend on. It does not change after NewRun.
type Run struct {
	sp        *spec.Spec
	fleet     string
	purpose   Purpose
	hosts     map[string]*homelabv1.Observation
	byGuest   map[string][]*homelabv1.Step
	recreated map[string]bool
}

// NewRun describes a run of the fleet with that name. hosts are the observations when it began.
func NewRun(fleet string, sp *spec.Spec, purpose Purpose, steps []*homelabv1.Step, hosts map[string]*homelabv1.Observation) *Run {
	r := &Run{sp: sp, fleet: fleet, purpose: purpose, hosts: hosts, byGuest: map[string][]*homelabv1.Step{}, recreated: map[string]bool{}}
	for _, s := range steps {
		r.byGuest[s.GetGuest()] = append(r.byGuest[s.GetGuest()], s)
	}
	for guest := range r.byGuest {
		r.recreated[guest] = r.StepOf(guest, homelabv1.Action_ACTION_DESTROY) != nil && r.StepOf(guest, homelabv1.Action_ACTION_CREATE) != nil
	}
	return r
}

// StepOf returns the plan's step with an action for a guest, or nil.
func (r *Run) StepOf(guest string, a homelabv1.Action) *homelabv1.Step {
	for _, s := range r.byGuest[guest] {
		if s.GetAction() == a {
			return s
		}
	}
	return nil
}

// Recreates reports whether the plan destroys a guest and creates it again.
func (r *Run) Recreates(guest string) bool { return r.recreated[guest] }

// Purges reports whether the run deletes the guest together with its record. A guest that the Spec still names
// keeps its record: it is created again, with the MACs that its old system disk knows.
func (r *Run) Purges(guest string) bool {
	byApply := !r.purpose.Operation && r.StepOf(guest, homelabv1.Action_ACTION_DESTROY) != nil
	return r.sp.Guests[guest] == nil && (byApply || slices.Contains(r.purpose.Deleted, guest))
}

// VM returns a step's VM as it was when the run began, or nil if it did not exist.
func (r *Run) VM(s *homelabv1.Step) *homelabv1.VirtualMachine {
	return Guest{VMID: s.GetVmid(), UUID: s.GetUuid()}.VMIn(r.hosts[s.GetHost()])
}

// PlaceholderVM is like VM, but returns the placeholder VM or rollback-disk VM that a step names.
func (r *Run) PlaceholderVM(s *homelabv1.Step) *homelabv1.VirtualMachine {
	return Guest{VMID: s.GetHolderVmid(), UUID: s.GetHolderUuid()}.VMIn(r.hosts[s.GetHost()])
}

// RenamesPlaceholder reports whether a step renames a placeholder VM or a rollback-disk VM.
func RenamesPlaceholder(s *homelabv1.Step) bool {
	return action.VariantOf(s) == action.RenamePlaceholder
}
