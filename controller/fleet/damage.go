package fleet

import (
	"context"
	"errors"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
)

// RecordDamage makes an archive count for nothing, and ends homelab's protection of it.
func (f *Fleet) RecordDamage(ctx context.Context, volid string) {
	err := f.Store.Volumes.PutDamaged(ctx, volid, records.DamagedArchive{At: f.Now()})
	if err = errors.Join(err, f.ReleaseArchives(ctx)); err != nil { // the next listing releases it, and the next read finds the damage again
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

// releaseDamagedArchives ends the protection that backup create has given to damaged archives, and forgets those that are gone.
func (f *Fleet) releaseDamagedArchives(ctx context.Context, damaged map[string]records.DamagedArchive, lists map[string]records.ArchiveList) (err error) {
	for volid := range damaged {
		isProtectedManual := func(a *homelabv1.Archive) bool {
			return a.GetVolid() == volid && a.GetProtected() && backupjob.IsManual(a, f.JobSalt())
		}
		switch host := f.findHostWithArchive(lists, volid); {
		case isGone(lists, volid):
			err = errors.Join(err, f.Store.Volumes.DeleteDamaged(ctx, volid))
		case host != "" && hasArchive(lists, isProtectedManual):
			err = errors.Join(err, f.setProtection(ctx, host, volid, false))
		}
	}
	return err
}
