package store

import (
	"context"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

const (
	// keepRuns is how many runs are kept with their events, beside keepRoutineRuns routine ones. keepRunCalls is how many runs
	// keep their mutating calls.
	keepRuns        = 100
	keepRoutineRuns = 10
	keepRunCalls    = 1000
	// maxTxnOps bounds the operations of one transaction. etcd allows 128.
	maxTxnOps = 100
)

// The states of a run.
const (
	StateRunning     = "running"
	StateDone        = "done"
	StatePartial     = "partial"
	StateFailed      = "failed"
	StateInterrupted = "interrupted"
)

func runKey(run int64) string       { return fmt.Sprintf("runs/%012d", run) }
func eventsPrefix(run int64) string { return fmt.Sprintf("events/%012d/", run) }
func callsPrefix(run int64) string  { return fmt.Sprintf("audit/%012d/", run) }

// RunTable holds the record of each run.
type RunTable struct{ db *db }

// Reserve returns a number that no other run has.
func (t RunTable) Reserve(ctx context.Context) (int64, error) {
	return t.db.changeJSON(ctx, "run", func(last *int64, _ bool) error {
		*last++
		return nil
	})
}

// Begin stores the record of a new run, whose number is reserved, and drops old runs. The run is active until the returned key is
// unlocked. fleetLock is nil for a run that begins without it.
func (t RunTable) Begin(ctx context.Context, fleetLock *Lock, record *controllerv1.RunRecord, a ActiveRun) (*Lock, error) {
	earlier, err := t.markInterrupted(ctx, record.GetStarted().AsTime())
	if err != nil {
		return nil, err
	}
	data, err := marshal(record)
	if err != nil {
		return nil, err
	}

	run := record.GetRun()
	ops := t.dropSurplus(append(earlier, record))
	ops = append(ops, t.db.put(runKey(run), data), t.db.deleteRange(callsPrefix(0), callsPrefix(max(1, run-keepRunCalls+1))))
	return t.db.holdKey(ctx, activeKey(run), func(held *Lock) error {
		write, err := t.activeOp(held, a)
		if err != nil {
			return err
		}
		return t.db.commitLocked(ctx, fleetLock, "begin a run", append(ops, write)...)
	})
}

// dropSurplus returns the deletions of the oldest runs that have ended. all is sorted from the oldest run.
func (t RunTable) dropSurplus(all []*controllerv1.RunRecord) (ops []clientv3.Op) {
	room := map[bool]int{false: keepRuns, true: keepRoutineRuns}
	for _, r := range slices.Backward(all) {
		room[r.GetRoutine()]--
		if room[r.GetRoutine()] < 0 && r.GetState() != StateRunning && len(ops) < maxTxnOps {
			ops = append(ops, t.db.delete(runKey(r.GetRun())), t.db.delete(eventsPrefix(r.GetRun()), clientv3.WithPrefix()))
		}
	}
	return ops
}

// MarkInterrupted marks the runs that are recorded as running although they are not active, which means that their
// controller died.
func (t RunTable) MarkInterrupted(ctx context.Context, now time.Time) error {
	_, err := t.markInterrupted(ctx, now)
	return err
}

// markInterrupted returns all records, oldest first.
func (t RunTable) markInterrupted(ctx context.Context, now time.Time) (all []*controllerv1.RunRecord, err error) {
	values, _, err := t.db.list(ctx, "runs/")
	if err != nil {
		return nil, err
	}
	active, err := t.Active(ctx)
	if err != nil {
		return nil, err
	}

	for _, v := range values {
		record, err := decodeRun(v)
		if err != nil {
			return nil, err
		}
		all = append(all, record)
		isActive := slices.ContainsFunc(active, func(a ActiveRun) bool { return a.Run == record.GetRun() })
		if record.GetState() != StateRunning || isActive {
			continue
		}

		record.State = StateInterrupted
		record.Ended = timestamppb.New(now)
		data, err := marshal(record)
		if err != nil {
			return nil, err
		}
		// A run that has just ended has changed its record.
		if _, err := t.db.commitIfUnchanged(ctx, "end a run", v, t.db.put(v.key, data), t.db.delete(activeKey(record.GetRun()))); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Put writes a run's record.
func (t RunTable) Put(ctx context.Context, lock *Lock, record *controllerv1.RunRecord) error {
	return t.db.putMessage(ctx, lock, runKey(record.GetRun()), record)
}

// Latest returns at most limit runs, newest first.
func (t RunTable) Latest(ctx context.Context, limit int) ([]*controllerv1.RunRecord, error) {
	return t.db.listRecords(ctx, "runs/", decodeRun, newestFirst, clientv3.WithLimit(int64(limit)))
}

// LatestOfGoal returns the stored runs of a goal, newest first.
func (t RunTable) LatestOfGoal(ctx context.Context, id string) ([]*controllerv1.RunRecord, error) {
	all, err := t.Latest(ctx, 0)
	return xslices.Filter(all, func(r *controllerv1.RunRecord) bool { return r.GetGoalId() == id }), err
}

// Get returns the record of a run, or ErrNotFound.
func (t RunTable) Get(ctx context.Context, run int64) (*controllerv1.RunRecord, error) {
	v, err := t.db.get(ctx, runKey(run))
	if err != nil {
		return nil, err
	}
	if v.rev == 0 {
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "run %d is not stored (the last %d are); %v", run, keepRuns, remediation.Runs.See())
	}
	return decodeRun(v)
}

// decodeRun decodes a stored run.
func decodeRun(v value) (*controllerv1.RunRecord, error) {
	record := new(controllerv1.RunRecord)
	if err := unmarshal(v.data, record); err != nil {
		return nil, err
	}
	return record, nil
}
