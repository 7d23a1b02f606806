package fleet

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
)

// maxCountedBackups limits a history, because a Proxmox Backup Server may keep thousands. Held archives are counted in any case.
const maxCountedBackups = 60

var errCountPending = errors.New("the file list is not ready")

// CountFiles adds the totals of the backups in w to the histories, and updates w. It returns the uuids of the VMs whose totals are
// still missing.
func (f *Fleet) CountFiles(ctx context.Context, w *State) (uncounted []string, err error) {
	if uncounted, err = f.countFiles(ctx, w.archives); err != nil {
		return nil, err
	}
	return uncounted, f.loadHolds(ctx, &w.Stored)
}

// CountPendingFiles asks again for the totals that were not ready. It lists no storage.
func (f *Fleet) CountPendingFiles(ctx context.Context) error {
	if !f.backups.awaitsCounts.Load() {
		return nil
	}
	return f.countListedFiles(ctx)
}

func (f *Fleet) countListedFiles(ctx context.Context) error {
	lists, err := f.loadArchives(ctx)
	if err == nil {
		_, err = f.countFiles(ctx, lists)
	}
	return err
}

func (f *Fleet) countFiles(ctx context.Context, lists map[string]records.ArchiveList) (uncounted []string, err error) {
	select {
	case f.backups.counting <- struct{}{}:
		defer func() { <-f.backups.counting }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	guests, err := f.Store.Guests.All(ctx)
	if err != nil {
		return nil, err
	}
	histories, err := f.Store.Volumes.Histories(ctx)
	if err != nil {
		return nil, err
	}

	backups := groupBackups(lists)
	for _, g := range guests {
		h := histories[g.UUID]
		delete(histories, g.UUID)
		if err := f.countBackups(ctx, g, h, backups[g.UUID]); err != nil {
			f.Log.Debug("files of a backup not counted", "guest", g.Name, "error", err)
			uncounted = append(uncounted, g.UUID)
		}
	}
	f.backups.awaitsCounts.Store(len(uncounted) > 0)
	if len(histories) == 0 { // each history has a guest
		return uncounted, nil
	}

	present := f.findBackedUpVMs(ctx)
	for uuid := range histories {
		if _, exists := present[uuid]; !exists && len(backups[uuid]) == 0 {
			err = errors.Join(err, f.Store.Volumes.DeleteHistory(ctx, uuid))
		}
	}
	return uncounted, err
}

// groupBackups returns the backups that have not been marked as stale, by uuid and oldest first. The copies of a backup count once.
func groupBackups(lists map[string]records.ArchiveList) map[string][]*homelabv1.Archive {
	byUUID := map[string][]*homelabv1.Archive{}
	for _, key := range slices.Sorted(maps.Keys(lists)) {
		for _, a := range lists[key].Archives {
			if a.GetUuid() != "" && !slices.Contains(a.GetWords(), backupjob.Stale) {
				byUUID[a.GetUuid()] = append(byUUID[a.GetUuid()], a)
			}
		}
	}

	for uuid, all := range byUUID {
		slices.SortStableFunc(all, func(a, b *homelabv1.Archive) int { return cmp.Compare(a.GetAt().GetSeconds(), b.GetAt().GetSeconds()) })
		byUUID[uuid] = slices.CompactFunc(all, func(a, b *homelabv1.Archive) bool { return a.GetAt().GetSeconds() == b.GetAt().GetSeconds() })
	}
	return byUUID
}

// countBackups asks a guest's host for the totals that its history lacks.
func (f *Fleet) countBackups(ctx context.Context, g records.Guest, h records.BackupHistory, backups []*homelabv1.Archive) error {
	var starts []int64
	req := &agentv1.CountFilesRequest{}
	for i, a := range backups {
		isOfOtherCopy := a.GetVmgenid() != h.Generation.ID && a.GetAt().AsTime().After(h.Generation.Seen) && f.hasGeneration(g, h.Generation.ID)
		if isOfOtherCopy || (i < len(backups)-maxCountedBackups && !slices.ContainsFunc(a.GetWords(), backupjob.IsHold)) {
			continue
		}
		starts = append(starts, a.GetAt().GetSeconds())
		if !slices.Contains(h.Counted, a.GetAt().GetSeconds()) {
			req.Backups = append(req.Backups, startOf(a))
		}
	}
	if len(req.GetBackups()) == 0 || !IsReachable(f.Observer.All()[g.Host]) { // nothing is pruned for a guest whose host is silent
		return nil
	}

	client, err := f.Agents.Client(g.Host, f.AddressOf(g.Host))
	if err != nil {
		return err
	}
	req.Folders = f.findFolders(g)
	asking, cancel := context.WithTimeout(ctx, ListTimeout)
	defer cancel()
	resp, err := client.CountFiles(asking, req)
	if err != nil || len(resp.GetBackups()) != len(req.GetBackups()) {
		return cmp.Or(err, errCountPending)
	}

	return f.ChangeBackupHistory(ctx, g.UUID, func(h *records.BackupHistory) {
		h.KeepOnly(starts)
		for i, totals := range resp.GetBackups() {
			folders := map[string]records.Totals{}
			for path, t := range totals.GetFolders() {
				folders[path] = records.Totals{Files: t.GetFiles(), Bytes: t.GetBytes()}
			}
			setAside := records.Totals{Files: totals.GetSetAside().GetFiles(), Bytes: totals.GetSetAside().GetBytes()}
			h.AddBackup(req.GetBackups()[i].GetAt().AsTime(), folders, setAside)
		}
	})
}

// hasGeneration reports whether a guest's VM has a vmgenid now.
func (f *Fleet) hasGeneration(g records.Guest, id string) bool {
	return id != "" && slices.ContainsFunc(f.Observer.All()[g.Host].Observation.GetVms(), func(vm *homelabv1.VirtualMachine) bool {
		return vm.GetUuid() == g.UUID && vm.GetVmgenid() == id
	})
}

// findFolders returns the paths of a guest's volumes. The host agent adds the data disks.
func (f *Fleet) findFolders(g records.Guest) (folders []string) {
	for _, cached := range f.volumes.Range {
		tracked, _ := cached.(trackedVolumes)
		for _, v := range tracked.current.All {
			if v.Guest == g.Name && v.Path != "" {
				folders = append(folders, v.Path)
			}
		}
	}
	slices.Sort(folders)
	return folders
}
