package fleet

import (
	"context"
	"errors"

	"github.com/homeiac/homelab/controller/records"
)

// storeJoins stores that guests have become nodes without a join step: by an adoption, or by themselves after a removal. Other corrections
// wait for the next run, but an outage before that run would leave these guests out of the cluster. read has the records from before the probes.
func (f *Fleet) storeJoins(ctx context.Context, read, corrected map[string]records.Guest) {
	for name, before := range read {
		if !hasJoined(before, corrected[name]) || f.IsBusy(name) { // a run may record a departure before its step
			continue
		}
		_, err := f.Store.Guests.Change(ctx, nil, name, func(stored *records.Guest) error {
			if stored.Lifecycle() != before.Lifecycle() || !hasJoined(*stored, corrected[name]) {
				return errNothingNew // the next check judges the newer record
			}
			stored.MarkJoined(corrected[name].Role)
			return nil
		})
		if err != nil && !errors.Is(err, errNothingNew) && ctx.Err() == nil {
			f.Log.Warn("guest's membership not stored", "guest", name, "error", err)
		}
	}
}

// hasJoined reports whether a correction has found the same VM in the cluster. A record from a backup, and one from an interrupted restore
// of the cluster, are corrected only as a whole.
func hasJoined(before, after records.Guest) bool {
	isCurrent := before.UUID == after.UUID && !before.Stale && !before.ClusterDiscarded
	return isCurrent && !before.Lifecycle().InCluster() && after.Lifecycle().InCluster()
}
