package store

import (
	"context"
	"encoding/json"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/xslices"
)

const activePrefix = "active-runs/"

func activeKey(run int64) string { return fmt.Sprintf("%s%012d", activePrefix, run) }

// ActiveRun describes a run in progress. Its key has a lease, so it ends with its controller.
type ActiveRun struct {
	LockHolder
	Run        int64  `json:"run"`
	GoalID     string `json:"goalId,omitempty"`
	Unattended bool   `json:"unattended,omitempty"`
	Routine    bool   `json:"routine,omitempty"`
	// Unlocked is true while the run does not hold the fleet's lock.
	Unlocked bool                 `json:"unlocked,omitempty"`
	Claims   []records.GuestClaim `json:"claims,omitempty"`
}

// Active returns the runs in progress, oldest first. It omits those that an earlier process of this controller has left.
func (t RunTable) Active(ctx context.Context) ([]ActiveRun, error) {
	all, err := t.db.listRecords(ctx, activePrefix, decode[ActiveRun])
	return xslices.Without(all, func(a ActiveRun) bool { return t.db.isEarlierProcess(a.LockHolder) }), err
}

// Claims returns the claims of all runs in progress.
func (t RunTable) Claims(ctx context.Context) (claims []records.GuestClaim, err error) {
	active, err := t.Active(ctx)
	for _, a := range active {
		claims = append(claims, a.Claims...)
	}
	return claims, err
}

// PutActive replaces the description of a run. held is the key that Begin has returned.
func (t RunTable) PutActive(ctx context.Context, held *Lock, a ActiveRun) error {
	write, err := t.activeOp(held, a)
	if err != nil {
		return err
	}
	return t.db.commitLocked(ctx, held, "write the claims of a run", write)
}

func (t RunTable) activeOp(held *Lock, a ActiveRun) (clientv3.Op, error) {
	a.LockHolder = t.db.newHolder(a.By, a.Since)
	data, err := json.Marshal(a)
	return held.put(data), err
}
