package engine

import (
	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/internal/fact"
)

// forgetDeletedGuest drops the record of a deleted guest once its VM is seen to be gone, even if it was gone before
// the run.
func (r *run) forgetDeletedGuest(w fleet.State) {
	op := r.req.Options.Op
	if op == nil || op.Kind != assess.OpDelete || r.req.Spec.Guests[op.Guest] != nil || !r.flawless() {
		return
	}
	rec, ok := w.Guests[op.Guest]
	host := w.Hosts[rec.Host]
	if !ok || rec.Keeper.UUID != "" || !fleet.Answers(host) || !fact.IsYes(host.Observation.GetVmsKnown()) || fleet.VMOf(host, rec) != nil {
		return
	}
	if err := r.fleet.Store.Guests.Forget(r.life, r.lock, op.Guest); err != nil {
		r.fleet.Log.Warn("deleted guest not forgotten", "guest", op.Guest, "error", err)
	}
}
