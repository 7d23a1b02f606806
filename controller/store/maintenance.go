package store

import (
	"context"
	"errors"
	"reflect"

	"github.com/homeiac/homelab/controller/records"
)

const maintenancePrefix = "maintenance/"

// MaintenanceTable holds the outcome of each machine's last update or reboot, for all Specs.
type MaintenanceTable struct{ db *db }

// All returns the records.
func (t MaintenanceTable) All(ctx context.Context) (map[records.Machine]records.Maintenance, error) {
	byKey, err := t.db.mapJSON[records.Maintenance](ctx, maintenancePrefix)
	all := make(map[records.Machine]records.Maintenance, len(byKey))
	for key, m := range byKey {
		all[records.Machine(key)] = m
	}
	return all, err
}

var errUnchanged = errors.New("unchanged")

// Change stores what change makes of a record, if that differs. It needs no lock, and may call change several times.
func (t MaintenanceTable) Change(ctx context.Context, of records.Machine, change func(*records.Maintenance)) error {
	_, err := t.db.changeJSON(ctx, maintenancePrefix+string(of), func(m *records.Maintenance, _ bool) error {
		old := *m
		change(m)
		if reflect.DeepEqual(old, *m) {
			return errUnchanged
		}
		return nil
	})
	if errors.Is(err, errUnchanged) {
		return nil
	}
	return err
}

// Rename gives the record of a machine another name, if there is one.
func (t MaintenanceTable) Rename(ctx context.Context, lock *Lock, from, to records.Machine) error {
	key := maintenancePrefix + string(from)
	old, err := t.db.get(ctx, key)
	if err != nil || old.rev == 0 {
		return err
	}
	return t.db.commitLocked(ctx, lock, "rename "+key, t.db.put(maintenancePrefix+string(to), old.data), t.db.delete(key))
}

// Forget deletes the record of a deleted machine, unless that record blocks package versions.
func (t MaintenanceTable) Forget(ctx context.Context, of records.Machine) error {
	key := maintenancePrefix + string(of)
	m, found, err := t.db.getJSON[records.Maintenance](ctx, key)
	if err != nil || !found || !m.BlockedVersions().IsZero() {
		return err
	}
	return t.db.deleteKeys(ctx, nil, "forget "+key, key)
}
