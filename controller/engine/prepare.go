package engine

import (
	"context"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/records/correct"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// prepare stores the Spec and what the observation has found, and creates the dispatcher. It needs the
// fleet's lock, and runs before the first step under that lock.
func (sr *stageRun) prepare(ctx context.Context, w fleet.State, p *homelabv1.Plan) (err error) {
	if sr.fence, err = sr.fleet.Fence(ctx, sr.recorder.record.GetRun(), w.Hosts); err != nil {
		return err
	}

	sr.openRecords(w)
	if err := sr.specs.storeSpec(ctx, w, p); err != nil {
		return err
	}
	if sr.recorder.journal.spec == "" && len(w.Others) > 0 { // a new or renamed Spec is stored only now
		if sr.recorder.journal.spec, err = sr.recorder.specNameForFixes(ctx); err != nil {
			return err
		}
	}

	if err := sr.goal.Begin(ctx, *sr.req, w, p); err != nil {
		return err
	}
	if err := sr.specs.assignVersion(ctx, w, p); err != nil {
		return err
	}
	if err := sr.writeGuestRecords(ctx, w, correct.Writes(w.Guests, w.CorrectedGuests, w.FormerNames)...); err != nil {
		return err
	}
	for _, name := range w.CorrectedImages {
		if err := sr.fleet.Store.Images.Put(ctx, sr.lock, sr.specID, w.Images[name]); err != nil {
			return err
		}
	}

	if err := sr.forgetEndedCordons(ctx, w); err != nil {
		return err
	}
	if err := sr.drains.recordDrainStart(ctx, w, p.GetDrain()); err != nil {
		return err
	}
	if err := sr.maintenance.recordRunStart(w, p); err != nil {
		return err
	}

	sr.setUpSteps(ctx, w, p)
	return sr.run.dispatch.RefreshCluster(ctx)
}

// forgetEndedCordons forgets the cordons that somebody else has lifted. Otherwise the record of a cordon that an
// earlier release has left would make the next cordon of that Node count as ours.
func (sr *stageRun) forgetEndedCordons(ctx context.Context, w fleet.State) error {
	for name, rec := range w.Guests {
		if !rec.Cordoned || w.Specs.IsOwnedByOtherSpec(name) {
			continue
		}
		if node := sr.fleet.Assess(sr.req.Spec, w).NodeOf(name); node == nil || node.GetCordoned() {
			continue
		}
		if err := sr.writeGuestRecords(ctx, w, records.MarkUncordoned(name)); err != nil {
			return err
		}
	}
	return nil
}

// writeGuestRecords stores writes to the records of guests, and updates those in w.
func (sr *stageRun) writeGuestRecords(ctx context.Context, w fleet.State, writes ...records.Write) error {
	for _, write := range writes {
		rec, ok, err := sr.fleet.Store.Guests.Write(ctx, sr.lock, write)
		if err != nil {
			return err
		}
		if ok {
			w.Guests[write.Guest] = rec
		}
	}
	return nil
}

// forgetDeletedGuests drops the records of deleted guests once nothing is left of them, even if their VMs were gone
// before the run.
func (sr *stageRun) forgetDeletedGuests(w fleet.State) {
	dropped := false
	for name := range w.Guests {
		if sr.req.Spec.Guests[name] == nil && !w.Specs.IsOwnedByOtherSpec(name) {
			dropped = true
		}
	}
	if !dropped {
		return
	}
	for _, g := range sr.fleet.Assess(sr.req.Spec, w).ObsoleteRecords() {
		if err := sr.writeGuestRecords(sr.life, w, records.Delete(g.Name)); err != nil {
			sr.fleet.Log.Warn("deleted guest not forgotten", "guest", g.Name, "error", err)
		}
	}
}
