package engine

import (
	"cmp"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// recordRunEnd stores how the run has left its machines, and returns whether the run is still complete. After a host's
// reboot, that requires the machines to run their updates.
func (mr *maintenanceRecords) recordRunEnd(w fleet.State, p *homelabv1.Plan, complete bool) bool {
	if complete && mr.isAfterHostReboot() && len(goal.Blockers(p)) == 0 {
		complete = mr.verifyReturnedMachines(w)
	}
	sawNothingNew := len(p.GetSteps()) == 0 && !mr.req.Is(assess.OpHealthCheck)
	if sawNothingNew || mr.req.Options.Op.Reboot() != nil {
		return complete
	}
	w.Request.Inspection = assess.Inspection{} // it is from before the steps
	if err := mr.fleet.StoreOutcomes(mr.life, mr.req.Spec, w); err != nil {
		mr.log.Warn("outcome of maintenance not stored", "error", err)
	}
	return complete
}

// verifyReturnedMachines reports whether the host that is back, or in the next stage its guests, run what was installed.
func (mr *maintenanceRecords) verifyReturnedMachines(w fleet.State) bool {
	op := mr.req.Options.Op
	var machines []records.Machine
	if op.Is(assess.OpUndrain) {
		machines = append(machines, records.HostMachine(op.Host))
	}
	for _, name := range op.NamedGuests() {
		if guest := records.GuestMachine(name); w.Maintenance[guest].State != records.UpdateFailed { // that is an earlier failure
			machines = append(machines, guest)
		}
	}

	ok := true
	for _, machine := range machines {
		err := mr.checkUpdateActive(machine)
		if err == nil {
			continue
		}

		ok = false
		text := "the update of " + machine.Name() + " is incomplete, so no other host is changed: " + err.Error()
		mr.progress.updateSummary(func(sum *homelabv1.Summary) {
			sum.Refused++
			mr.progress.incompleteReason = cmp.Or(mr.progress.incompleteReason, text)
		})
		mr.progress.emit(&homelabv1.Event{
			Kind: homelabv1.EventKind_EVENT_KIND_NOTE, Host: op.Host, Note: noteName(homelabv1.NoteKind_NOTE_KIND_REFUSED),
			Text: text, WaysOut: remediation.ToProtos(remediation.FixesIn(err)),
		})
	}
	return ok
}

// checkUpdateActive returns an error unless a machine that has booted runs what was installed.
func (mr *maintenanceRecords) checkUpdateActive(machine records.Machine) error {
	all, err := mr.table.All(mr.life)
	if err != nil || all[machine].Trial.IsZero() {
		return err
	}
	pk, err := mr.readPackages(machine)
	if err != nil {
		return err
	}

	var seen records.Maintenance
	err = mr.change(machine, func(m *records.Maintenance) {
		seen = m.Observe(records.MachineObservation{Works: true, Packages: pk, System: m.System}, mr.now())
		if machine.IsHost() || seen.State == records.UpdateFailed { // a guest has further checks to pass
			*m = seen
		}
	})

	switch {
	case err != nil:
		return err
	case seen.State == records.UpdateFailed:
		return remediation.Errorf("%s\n%v", seen.Failure, remediation.Status.To("to see what is needed"))
	case pk.GetRebootNeeded() != "":
		return remediation.Errorf("a reboot is still required: %s\n%v", pk.GetRebootNeeded(), remediation.Update.To("to finish the update", machine.Name()))
	}
	return nil
}

// readPackages inspects a machine, and retries for Timing.ResponseTimeout.
func (mr *maintenanceRecords) readPackages(machine records.Machine) (pk *homelabv1.Packages, err error) {
	name := machine.Name()
	ask := fleet.Machines{Guests: []string{name}}
	if machine.IsHost() {
		ask = fleet.Machines{Hosts: []string{name}, HostPackages: true}
	}

	answered := wait.Until(mr.life, mr.timing.Poll, mr.timing.ResponseTimeout, func() bool {
		var found assess.Inspection
		found, err = mr.fleet.Inspect(mr.life, ask)
		pk = cmp.Or(found.Guests[name], found.Hosts[name].GetPackages())
		return err != nil || pk.GetManager() != ""
	})
	if !answered {
		why := cmp.Or(pk.GetKnown().GetReason(), "the host agent does not respond")
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "cannot check whether the update is active: %s", why)
	}
	return pk, err
}

// forgetDeletedMachines drops the maintenance records of deleted machines. A record that blocks package versions stays until a run lifts the block.
func (mr *maintenanceRecords) forgetDeletedMachines(w fleet.State) {
	for machine := range w.Maintenance {
		if !mr.isDeleted(w, machine) {
			continue
		}
		if err := mr.table.Forget(mr.life, machine); err != nil {
			mr.log.Warn("maintenance record not deleted", "machine", machine, "error", err)
		}
	}
}

func (mr *maintenanceRecords) isDeleted(w fleet.State, machine records.Machine) bool {
	name := machine.Name()
	if machine.IsHost() {
		return w.Removed[name]
	}
	if rec := w.Guests[name]; rec.UUID != "" { // retained data disks leave a record without a VM
		return rec.Lifecycle().VM == records.VMDeleted
	}
	return mr.req.Spec.Guests[name] == nil && !w.Specs.IsOwnedByOtherSpec(name)
}
