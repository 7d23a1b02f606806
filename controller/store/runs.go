package store

import (
	"context"
	"fmt"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

const (
	// keepRuns is how many runs are kept with their events. keepRunCalls is how many runs keep their mutating
	// calls.
	keepRuns     = 100
	keepRunCalls = 1000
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

// Begin stores the record of a new run under the next number, and drops old runs. It marks all runs that are still
// recorded as running as interrupted, because only the holder of the lock can run.
func (t RunTable) Begin(ctx context.Context, lock *Lock, by, what string, now time.Time) (*controllerv1.RunRecord, error) {
	if err := t.markInterrupted(ctx, lock, now); err != nil {
		return nil, err
	}

	for range changeAttempts {
		last, err := t.db.get(ctx, "run")
		if err != nil {
			return nil, err
		}
		var n int64
		if last.rev != 0 {
			if n, err = parseInt(last); err != nil {
				return nil, err
			}
		}

		run := n + 1
		record := &controllerv1.RunRecord{Run: run, By: by, What: what, Started: timestamppb.New(now), State: StateRunning}
		data, err := marshal(record)
		if err != nil {
			return nil, err
		}
		ops := []clientv3.Op{
			t.db.put("run", []byte(strconv.FormatInt(run, 10))),
			t.db.put(runKey(run), data),
		}
		ops = append(ops, t.dropBefore("runs/", run-keepRuns+1)...)
		ops = append(ops, t.dropBefore("events/", run-keepRuns+1)...)
		ops = append(ops, t.dropBefore("audit/", run-keepRunCalls+1)...)

		ok, err := t.db.commit(ctx, "begin a run", lock.withHeldCondition(t.db.unchangedCondition(last)), ops...)
		if err != nil {
			return nil, err
		}
		if ok {
			return record, nil
		}
		if lock.isLost() {
			break
		}
	}
	return nil, ErrLockLost
}

func (t RunTable) dropBefore(prefix string, run int64) []clientv3.Op {
	if run <= 1 {
		return nil
	}
	return []clientv3.Op{t.db.deleteRange(prefix, fmt.Sprintf("%s%012d", prefix, run))}
}

// MarkInterrupted marks the runs that are recorded as running although the lock is free, which means that their
// controller died. It does nothing while the lock is held.
func (t RunTable) MarkInterrupted(ctx context.Context, now time.Time) error {
	if _, held, err := (LockTable{t.db, lockKey}).Holder(ctx); err != nil || held {
		return err
	}
	return t.markInterrupted(ctx, nil, now)
}

func (t RunTable) markInterrupted(ctx context.Context, lock *Lock, now time.Time) error {
	values, _, err := t.db.list(ctx, "runs/")
	if err != nil {
		return err
	}

	for _, v := range values {
		record := new(controllerv1.RunRecord)
		if err := unmarshal(v.data, record); err != nil {
			return err
		}
		if record.GetState() != StateRunning {
			continue
		}

		record.State = StateInterrupted
		record.Ended = timestamppb.New(now)
		if err := t.Put(ctx, lock, record); err != nil {
			return err
		}
	}
	return nil
}

// Put writes a run's record.
func (t RunTable) Put(ctx context.Context, lock *Lock, record *controllerv1.RunRecord) error {
	return t.db.putMessage(ctx, lock, runKey(record.GetRun()), record)
}

// Latest returns at most limit runs, newest first.
func (t RunTable) Latest(ctx context.Context, limit int) ([]*controllerv1.RunRecord, error) {
	return listRecords(ctx, t.db, "runs/", decodeRun, newestFirst, clientv3.WithLimit(int64(limit)))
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
