package store

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/errdefs"
)

// GuestTable holds a record for each guest, and the highest generation that each name had.
type GuestTable struct{ db *db }

// All returns the records of all guests, by name.
func (t GuestTable) All(ctx context.Context) (map[string]records.Guest, error) {
	return t.db.mapJSON[records.Guest](ctx, "guests/")
}

// Generations returns the highest generation of each guest that has or had a record.
func (t GuestTable) Generations(ctx context.Context) (map[string]int32, error) {
	return t.db.mapJSON[int32](ctx, "generations/")
}

// Change applies change to the record of a guest, and stores the result. After a concurrent write, it calls change
// again with the newer record. A new record has its Name set, and a Generation one above the highest that the name
// ever had.
//
// Change returns ErrRefused if the generation decreases, because two VMs could then have the same mark. Generation
// 0 is always allowed: it belongs to an adopted VM, which has its own uuid, and counting restarts from it. If lock
// is not nil and was lost, Change returns ErrLockLost.
func (t GuestTable) Change(ctx context.Context, lock *Lock, name string, change func(g *records.Guest) error) (records.Guest, error) {
	return t.change(ctx, lock, name, false, change)
}

// Put stores the record of a VM that exists. It accepts any generation: the VM may be older than the name's last one,
// because it was restored from a backup or had another name.
func (t GuestTable) Put(ctx context.Context, lock *Lock, rec records.Guest) error {
	_, err := t.change(ctx, lock, rec.Name, true, func(g *records.Guest) error {
		*g = rec
		return nil
	})
	return err
}

// Write carries out a write, and returns the record afterwards. ok is false if there is none.
func (t GuestTable) Write(ctx context.Context, lock *Lock, w records.Write) (rec records.Guest, ok bool, err error) {
	switch {
	case w.Change != nil:
		rec, err = t.Change(ctx, lock, w.Guest, w.Change)
		return rec, true, err
	case w.Put != nil:
		return *w.Put, true, t.Put(ctx, lock, *w.Put)
	}
	return rec, false, t.Delete(ctx, lock, w.Guest)
}

func (t GuestTable) change(ctx context.Context, lock *Lock, name string, exists bool, change func(g *records.Guest) error) (records.Guest, error) {
	record := "guests/" + name
	counter := "generations/" + name
	for range changeAttempts {
		old, err := t.db.get(ctx, record)
		if err != nil {
			return records.Guest{}, err
		}
		last, err := t.db.get(ctx, counter)
		if err != nil {
			return records.Guest{}, err
		}
		highest, err := parseGeneration(last)
		if err != nil {
			return records.Guest{}, err
		}

		g := records.Guest{Name: name, Generation: highest + 1}
		least := max(highest, 1)
		if old.rev != 0 {
			if g, err = decode[records.Guest](old); err != nil {
				return records.Guest{}, err
			}
			least = g.Generation
		}

		if err := change(&g); err != nil {
			return records.Guest{}, err
		}
		if g.Generation < least && g.Generation != 0 && !exists {
			return records.Guest{}, errdefs.Errorf(errdefs.ErrRefused, "store: guest %s had generation %d already, it cannot become %d", name, least, g.Generation)
		}

		data, err := json.Marshal(g)
		if err != nil {
			return records.Guest{}, fmt.Errorf("store: %s: %w", record, err)
		}
		newHighest := strconv.Itoa(int(max(highest, g.Generation)))
		unchanged := lock.withHeldCondition(t.db.unchangedCondition(old), t.db.unchangedCondition(last))
		ok, err := t.db.commit(ctx, "write "+record, unchanged, t.db.put(record, data), t.db.put(counter, []byte(newHighest)))
		if err != nil {
			return records.Guest{}, err
		}
		if ok {
			return g, nil
		}
		if lock.isLost() {
			return records.Guest{}, ErrLockLost
		}
	}
	return records.Guest{}, errdefs.Errorf(errdefs.ErrBusy, "store: somebody else keeps changing %s", record)
}

// Delete removes the record of a guest, but keeps its highest generation.
func (t GuestTable) Delete(ctx context.Context, lock *Lock, name string) error {
	return t.db.deleteKeys(ctx, lock, "forget guest "+name, "guests/"+name)
}

func parseGeneration(v value) (int32, error) {
	if v.rev == 0 {
		return 0, nil
	}
	n, err := strconv.ParseInt(string(v.data), 10, 32)
	if err != nil {
		return 0, fmt.Errorf("store: %s: %w", v.key, err)
	}
	return int32(n), nil
}
