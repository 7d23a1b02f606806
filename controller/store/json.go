package store

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/errdefs"
)

// decode parses a value as JSON. A missing key gives the zero value.
func decode[T any](v value) (record T, err error) {
	if v.rev == 0 {
		return record, nil
	}
	if err := json.Unmarshal(v.data, &record); err != nil {
		var zero T
		return zero, fmt.Errorf("store: %s: %w", v.key, err)
	}
	return record, nil
}

// getJSON reads a key, and reports whether it exists.
func (d *db) getJSON[T any](ctx context.Context, name string) (record T, found bool, err error) {
	v, err := d.get(ctx, name)
	if err == nil {
		record, err = decode[T](v)
	}
	return record, err == nil && v.rev != 0, err
}

// getOrZero reads a key. A missing key gives the zero value.
func (d *db) getOrZero[T any](ctx context.Context, name string) (T, error) {
	record, _, err := d.getJSON[T](ctx, name)
	return record, err
}

// replaceJSON writes a key if it has not changed since old was read, and reports whether it did.
func (d *db) replaceJSON(ctx context.Context, what string, old value, record any) (bool, error) {
	data, err := json.Marshal(record)
	if err != nil {
		return false, fmt.Errorf("store: %s: %w", old.key, err)
	}
	return d.commitIfUnchanged(ctx, what, old, d.put(old.key, data))
}

// putJSON writes a key, unless the lock is lost. lock may be nil.
func (d *db) putJSON(ctx context.Context, lock *Lock, name string, record any) error {
	data, err := json.Marshal(record)
	if err != nil {
		return fmt.Errorf("store: %s: %w", name, err)
	}
	return d.putLocked(ctx, lock, name, data)
}

// listRecords reads and parses all keys with a prefix, in order.
func (d *db) listRecords[T any](ctx context.Context, prefix string, parse func(value) (T, error), opts ...clientv3.OpOption) ([]T, error) {
	values, _, err := d.list(ctx, prefix, opts...)
	if err != nil {
		return nil, err
	}
	return parseAll(values, parse)
}

func parseAll[T any](values []value, parse func(value) (T, error)) (all []T, err error) {
	all = make([]T, len(values))
	for i, v := range values {
		if all[i], err = parse(v); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// mapJSON reads all keys with a prefix into a map, whose keys lack that prefix.
func (d *db) mapJSON[T any](ctx context.Context, prefix string) (map[string]T, error) {
	values, _, err := d.list(ctx, prefix)
	if err != nil {
		return nil, err
	}
	all := make(map[string]T, len(values))
	for _, v := range values {
		if all[strings.TrimPrefix(v.key, prefix)], err = decode[T](v); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// changeAttempts is how often a change is tried when it conflicts with concurrent writes.
const changeAttempts = 16

// changeJSON reads a key, applies change, and writes the result. It starts again after a concurrent write. found
// tells change whether the key exists.
func (d *db) changeJSON[T any](ctx context.Context, name string, change func(v *T, found bool) error) (T, error) {
	var zero T
	for range changeAttempts {
		old, err := d.get(ctx, name)
		if err != nil {
			return zero, err
		}
		v, err := decode[T](old)
		if err != nil {
			return zero, err
		}

		if err := change(&v, old.rev != 0); err != nil {
			return zero, err
		}
		ok, err := d.replaceJSON(ctx, "write "+name, old, v)
		if err != nil {
			return zero, err
		}
		if ok {
			return v, nil
		}
	}
	return zero, errdefs.Errorf(errdefs.ErrBusy, "store: somebody else keeps changing %s", name)
}
