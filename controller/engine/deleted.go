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
