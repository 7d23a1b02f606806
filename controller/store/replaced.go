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
	return t.db.mapJSON[records.ReplacedVM](ctx, "replaced/")
}

// Put records that a VM is replaced.
func (t ReplacedTable) Put(ctx context.Context, lock *Lock, vm records.ReplacedVM) error {
	return t.db.putJSON(ctx, lock, "replaced/"+vm.UUID, vm)
}
