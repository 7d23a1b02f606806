package restore

import (
	"context"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/text/human"
)

// spaceInterval is how often the storages are measured during a restore.
const spaceInterval = 3 * time.Second

// watchSpace aborts a restore before it fills a storage, because a full thin pool pauses all its VMs. A storage that was that full before,
// such as a volume group without free extents, counts only when it fills further.
func (r *Restorer) watchSpace(ctx context.Context, names []string, abort context.CancelCauseFunc) {
	first := map[string]int64{}
	for more := true; more; more = sleep.For(ctx, spaceInterval) {
		storages, _ := r.Driver.Storages(ctx) // the next attempt may succeed
		for _, s := range storages {
			if !slices.Contains(names, s.GetName()) || !fact.IsYes(s.GetSpaceKnown()) {
				continue
			}
			if _, measured := first[s.GetName()]; !measured {
				first[s.GetName()] = s.GetFreeBytes()
			}
			if s.GetFreeBytes() < min(first[s.GetName()], space.RestoreReserve(s)) {
				abort(errdefs.Errorf(errdefs.ErrRefused, "the restore was stopped, because storage %s has only %s free\nfree some space on that storage", s.GetName(),
					human.Size(s.GetFreeBytes())))
				return
			}
		}
	}
}
