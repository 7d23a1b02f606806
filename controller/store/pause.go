package store

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// Pause is that all changes are paused.
type Pause struct {
	// By is who asked for it, At when, and Reason why; that may be empty.
	By     string    `json:"by"`
	Reason string    `json:"reason,omitempty"`
	At     time.Time `json:"at"`
}

// PauseTable holds the pause of all changes.
type PauseTable struct{ db *db }

// Get is the pause that is on; ok is false when there is none.
func (t PauseTable) Get(ctx context.Context) (p Pause, ok bool, err error) {
	return getJSON[Pause](ctx, t.db, "pause")
}

// Put begins a pause. It needs no lock: it is how people stop a run.
func (t PauseTable) Put(ctx context.Context, p Pause) error {
	data, err := json.Marshal(p)
	if err != nil {
		return fmt.Errorf("store: pause: %w", err)
	}
	return t.db.putHeld(ctx, nil, "pause", data)
}

// End ends it; one that is not there has ended.
func (t PauseTable) End(ctx context.Context) error {
	_, err := t.db.commit(ctx, "end the pause", nil, deleteOp(t.db.key("pause")))
	return err
}
