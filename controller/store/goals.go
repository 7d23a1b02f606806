package store

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/internal/errdefs"
)

const (
	goalKind        = "requests"
	failedGoalsKind = "failed-goals"
)

// GoalTable holds the unfinished goals, each in its own record, and the failed goals of each Spec. SpecTable.All reads them.
type GoalTable struct{ db *db }

// Put stores a goal of a Spec, or removes it if it has ended. It returns ErrInvalid for one that is too large.
func (t GoalTable) Put(ctx context.Context, lock *Lock, id SpecID, g goal.Goal) error {
	op, err := t.writeOp(id, g)
	if err != nil {
		return err
	}
	return t.db.commitLocked(ctx, lock, "write goal", op)
}

// Replace is Put for a goal that is stored under the Spec from. It stores nothing if that record is gone, so that a cancelled goal
// does not come back.
func (t GoalTable) Replace(ctx context.Context, lock *Lock, from, to SpecID, g goal.Goal) error {
	write, err := t.writeOp(to, g)
	if err != nil {
		return err
	}
	key := t.db.key(goalKey(from, g.ID))
	ops := []clientv3.Op{write}
	if from != to {
		ops = append(ops, clientv3.OpDelete(key))
	}
	exists := clientv3.Compare(clientv3.Version(key), ">", 0)
	return t.db.commitLocked(ctx, lock, "write goal", clientv3.OpTxn([]clientv3.Cmp{exists}, ops, nil))
}

// Cancel removes a goal, and reports whether it was stored. It needs no lock.
func (t GoalTable) Cancel(ctx context.Context, id SpecID, goalID string) (wasStored bool, err error) {
	return t.change(ctx, id, goalID, func(g *goal.Goal) { g.State = goal.Ended })
}

// SetObstacle records what a goal waits for, if that goal is still stored. It needs no lock.
func (t GoalTable) SetObstacle(ctx context.Context, id SpecID, goalID, obstacle string) error {
	_, err := t.change(ctx, id, goalID, func(g *goal.Goal) { g.Obstacle = obstacle })
	return err
}

func (t GoalTable) change(ctx context.Context, id SpecID, goalID string, change func(*goal.Goal)) (wasStored bool, err error) {
	for range changeAttempts {
		old, err := t.db.get(ctx, goalKey(id, goalID))
		if err != nil {
			return false, err
		}
		g, err := decode[goal.Goal](old)
		if err != nil || g.ID != goalID {
			return false, err
		}

		change(&g)
		op, err := t.writeOp(id, g)
		if err != nil {
			return false, err
		}
		changed, err := t.db.commitIfUnchanged(ctx, "write goal", old, op)
		if changed || err != nil {
			return changed, err
		}
	}
	return false, errdefs.Errorf(errdefs.ErrBusy, "store: somebody else keeps changing the goal")
}

// ChangeFailed stores what change makes of a Spec's failed goals. It needs no lock, and may call change several times.
func (t GoalTable) ChangeFailed(ctx context.Context, id SpecID, change func([]goal.Goal) []goal.Goal) error {
	_, err := t.db.changeJSON(ctx, id.key(failedGoalsKind), func(all *[]goal.Goal, _ bool) error {
		*all = change(*all)
		return nil
	})
	return err
}

// Has reports whether a goal is stored.
func (t GoalTable) Has(ctx context.Context, id SpecID, goalID string) (bool, error) {
	found, _, err := t.db.listTogether(ctx, "goal", t.db.getOp(goalKey(id, goalID), clientv3.WithKeysOnly()))
	return len(found) > 0, err
}

func (t GoalTable) writeOp(id SpecID, g goal.Goal) (clientv3.Op, error) {
	if g.State != goal.Open {
		return t.db.delete(goalKey(id, g.ID)), nil
	}
	data, err := json.Marshal(g)
	switch {
	case err != nil:
		return clientv3.Op{}, fmt.Errorf("store: goal: %w", err)
	case len(data) > maxTxnBytes:
		return clientv3.Op{}, errdefs.Errorf(errdefs.ErrInvalid, "store: the goal has too many steps")
	}
	return t.db.put(goalKey(id, g.ID), data), nil
}

func goalKey(id SpecID, goalID string) string { return id.prefix(goalKind) + goalID }

// specOfGoalKey is the inverse of goalKey.
func specOfGoalKey(key string) SpecID {
	folder, _, _ := strings.Cut(key, "/")
	_, id, _ := strings.Cut(folder, ".")
	return SpecID(id)
}

func isGoalKey(key string) bool {
	kind, _, _ := strings.Cut(key, "/")
	return strings.HasPrefix(kind, goalKind) || kind == failedGoalsKind || kind == goalSlotKind
}
