package store

import (
	"context"
	"time"
)

// Pause records that all changes are paused.
type Pause struct {
	// By is the caller that asked for the pause. Reason may be empty.
	By     string    `json:"by"`
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at"`
}

// PauseTable holds the pause of all changes.
type PauseTable struct{ db *db }

// Get returns the pause. ok is false if changes are not paused.
func (t PauseTable) Get(ctx context.Context) (p Pause, ok bool, err error) {
	return t.db.getJSON[Pause](ctx, "pause")
}

// Put begins a pause. It needs no lock, because people use it to stop a run.
func (t PauseTable) Put(ctx context.Context, p Pause) error {
	return t.db.putJSON(ctx, nil, "pause", p)
}

// End ends the pause, if there is one.
func (t PauseTable) End(ctx context.Context) error {
	return t.db.deleteKeys(ctx, nil, "end the pause", "pause")
}
