package store

import (
	"context"
	"reflect"
	"strings"

	"github.com/homeiac/homelab/controller/records"
)

const workloadsKind = "workloads"

func isWorkloadsKey(key string) bool {
	kind, _, _ := strings.Cut(key, "/")
	return kind == workloadsKind
}

// WorkloadTable holds, for each Spec, the workloads that runs have moved and that are not back yet.
type WorkloadTable struct{ db *db }

// Get returns the moved workloads of a Spec.
func (t WorkloadTable) Get(ctx context.Context, id SpecID) (records.Workloads, error) {
	return t.db.getOrZero[records.Workloads](ctx, id.key(workloadsKind))
}

// Change stores what change returns, if that differs. It needs no lock, and may call change several times.
func (t WorkloadTable) Change(ctx context.Context, id SpecID, change func(records.Workloads) records.Workloads) (records.Workloads, error) {
	old, err := t.Get(ctx, id)
	if err != nil || reflect.DeepEqual(old, change(old)) {
		return old, err
	}
	return t.db.changeJSON(ctx, id.key(workloadsKind), func(all *records.Workloads, _ bool) error {
		*all = change(*all)
		return nil
	})
}
