package store

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// MutatingCall records a program that an agent ran to change something.
type MutatingCall struct {
	Time    time.Time `json:"time"`
	Run     int64     `json:"run"`
	By      string    `json:"by"`
	Step    string    `json:"step"`
	Guest   string    `json:"guest,omitempty"`
	Host    string    `json:"host"`
	Program string    `json:"program"`
	Args    []string  `json:"args,omitempty"`
	Exit    int32     `json:"exit"`
	Error   string    `json:"error,omitempty"`
}

// EventTable holds the events of each run, and its mutating calls.
type EventTable struct{ db *db }

// Append stores events of a run in order, numbered from the zero-based index from. It also stores a MutatingCall
// for each event that describes one. by names the caller of the run.
func (t EventTable) Append(ctx context.Context, run, from int64, by string, events []*homelabv1.Event) error {
	var ops []clientv3.Op
	for i, e := range events {
		data, err := marshal(e)
		if err != nil {
			return err
		}
		number := fmt.Sprintf("%08d", from+int64(i))
		ops = append(ops, t.db.put(eventsPrefix(run)+number, data))
		if call := e.GetCall(); e.GetKind() == homelabv1.EventKind_EVENT_KIND_CALL && call.GetMutating() {
			entry, err := json.Marshal(MutatingCall{
				Time: e.GetTime().AsTime(), Run: run, By: by, Step: e.GetStep(), Guest: e.GetGuest(), Host: e.GetHost(),
				Program: call.GetProgram(), Args: call.GetArgs(), Exit: call.GetExit(), Error: call.GetError(),
			})
			if err != nil {
				return fmt.Errorf("store: audit: %w", err)
			}
			ops = append(ops, t.db.put(callsPrefix(run)+number, entry))
		}
	}

	for batch := range slices.Chunk(ops, maxTxnOps) {
		if err := t.db.commitLocked(ctx, nil, "write events", batch...); err != nil {
			return err
		}
	}
	return nil
}

// MutatingCalls returns the calls of the runs first to last, inclusive, in order.
func (t EventTable) MutatingCalls(ctx context.Context, first, last int64) ([]MutatingCall, error) {
	values, err := t.db.listRange(ctx, callsPrefix(first), callsPrefix(last+1))
	if err != nil {
		return nil, err
	}
	return parseAll(values, decode[MutatingCall])
}

// Last returns the latest stored event of a run, or nil.
func (t EventTable) Last(ctx context.Context, run int64) (last *homelabv1.Event, err error) {
	values, _, err := t.db.list(ctx, eventsPrefix(run), newestFirst, clientv3.WithLimit(1))
	if err != nil {
		return nil, err
	}
	err = emitEvents(values, func(e *homelabv1.Event) error {
		last = e
		return nil
	})
	return last, err
}

// Follow calls each for every event of a run, in order. With follow, it continues until the run ends. It returns
// the run's latest record.
func (t EventTable) Follow(ctx context.Context, run int64, follow bool, each func(*homelabv1.Event) error) (*controllerv1.RunRecord, error) {
	record, err := RunTable(t).Get(ctx, run)
	if err != nil {
		return nil, err
	}

	values, rev, err := t.db.list(ctx, eventsPrefix(run))
	if err != nil {
		return nil, err
	}
	if err := emitEvents(values, each); err != nil {
		return nil, err
	}
	if !follow || record.GetState() != StateRunning {
		return record, nil
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// One watch covers the events and the record, so that the end of the run arrives after its last event.
	watch := t.db.client.Watch(clientv3.WithRequireLeader(ctx), t.db.prefix, clientv3.WithPrefix(), clientv3.WithRev(rev+1), clientv3.WithFilterDelete())
	if record, err = RunTable(t).Get(ctx, run); err != nil { // the run may have ended before the watch began
		return nil, err
	}

	for {
		if record.GetState() != StateRunning {
			values, _, err := t.db.list(ctx, eventsPrefix(run), clientv3.WithMinModRev(rev+1))
			if err != nil {
				return nil, err
			}
			return record, emitEvents(values, each)
		}

		resp, ok := <-watch
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if !ok || resp.Err() != nil {
			return nil, unavailableError(fmt.Sprintf("follow run %d", run), resp.Err())
		}

		for _, e := range resp.Events {
			v := value{key: strings.TrimPrefix(string(e.Kv.Key), t.db.prefix), data: e.Kv.Value}
			switch {
			case strings.HasPrefix(v.key, eventsPrefix(run)):
				if err := emitEvents([]value{v}, each); err != nil {
					return nil, err
				}
				rev = e.Kv.ModRevision
			case v.key == runKey(run):
				if err := unmarshal(v.data, record); err != nil {
					return nil, err
				}
			}
		}
	}
}

func emitEvents(values []value, each func(*homelabv1.Event) error) error {
	for _, v := range values {
		e := new(homelabv1.Event)
		if err := unmarshal(v.data, e); err != nil {
			return err
		}
		if err := each(e); err != nil {
			return err
		}
	}
	return nil
}
