package engine

import (
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
)

// forgetDeletedGuests drops the records of deleted guests once nothing is left of them, even if their VMs were gone
// before the run.
func (r *run) forgetDeletedGuests(w fleet.State) {
	dropped := false
	for name := range w.Guests {
		if r.req.Spec.Guests[name] == nil && !w.Specs.OfAnother(name) {
			dropped = true
		}
	}
	if !dropped {
		return
	}
	for _, g := range r.fleet.Assess(r.req.Spec, w).ObsoleteRecords() {
		if err := r.write(r.life, w, records.Delete(g.Name)); err != nil {
			r.fleet.Log.Warn("deleted guest not forgotten", "guest", g.Name, "error", err)
		}
	}
}

// forgetMaintenance drops the maintenance records of deleted machines. A record that blocks package versions stays until a run lifts the block.
func (r *run) forgetMaintenance(w fleet.State) {
	for machine := range w.Maintenance {
		if !r.isDeleted(w, machine) {
			continue
		}
		if err := r.fleet.Store.Maintenance.Forget(r.life, machine); err != nil {
			r.fleet.Log.Warn("maintenance record not deleted", "machine", machine, "error", err)
		}
	}
}

func (r *run) isDeleted(w fleet.State, machine records.Machine) bool {
	name := machine.Name()
	if machine.IsHost() {
		return w.Removed[name]
	}
	if rec := w.Guests[name]; rec.UUID != "" { // retained data disks leave a record without a VM
		return rec.Deleted
	}
	return r.req.Spec.Guests[name] == nil && !w.Specs.OfAnother(name)
}
