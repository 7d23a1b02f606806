package store

import (
	"context"

	"github.com/homeiac/homelab/controller/records"
)

// ReplacedTable holds the VMs that were replaced after their host was removed. The records are permanent, because such a
// host can come back at any time.
type ReplacedTable struct{ db *db }

// All returns the replaced VMs, by uuid.
func (t ReplacedTable) All(ctx context.Context) (map[string]records.ReplacedVM, error) {
	return mapJSON[records.ReplacedVM](ctx, t.db, "replaced/")
}

// Put records that a VM is replaced.
func (t ReplacedTable) Put(ctx context.Context, lock *Lock, vm records.ReplacedVM) error {
	return putJSON(ctx, t.db, lock, "replaced/"+vm.UUID, vm)
}
