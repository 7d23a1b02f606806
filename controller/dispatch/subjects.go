package dispatch

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

// subjects finds the record of the guest that a step is about, and refuses a step that names another VM.
type subjects struct {
	run    *run
	guests *guestRecords
}

// recordForStep returns the record for any step but a create and a rename.
func (su *subjects) recordForStep(s *homelabv1.Step, w fleet.State) (records.Guest, error) {
	if action.Of(s.GetAction()).ThroughServer() {
		return su.recordForClusterStep(s)
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_DESTROY:
		if su.run.Purges(s.GetGuest()) {
			return su.recordForPurge(s, w)
		}
		return su.recordWithVM(s)
	case homelabv1.Action_ACTION_ROLLBACK:
		return su.recordForHalfBuiltVM(s)
	case homelabv1.Action_ACTION_SNIPPET: // the Spec need not give the step's host the guest's networks
		return su.recordForClusterStep(s)
	case homelabv1.Action_ACTION_ADOPT:
		if s.GetVmid() == 0 || s.GetUuid() == "" {
			return records.Guest{}, errdefs.Errorf(errdefs.ErrRefused, "a VM without VMID and uuid cannot be adopted, because homelab could not recognise it later")
		}
		return su.run.AdoptionRecord(s, su.guests.get(s.GetGuest())), nil
	default:
		return su.recordWithVM(s)
	}
}

// recordWithVM returns the record of a guest that has a VM.
func (su *subjects) recordWithVM(s *homelabv1.Step) (records.Guest, error) {
	rec, ok := su.guests.lookup(s.GetGuest())
	if ok && rec.VMID == s.GetVmid() && rec.UUID == s.GetUuid() && rec.UUID != "" {
		rec.Host = s.GetHost() // Proxmox may have moved the VM; the planner found it by its mark
	}

	otherUUID := s.GetUuid() != "" && rec.UUID != s.GetUuid()
	switch {
	case !ok:
		return rec, errdefs.Errorf(errdefs.ErrNotFound, "the controller has no record of guest %s", s.GetGuest())
	case rec.Host != s.GetHost() || rec.VMID != s.GetVmid() || otherUUID:
		return rec, errdefs.Errorf(errdefs.ErrRefused, "guest %s is recorded as VM %d (%s) on %s, but the step is for VM %d (%s) on %s",
			rec.Name, rec.VMID, rec.UUID, rec.Host, s.GetVmid(), s.GetUuid(), s.GetHost())
	case action.Of(s.GetAction()).Disruptive && rec.Generation != s.GetGeneration():
		// A step that was planned for the old generation must never hit the new one.
		return rec, errdefs.Errorf(errdefs.ErrRefused, "guest %s is recorded in generation %d, but the step is for generation %d", rec.Name, rec.Generation, s.GetGeneration())
	}
	return rec, nil
}

// recordForHalfBuiltVM returns the record of an unfinished create. It takes the identity from the intent on the host, because
// the store may no longer know that attempt.
func (su *subjects) recordForHalfBuiltVM(s *homelabv1.Step) (records.Guest, error) {
	rec := su.guests.get(s.GetGuest())
	for _, i := range su.run.state.Hosts[s.GetHost()].Observation.GetIntents() {
		if id := i.GetIdentity(); id.GetVmid() == s.GetVmid() && id.GetGuest() == s.GetGuest() {
			rec.Name = id.GetGuest()
			rec.Host = s.GetHost()
			rec.VMID = id.GetVmid()
			rec.UUID = id.GetUuid()
			rec.Generation = id.GetGeneration()
			return rec, nil
		}
	}
	return rec, errdefs.Errorf(errdefs.ErrRefused, "%s has no record of starting to create %s as VM %d", s.GetHost(), s.GetGuest(), s.GetVmid())
}

// recordForPurge returns the record of a guest that is deleted permanently. Its VM may be gone already, or may never have
// existed; then the step only removes the record.
func (su *subjects) recordForPurge(s *homelabv1.Step, w fleet.State) (records.Guest, error) {
	hasVM := slices.ContainsFunc(w.Hosts[s.GetHost()].Observation.GetVms(), func(vm *homelabv1.VirtualMachine) bool { return vm.GetVmid() == s.GetVmid() })
	rec, known := su.guests.lookup(s.GetGuest())
	recordedElsewhere := known && rec.UUID != "" && rec.Host != s.GetHost()
	if hasVM || recordedElsewhere {
		return su.recordWithVM(s)
	}
	if !known || rec.UUID == "" {
		rec.Name = s.GetGuest()
		rec.Host = s.GetHost()
		rec.VMID = s.GetVmid()
		rec.UUID = s.GetUuid()
		rec.Generation = s.GetGeneration()
	}
	return rec, nil
}

// recordForClusterStep returns the record of the guest that a cluster step or a snippet is about. That guest may be on another
// host, or may no longer exist. For a snapshot that names no guest, it returns the record of the server that takes the snapshot.
func (su *subjects) recordForClusterStep(s *homelabv1.Step) (records.Guest, error) {
	name := cmp.Or(s.GetGuest(), s.GetThrough())
	rec, ok := su.guests.lookup(name)
	if !ok {
		if su.run.sp.Guests[name] == nil {
			return rec, errdefs.Errorf(errdefs.ErrNotFound, "guest %s is neither in the Spec nor in the controller's records", name)
		}
		rec.Name = name
	}
	if s.GetGuest() != "" && s.GetUuid() != "" && rec.UUID != s.GetUuid() {
		return rec, errdefs.Errorf(errdefs.ErrRefused, "guest %s is recorded with uuid %s, but the step is for %s", name, rec.UUID, s.GetUuid())
	}
	return rec, nil
}
