package store

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/errdefs"
)

// keepGuestEvents is how many entries of one guest's event log are kept.
const keepGuestEvents = 200

// GuestEvent is one line of a guest's event log.
type GuestEvent struct {
	At time.Time `json:"at"`
	// Kind is seen, planned, done, failed, skipped, refused or parked (repair is suspended).
	Kind string `json:"kind"`
	Text string `json:"text"`
	// Run is the number of the run that wrote the entry, or 0.
	Run int64 `json:"run,omitempty"`
	// State holds the observed health and signal, so that the next entry is only written after a change. It may be
	// empty.
	State string `json:"state,omitempty"`
}

func guestEventPrefix(guest string) string { return "why/" + guest + "/" }
func guestEventKey(guest string, n int64) string {
	return fmt.Sprintf("%s%012d", guestEventPrefix(guest), n)
}

// GuestEventTable holds the event log of each guest, which hlctl why prints.
type GuestEventTable struct{ db *db }

// Append adds an entry to a guest's event log, and drops the oldest entries.
func (t GuestEventTable) Append(ctx context.Context, guest string, e GuestEvent) error {
	data, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("store: story of %s: %w", guest, err)
	}

	for range changeAttempts {
		n, err := t.db.nextNumber(ctx, guestEventPrefix(guest))
		if err != nil {
			return err
		}

		key := guestEventKey(guest, n)
		ops := []clientv3.Op{t.db.put(key, data)}
		if n > keepGuestEvents {
			ops = append(ops, t.db.deleteRange(guestEventPrefix(guest), guestEventKey(guest, n-keepGuestEvents+1)))
		}
		ok, err := t.db.commitIfUnchanged(ctx, "write "+key, value{key: key}, ops...)
		if err != nil || ok {
			return err
		}
	}
	return errdefs.Errorf(errdefs.ErrBusy, "store: somebody else keeps writing the history of %s", guest)
}

// Latest returns the last limit entries of a guest's event log, oldest first. With a limit of 0, it returns all
// entries.
func (t GuestEventTable) Latest(ctx context.Context, guest string, limit int) ([]GuestEvent, error) {
	entries, err := t.db.listRecords(ctx, guestEventPrefix(guest), decode[GuestEvent])
	if err != nil {
		return nil, err
	}
	// A run writes its entries with a delay, so the keys are not in the order of time.
	slices.SortStableFunc(entries, func(a, b GuestEvent) int { return a.At.Compare(b.At) })
	if limit > 0 && len(entries) > limit {
		entries = entries[len(entries)-limit:]
	}
	return entries, nil
}
