package records

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
)

// Move is what is known of a guest's move through the backup storage.
type Move struct {
	// ID is random, and new for each stop of the VM. It is empty if the last stop had another reason.
	ID string `json:"id,omitempty"`
	// Onboot is the setting that the VM had at that stop.
	Onboot bool `json:"onboot,omitempty"`
	// OnbootOff is true while the move keeps the original VM from starting with its host, which could bring it up beside its copy.
	OnbootOff bool `json:"onbootOff,omitempty"`
	// Copy is recorded before its restore begins, and until it is retired or has become the guest.
	Copy MoveCopy `json:"copy,omitzero"`
}

// MoveCopy is the VM that a move restores on the new host.
type MoveCopy struct {
	Host string `json:"host"`
	VMID int32  `json:"vmid"`
	UUID string `json:"uuid"`
	// Tag is that of the archive.
	Tag string `json:"tag"`
	// MoveID is the ID of the stop during which that archive was made.
	MoveID string `json:"moveID,omitempty"`
}

// VMIn returns the copy in the observation of its host, or nil.
func (c MoveCopy) VMIn(o *homelabv1.Observation) *homelabv1.VirtualMachine {
	return Guest{VMID: c.VMID, UUID: c.UUID}.VMIn(o)
}

// IsStoppedForMove reports whether a move has stopped the guest, and the guest was not seen running since.
func (r Guest) IsStoppedForMove() bool { return r.StoppedByHomelab && r.Move.ID != "" }

// HasCopyOfThisStop reports whether the copy of the guest's move was made after the original was last seen running.
func (r Guest) HasCopyOfThisStop() bool {
	return r.IsStoppedForMove() && r.Move.Copy.MoveID == r.Move.ID
}

// RecordVMRestore returns what must be stored before the restore of a VM. A lost VM may take the place where a move has left no copy.
func RecordVMRestore(s *homelabv1.Step) Write {
	return Update(s.GetGuest(), func(rec *Guest) {
		switch c := rec.Move.Copy; {
		case action.IsOfMove(s):
			rec.Move.Copy = MoveCopy{Host: s.GetHost(), VMID: s.GetVmid(), UUID: s.GetUuid(), Tag: s.GetMoveTag(), MoveID: rec.Move.ID}
		case c.Host == s.GetHost() && c.VMID == s.GetVmid():
			rec.Move.Copy = MoveCopy{}
		}
	})
}

// forgetMissingCopy forgets a copy whose restore has failed, so that no later VM in its place is taken for it.
func (r *Guest) forgetMissingCopy(hosts map[string]*homelabv1.Observation) {
	o := hosts[r.Move.Copy.Host]
	hasVMID := slices.ContainsFunc(o.GetVms(), func(vm *homelabv1.VirtualMachine) bool { return vm.GetVmid() == r.Move.Copy.VMID })
	mayRestore := slices.ContainsFunc(o.GetSteps(), (*homelabv1.StepInFlight).GetLong)
	if fact.IsYes(o.GetVmsKnown()) && !hasVMID && !mayRestore {
		r.Move.Copy = MoveCopy{}
	}
}

// recordRetirement records that the copy has replaced the guest's VM, or else that the copy was given up.
func recordRetirement(s *homelabv1.Step) Write {
	return Update(s.GetGuest(), func(rec *Guest) {
		if s.GetTarget() == "" {
			rec.Move.Copy = MoveCopy{}
			return
		}
		rec.MovedFrom = s.GetHost()
		rec.Host = s.GetTarget()
	})
}

// endMove records that the copy is the guest. Its restore has lost no data, so that restore needs no settling.
func (r *Guest) endMove(vm *homelabv1.VirtualMachine) {
	r.Move = Move{}
	r.SettledRestore = vm.GetLastRestore().AsTime()
}
