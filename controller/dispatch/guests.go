package dispatch

import (
	"context"
	"maps"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// guestRecords caches the records of the guests during a run, and writes changes through to the store.
type guestRecords struct {
	run    *run
	byName lockedMap[records.Guest]
}

func newGuestRecords(r *run) *guestRecords {
	return &guestRecords{run: r, byName: lockedMap[records.Guest]{m: maps.Clone(r.state.Guests)}}
}

func (g *guestRecords) get(name string) records.Guest { return g.byName.get(name) }

func (g *guestRecords) lookup(name string) (records.Guest, bool) { return g.byName.lookup(name) }

func (g *guestRecords) all() map[string]records.Guest { return g.byName.clone() }

// recordStepStart stores what must be known before a step is sent, and returns the guest's record.
func (g *guestRecords) recordStepStart(ctx context.Context, s *homelabv1.Step, b records.StepInput) (records.Guest, error) {
	writes, err := g.run.RecordStepStart(s, g.lookup, b)
	if err == nil {
		err = g.write(ctx, writes...)
	}
	return g.get(s.GetGuest()), err
}

// write stores writes, in order.
func (g *guestRecords) write(ctx context.Context, writes ...records.Write) error {
	for _, w := range writes {
		rec, ok, err := g.run.fleet.Store.Guests.Write(ctx, g.run.lock, w)
		switch {
		case err != nil:
			return err
		case ok:
			g.byName.set(w.Guest, rec)
		default:
			g.byName.delete(w.Guest)
		}
	}
	return nil
}

// progress holds what this run has done to each guest so far. It is not stored.
type progress struct {
	newUUIDs lockedMap[string] // assigned before a create is sent
	created  lockedMap[bool]
	started  lockedMap[bool]
	soaked   lockedMap[bool] // the guest stayed healthy during its update
}

// newGuests returns the guests whose VMs this run has created, or is creating. A VM whose uuid this run assigned
// cannot have existed before.
func (p *progress) newGuests() map[string]bool {
	guests := p.created.clone()
	for guest := range p.newUUIDs.clone() {
		guests[guest] = true
	}
	return guests
}
