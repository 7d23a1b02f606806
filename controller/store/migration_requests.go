package store

import (
	"context"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/records"
)

// goalSlotKind is the key under which earlier releases stored the one unfinished goal of a Spec.
const goalSlotKind = "goal"

// moveGoals gives each goal of an earlier release its own record.
func (m *migration) moveGoals(ctx context.Context) error {
	values, _, err := m.db.list(ctx, goalSlotKind)
	if err != nil {
		return err
	}

	for _, v := range values {
		g, err := decode[goal.Goal](v)
		if err != nil {
			m.db.log.Warn("record cannot be read, and is not migrated", "key", v.key)
			continue
		}
		if err := m.assignStops(ctx, idOf(v.key), g); err != nil {
			return err
		}
		if err := m.assignDrain(ctx, g); err != nil {
			return err
		}

		moved, err := m.db.commitIfUnchanged(ctx, "move "+v.key, v, m.db.put(goalKey(idOf(v.key), g.ID), v.data), m.db.delete(v.key))
		if err != nil {
			return err
		}
		if moved {
			m.changed++
		}
	}
	return nil
}

// assignStops makes a goal the owner of the temporary stops in its Spec. Other stops get no owner, so that an upgrade starts no guest.
func (m *migration) assignStops(ctx context.Context, id SpecID, g goal.Goal) error {
	specs, err := m.storedSpecs(ctx)
	if err != nil || specs[id] == nil || g.DiscardsCluster() {
		return err
	}

	for _, name := range specs[id].GuestNames() {
		err := m.convertKey(ctx, "guests/"+name, convertJSON(func(rec *records.Guest) {
			isTemporary := rec.IsStoppedForMove() || rec.Lifecycle().Stop == records.StoppedForRestart
			if isTemporary && rec.Outage.Owner == "" {
				rec.Outage = records.Outage{Owner: g.ID, StoppedAt: g.Since}
			}
		}))
		if err != nil {
			return err
		}
	}
	return nil
}

// assignDrain makes an update or a reboot the owner of the drain that it has begun.
func (m *migration) assignDrain(ctx context.Context, g goal.Goal) error {
	if !g.IsMaintenance() || g.Operation.Host == "" {
		return nil
	}
	return m.convertKey(ctx, "drains/"+g.Operation.Host, convertJSON(func(d *records.Drain) {
		if d.ForReboot && d.Owner == "" {
			d.Owner = g.ID
		}
	}))
}
