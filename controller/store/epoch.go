package store

import (
	"context"
)

// EpochTable holds the epoch of the fence, by which agents refuse outdated runs.
type EpochTable struct{ db *db }

// Get returns the present epoch, which is 0 before the first start.
func (t EpochTable) Get(ctx context.Context) (int64, error) {
	v, err := t.db.get(ctx, "epoch")
	if err != nil || v.rev == 0 {
		return 0, err
	}
	return parseInt(v)
}

// Raise increments the epoch, raises it further to atLeast if needed, and returns it.
func (t EpochTable) Raise(ctx context.Context, atLeast int64) (int64, error) {
	return t.db.changeJSON(ctx, "epoch", func(v *int64, _ bool) error {
		*v = max(*v+1, atLeast)
		return nil
	})
}
