package fleet

import (
	"context"
	"errors"
	"slices"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// forgetArchives deletes the records that the latest listings have made needless.
func (f *Fleet) forgetArchives(ctx context.Context) error {
	lists, err := f.Store.Volumes.Archives(ctx)
	if err != nil {
		return err
	}
	damaged, err := f.Store.Volumes.Damaged(ctx)
	if err != nil {
		return err
	}
	protected, err := f.Store.Volumes.Protected(ctx)
	if err != nil {
		return err
	}

	for volid := range damaged {
		if isGone(lists, volid) {
			err = errors.Join(err, f.Store.Volumes.DeleteDamaged(ctx, volid))
		}
	}
	for volid := range protected {
		if isGone(lists, volid) || isConverted(lists, volid) {
			err = errors.Join(err, f.Store.Volumes.DeleteProtected(ctx, volid))
		}
	}

	hosts := f.Observer.All()
	removed := f.Observer.removedHosts(ctx)
	for key, list := range lists {
		_, isInSpec := hosts[list.Host]
		if removed[list.Host] && ((!list.Shared && !isInSpec) || isListedElsewhere(lists, list, removed)) {
			err = errors.Join(err, f.Store.Volumes.DeleteArchives(ctx, key))
		}
	}
	return err
}

// isGone reports whether a storage was listed without an archive. An empty list proves nothing, because a disk may not be mounted.
func isGone(lists map[string]records.ArchiveList, volid string) (listed bool) {
	for _, list := range lists {
		if list.Has(volid) {
			return false
		}
		listed = listed || (list.Storage == parse.Storage(volid) && len(list.Archives) > 0)
	}
	return listed
}

// isConverted reports whether the notes of an archive have taken the place of its record of protection.
func isConverted(lists map[string]records.ArchiveList, volid string) bool {
	for _, list := range lists {
		if slices.ContainsFunc(list.Archives, func(a *homelabv1.Archive) bool {
			return a.GetVolid() == volid && (!a.GetProtected() || slices.Contains(a.GetWords(), backupjob.Protected))
		}) {
			return true
		}
	}
	return false
}

// isListedElsewhere reports whether a remaining host has listed the same storage later. Until then, a lost VM needs the old list.
func isListedElsewhere(lists map[string]records.ArchiveList, old records.ArchiveList, removed map[string]bool) bool {
	for _, list := range lists {
		isSame := len(old.Archives) == 0 || slices.ContainsFunc(old.Archives, func(a *homelabv1.Archive) bool { return list.Has(a.GetVolid()) })
		if !removed[list.Host] && list.Storage == old.Storage && list.Listed.After(old.Listed) && isSame {
			return true
		}
	}
	return false
}
