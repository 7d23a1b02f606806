package store

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/internal/errdefs"
)

const goalKind = "goal"

// GoalTable holds the unfinished goal of each Spec. SpecTable.All reads them.
type GoalTable struct{ db *db }

// Put stores a Spec's goal. It returns ErrInvalid for one that is too large.
func (t GoalTable) Put(ctx context.Context, lock *Lock, id SpecID, g goal.Goal) error {
	data, err := json.Marshal(g)
	switch {
	case err != nil:
		return fmt.Errorf("store: goal: %w", err)
	case len(data) > maxTxnBytes:
		return errdefs.Errorf(errdefs.ErrInvalid, "store: the goal has too many steps")
	}
	return t.db.putLocked(ctx, lock, id.key(goalKind), data)
}

// Forget removes a Spec's goal, if it has one. lock may be nil.
func (t GoalTable) Forget(ctx context.Context, lock *Lock, id SpecID) error {
	return t.db.commitLocked(ctx, lock, "forget goal", deleteOp(t.db.key(id.key(goalKind))))
}

func isGoalKey(key string) bool { return key == goalKind || strings.HasPrefix(key, goalKind+"/") }
