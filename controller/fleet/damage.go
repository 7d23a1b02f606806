package fleet

import (
	"context"

	"github.com/homeiac/homelab/controller/records"
)

// RecordDamage makes an archive count for nothing.
func (f *Fleet) RecordDamage(ctx context.Context, volid string) {
	if err := f.Store.Volumes.PutDamaged(ctx, volid, records.DamagedArchive{At: f.Now()}); err != nil { // the next read finds the damage again
		f.Log.Warn("damage of an archive not recorded", "archive", volid, "error", err)
	}
}

// loadArchives returns the lists of the storages, with the damaged archives apart.
func (f *Fleet) loadArchives(ctx context.Context) (map[string]records.ArchiveList, error) {
	lists, err := f.Store.Volumes.Archives(ctx)
	if err != nil {
		return nil, err
	}
	damaged, err := f.Store.Volumes.Damaged(ctx)
	if err != nil {
		return nil, err
	}

	for key, list := range lists {
		all := list.Archives
		list.Archives = nil
		for _, a := range all {
			if _, isDamaged := damaged[a.GetVolid()]; isDamaged {
				list.Damaged = append(list.Damaged, a)
			} else {
				list.Archives = append(list.Archives, a)
			}
		}
		lists[key] = list
	}
	return lists, nil
}
