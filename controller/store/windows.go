package store

import (
	"context"
	"time"
)

// Window describes the last window for updates that a Spec has used.
type Window struct {
	// Closed is its end.
	Closed time.Time `json:"closed,omitzero"`
}

const windowKind = "window"

// WindowTable holds the last window of each Spec.
type WindowTable struct{ db *db }

// Get returns the last window, which is empty before the first.
func (t WindowTable) Get(ctx context.Context, id SpecID) (Window, error) {
	return t.db.getOrZero[Window](ctx, id.key(windowKind))
}

// Put stores the last window of a Spec.
func (t WindowTable) Put(ctx context.Context, lock *Lock, id SpecID, w Window) error {
	return t.db.putJSON(ctx, lock, id.key(windowKind), w)
}
