package restore

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

const unknownSpace = -1

// slowPool is a host whose pvesm takes a second to measure its pool of 100 GiB. Its other storage is full.
type slowPool struct {
	driver.Full
	freeGiB atomic.Int64
}

func (p *slowPool) Storages(context.Context) ([]*homelabv1.Storage, error) {
	time.Sleep(time.Second)
	free := p.freeGiB.Load()
	if free == unknownSpace {
		return nil, errdefs.ErrUnavailable
	}
	return []*homelabv1.Storage{
		{Name: "other", SpaceKnown: fact.Yes(""), TotalBytes: 100 << 30},
		{Name: "pool", SpaceKnown: fact.Yes(""), TotalBytes: 100 << 30, FreeBytes: free << 30},
	}, nil
}

func TestRestoreStopsBeforeItsStorageIsFull(t *testing.T) {
	for name, c := range map[string]struct {
		beforeGiB, laterGiB int64
		stops               bool
	}{
		"enough space remains":                     {50, 10, false},
		"the storage fills as the restore begins":  {50, 0, true},
		"a volume group has no free extents":       {0, 0, false},
		"a nearly full storage fills further":      {2, 1, true},
		"the first measurement fails":              {unknownSpace, 0, true},
		"the first measurement fails, with space":  {unknownSpace, 10, false},
		"the measurements during the restore fail": {50, unknownSpace, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pool := &slowPool{}
				pool.freeGiB.Store(c.beforeGiB)
				ctx, abort := context.WithCancelCause(t.Context())

				(&Restorer{Driver: pool}).startSpaceWatch(ctx, []string{"pool"}, abort)
				pool.freeGiB.Store(c.laterGiB)
				time.Sleep(2*spaceInterval + time.Second/2)

				if c.stops {
					expect.Error(t, context.Cause(ctx), errdefs.ErrRefused, "storage pool has only", "free some space")
				} else {
					expect.NoError(t, "the restore", context.Cause(ctx))
				}
				abort(nil)
			})
		})
	}
}
