package store

import (
	"context"
	"maps"
	"time"
)

// StepTimeTable holds how long each kind of step took in earlier runs.
type StepTimeTable struct{ db *db }

// All returns the durations, by kind of step.
func (t StepTimeTable) All(ctx context.Context) (map[string]time.Duration, error) {
	return t.db.getOrZero[map[string]time.Duration](ctx, "step-times")
}

// Add replaces the durations of these kinds, and keeps all others.
func (t StepTimeTable) Add(ctx context.Context, times map[string]time.Duration) error {
	_, err := t.db.changeJSON(ctx, "step-times", func(all *map[string]time.Duration, found bool) error {
		if !found {
			*all = make(map[string]time.Duration)
		}
		maps.Copy(*all, times)
		return nil
	})
	return err
}
