package restore

import (
	"context"
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/text/human"
)

// spaceInterval is how often the storages are measured during a restore.
const spaceInterval = 3 * time.Second

// startSpaceWatch measures the storages before a restore writes to them. Until ctx ends, it then aborts the restore before a storage is full,
// because a full thin pool pauses all its VMs. A storage that is known to have been that full before, such as a volume group without free
// extents, counts only when it fills further.
func (r *Restorer) startSpaceWatch(ctx context.Context, names []string, abort context.CancelCauseFunc) {
	freeBefore := map[string]int64{}
	for _, s := range r.measureStorages(ctx, names) {
		freeBefore[s.GetName()] = s.GetFreeBytes()
	}

	isTooFull := func(s *homelabv1.Storage) bool {
		before, known := freeBefore[s.GetName()]
		return s.GetFreeBytes() < space.RestoreReserve(s) && (!known || s.GetFreeBytes() < before)
	}
	go func() {
		for sleep.For(ctx, spaceInterval) {
			storages := r.measureStorages(ctx, names)
			if i := slices.IndexFunc(storages, isTooFull); i >= 0 {
				abort(errdefs.Errorf(errdefs.ErrRefused, "the restore was stopped, because storage %s has only %s free\nfree some space on that storage",
					storages[i].GetName(), human.Size(storages[i].GetFreeBytes())))
				return
			}
		}
	}()
}

// measureStorages returns those of the named storages whose free space is known.
func (r *Restorer) measureStorages(ctx context.Context, names []string) []*homelabv1.Storage {
	storages, _ := r.Driver.Storages(ctx) // the next attempt may succeed
	return slices.DeleteFunc(storages, func(s *homelabv1.Storage) bool {
		return !slices.Contains(names, s.GetName()) || !fact.IsYes(s.GetSpaceKnown())
	})
}
