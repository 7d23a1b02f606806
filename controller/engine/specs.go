package engine

import (
	"context"
	"encoding/json"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// specRecords stores what a run changes about its Spec: the text, the automatically assigned values, and the cluster's lifecycle.
type specRecords struct {
	fleet    *fleet.Fleet
	life     context.Context
	lock     *store.Lock
	req      *request.Stage
	specID   store.SpecID
	progress *progress

	discardMu     sync.Mutex // held by markRestoreStarted
	versionBefore string     // the assigned k3s version that this run has replaced, or empty
}

// storeSpec stores the Spec of an apply, unless the plan refuses the Spec. Then it adds a note to the plan.
func (sr *specRecords) storeSpec(ctx context.Context, w fleet.State, p *homelabv1.Plan) error {
	sp := sr.req.Spec
	table := sr.fleet.Store.Specs
	var updates []store.Spec
	if record, ok := w.Specs.OwnersToRecord(); ok {
		updates = append(updates, record)
	}

	own := w.Specs.Own
	hasNews := len(sr.req.Text) > 0 || p.GetSpecChange() != nil || own.Destroyed || own.Recovered
	refused := p.GetSpecChange().GetRefused()
	if refused {
		p.Notes = append(p.Notes, blocker.Warning("this Spec was refused and is not stored; the last applied Spec stays in effect").Note("", ""))
	}

	stores := sr.req.StoresSpec(p) && hasNews && !refused
	if stores {
		updates = append(updates, w.Specs.RecordsAfterRelease(sp)...)
	}

	for _, record := range updates {
		if err := table.Put(ctx, sr.lock, record); err != nil {
			return err
		}
	}
	if !stores {
		return nil
	}

	record, err := sr.specRecord(w)
	if err != nil {
		return err
	}
	if sr.req.BecomesDefault() || w.Specs.TakesDefault() {
		err = table.PutDefault(ctx, sr.lock, record, w.Specs.DefaultSetBy(sr.req.By, record.ID))
	} else {
		err = table.Put(ctx, sr.lock, record)
	}
	if err != nil {
		return err
	}

	for _, gone := range w.Specs.SupersededSpecs(sp) {
		if err := table.Delete(ctx, sr.lock, gone.ID); err != nil {
			return err
		}
	}
	return nil
}

// specRecord returns the record of the request's Spec.
func (sr *specRecords) specRecord(w fleet.State) (record store.Spec, err error) {
	now := sr.fleet.Now().UTC()
	record = w.Specs.Record(sr.req.Spec, now)
	record.Destroyed = false
	record.Recovered = false

	if len(sr.req.Text) > 0 {
		record.File = sr.req.File
		record.Text = sr.req.Text
		record.Choices = nil
		record.By = sr.req.By
		record.At = now
	}
	if sr.req.Defaulting != nil {
		record.Choices, err = json.Marshal(sr.req.Defaulting.Choices)
	}
	return record, err
}

// changeSpec changes the stored record of the run's Spec, if it has one. change reports whether it has changed anything.
func (sr *specRecords) changeSpec(ctx context.Context, change func(*store.Spec) bool) error {
	set, err := sr.fleet.Specs(ctx)
	if err != nil {
		return err
	}

	for _, one := range set.All {
		record := one.Spec
		if one.ID != sr.specID || !one.IsStored() || !change(&record) {
			continue
		}
		if record.Destroyed && !one.Destroyed && !one.Temporary() {
			return sr.fleet.Store.Specs.PutDefault(ctx, sr.lock, record, set.DefaultWithout(sr.req.By, one))
		}
		return sr.fleet.Store.Specs.Put(ctx, sr.lock, record)
	}
	return nil
}

// recordResult records that the run has destroyed its Spec, or has repaired what a restore left. It also forgets the Specs of
// which nothing is left.
func (sr *specRecords) recordResult() {
	if sr.req.Unattended || !sr.progress.isFlawless() {
		return
	}

	err := sr.changeSpec(sr.life, func(record *store.Spec) bool {
		destroyed := sr.req.Is(assess.OpDestroy) && !record.Destroyed
		repaired := sr.req.Options.Op == nil && record.DiscardedFor != ""
		if destroyed {
			record.Destroyed = true
		}
		if repaired {
			record.DiscardedFor = ""
		}
		return destroyed || repaired
	})

	if err == nil && !sr.req.IsSelftest() {
		err = sr.forgetEndedSpecs(sr.life)
	}
	if err != nil {
		sr.fleet.Log.Warn("state of the Spec not stored", "error", err)
	}
}

func (sr *specRecords) forgetEndedSpecs(ctx context.Context) error {
	set, err := sr.fleet.Specs(ctx)
	if err != nil || len(set.All) < 2 {
		return err
	}
	for _, h := range sr.fleet.Observer.All() {
		if h.Observation == nil && h.State != homelabv1.HostState_HOST_STATE_DISABLED {
			return nil // it may retain disks of such a Spec
		}
	}

	mem, err := sr.fleet.ReadRecords(ctx, sr.req.Spec)
	if err != nil {
		return err
	}
	for _, ended := range mem.Specs.EndedSpecs(sr.fleet.Now()) {
		if err := sr.fleet.Store.Specs.Delete(ctx, sr.lock, ended.ID); err != nil {
			return err
		}
		sr.progress.reportNote("", homelabv1.NoteKind_NOTE_KIND_INFO, "Spec "+ended.Name+" has no resources left, and was removed")
	}
	return nil
}

// forgetSelftest removes the temporary Spec once a run has destroyed all of it. Its guests never come back, so their records go
// too. The journal must be closed, because it writes some of those.
func (sr *specRecords) forgetSelftest(w fleet.State) {
	destroysAll := sr.req.Is(assess.OpDestroy) && sr.req.Options.Op.All
	if !destroysAll || !sr.req.IsSelftest() || !sr.progress.isFlawless() {
		return
	}
	owner := store.Owner{ID: sr.specID, Guests: slices.Concat(sr.req.Spec.GuestNames(), w.Specs.Own.Guests())}
	if err := sr.fleet.Store.Specs.DeleteWithGuests(sr.life, sr.lock, owner); err != nil {
		sr.fleet.Log.Warn("selftest not forgotten", "error", err)
	}
}
