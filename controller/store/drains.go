package store

import (
	"context"
	"errors"
	"time"

	"github.com/homeiac/homelab/controller/records"
)

// DrainTable holds the drains of hosts.
type DrainTable struct{ db *db }

// All returns the drains that have not ended, by host.
func (t DrainTable) All(ctx context.Context) (map[string]records.Drain, error) {
	return t.db.mapJSON[records.Drain](ctx, "drains/")
}

// Put records that a host is drained.
func (t DrainTable) Put(ctx context.Context, lock *Lock, host string, d records.Drain) error {
	return t.db.putJSON(ctx, lock, "drains/"+host, d)
}

// End records that the drain of that time no longer keeps the host's guests off. It needs no lock.
func (t DrainTable) End(ctx context.Context, host string, at time.Time) error {
	_, err := t.db.changeJSON(ctx, "drains/"+host, func(d *records.Drain, found bool) error {
		if !found || !d.At.Equal(at) {
			return errUnchanged
		}
		d.Ended = true
		return nil
	})
	if errors.Is(err, errUnchanged) {
		return nil
	}
	return err
}

// Delete removes the drain of a host.
func (t DrainTable) Delete(ctx context.Context, lock *Lock, host string) error {
	return t.db.deleteKeys(ctx, lock, "forget drain of "+host, "drains/"+host)
}
