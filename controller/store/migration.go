package store

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/spec"
)

// migration converts the records of earlier releases, so that no other code has to know their forms.
//
// It runs at each start and after each import, because a controller that was rolled back writes the old forms again. So each
// step must be repeatable. Other controllers may use the same etcd meanwhile, so each write is a compare-and-swap.
type migration struct {
	db      *db
	specs   SpecTable
	parsed  map[SpecID]*spec.Spec // nil until a step needs the Specs
	changed int                   // the number of records that were rewritten
}

// migrate checks the store's format, and runs the migration.
func (d *db) migrate(ctx context.Context) error {
	if err := d.claimFormat(ctx); err != nil {
		return err
	}

	m := &migration{db: d, specs: newSpecTable(d)}
	for _, step := range []func(context.Context) error{
		d.copySetAside, m.redactRecords, m.redactRuns, m.renameSnapshotRuns, m.dropExcusedWorkloads, m.moveWindowFailures, m.copyRebootDeadlines, m.moveGoals,
	} {
		if err := step(ctx); err != nil {
			return fmt.Errorf("migrate the store: %w", err)
		}
	}
	if m.changed == 0 {
		return nil
	}

	d.log.Info("store migrated", "records", m.changed)
	return d.dropRevisions(ctx)
}

// dropRevisions makes the embedded etcd forget the earlier versions of all records. A compaction affects all users of an
// etcd, so that of an external etcd is left to its operator.
func (d *db) dropRevisions(ctx context.Context) error {
	if d.stop == nil {
		return nil
	}

	now, err := d.get(ctx, formatKey)
	if err != nil {
		return err
	}
	if _, err := d.client.Compact(ctx, now.readRev, clientv3.WithCompactPhysical()); err != nil {
		return unavailableError("compact", err)
	}
	return nil
}

// storedSpecs returns the Specs that can be parsed.
func (m *migration) storedSpecs(ctx context.Context) (map[SpecID]*spec.Spec, error) {
	if m.parsed != nil {
		return m.parsed, nil
	}
	all, err := m.specs.All(ctx)
	if err != nil {
		return nil, err
	}

	m.parsed = map[SpecID]*spec.Spec{}
	for _, one := range all.Applied {
		if sp, _ := spec.ParseStored(one.File, one.Text); sp != nil {
			m.parsed[one.ID] = sp
		}
	}
	return m.parsed, nil
}

// conversion returns the new content of a record, or nil if the record needs no change.
type conversion func(v value) ([]byte, error)

// convertJSON returns the conversion that applies change to a JSON record.
func convertJSON[T any](change func(*T)) conversion {
	return func(v value) ([]byte, error) {
		record, err := decode[T](v)
		if err != nil {
			return nil, err
		}

		before, errBefore := json.Marshal(record)
		change(&record)
		after, errAfter := json.Marshal(record)
		if err := errors.Join(errBefore, errAfter); err != nil || bytes.Equal(before, after) {
			return nil, err
		}
		return after, nil
	}
}

// convertMessage returns the conversion that applies change to a proto message.
func convertMessage[M proto.Message](change func(M)) conversion {
	return func(v value) ([]byte, error) {
		var none M
		message, _ := none.ProtoReflect().Type().New().Interface().(M)
		if err := unmarshal(v.data, message); err != nil {
			return nil, err
		}

		before := proto.Clone(message)
		change(message)
		if proto.Equal(before, message) {
			return nil, nil
		}
		return marshal(message)
	}
}

// convertAll converts each record whose key begins with prefix.
func (m *migration) convertAll(ctx context.Context, prefix string, convert conversion) error {
	values, _, err := m.db.list(ctx, prefix)
	if err != nil {
		return err
	}
	for _, v := range values {
		if err := m.convert(ctx, v, convert); err != nil {
			return err
		}
	}
	return nil
}

// convertKey converts one record. It creates a missing record if the conversion changes the zero value.
func (m *migration) convertKey(ctx context.Context, key string, convert conversion) error {
	v, err := m.db.get(ctx, key)
	if err != nil {
		return err
	}
	return m.convert(ctx, v, convert)
}

// convert writes the conversion of v. After a concurrent write, it converts the newer record.
func (m *migration) convert(ctx context.Context, v value, convert conversion) error {
	for range changeAttempts {
		data, err := convert(v)
		if err != nil {
			// One damaged record must not keep the controller from starting. The error could quote the record.
			m.db.log.Warn("record cannot be read, and is not migrated", "key", v.key)
		}
		if data == nil {
			return nil
		}

		written, err := m.db.commitIfUnchanged(ctx, "write "+v.key, v, m.db.put(v.key, data))
		if err != nil {
			return err
		}
		if written {
			m.changed++
			return nil
		}

		v, err = m.db.get(ctx, v.key)
		if err != nil || v.rev == 0 {
			return err
		}
	}
	return errdefs.Errorf(errdefs.ErrBusy, "store: somebody else keeps changing %s", v.key)
}
