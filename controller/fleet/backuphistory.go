package fleet

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// backupTracker guards the histories of backups. Its locks are channels, because a wait for a sync.Mutex would stop the clock of
// testing/synctest.
type backupTracker struct {
	// writing is full while a history changes, and counting while hosts are asked for totals.
	writing, counting chan struct{}
	// recorded has the VMs as their histories have them, by uuid.
	recorded atomic.Pointer[map[string]observedVM]
	// awaitsCounts is true while a host has totals still to give.
	awaitsCounts atomic.Bool
}

// observedVM is what a history takes from an observation.
type observedVM struct{ generation, retention string }

// loadHolds reads the records from which the holds on archives derive.
func (f *Fleet) loadHolds(ctx context.Context, s *Stored) error {
	if len(s.archives) == 0 {
		return nil
	}

	protected, err := f.Store.Volumes.Protected(ctx)
	if err != nil {
		return err
	}
	histories, err := f.Store.Volumes.Histories(ctx)
	if err != nil {
		return err
	}

	s.protected = protected
	s.backupHistories = histories
	return nil
}

// ChangeBackupHistory changes the history of a VM, and creates it if needed.
func (f *Fleet) ChangeBackupHistory(ctx context.Context, uuid string, change func(*records.BackupHistory)) error {
	f.backups.writing <- struct{}{}
	defer func() { <-f.backups.writing }()

	h, err := f.Store.Volumes.History(ctx, uuid)
	if err != nil {
		return err
	}
	if h.Since.IsZero() {
		h.Since = f.Now()
	}

	change(&h)
	return f.Store.Volumes.PutHistory(ctx, uuid, h)
}

// RecordRestoreOfLostVM records when a restore began that has succeeded. Without that record, the VM counts from its first observation.
func (f *Fleet) RecordRestoreOfLostVM(ctx context.Context, uuid string, began time.Time) {
	err := f.ChangeBackupHistory(ctx, uuid, func(h *records.BackupHistory) { h.Generation = h.Generation.AfterRestore(began) })
	if err != nil {
		f.Log.Warn("start of a restore not recorded", "uuid", uuid, "error", err)
	}
}

// TrackBackedUpVMs records the vmgenid and the retention of each VM that a job backs up. It writes a history only after a change.
func (f *Fleet) TrackBackedUpVMs(ctx context.Context) (err error) {
	seen := f.findBackedUpVMs(ctx)
	last := *cmp.Or(f.backups.recorded.Load(), new(map[string]observedVM))
	for uuid, vm := range seen {
		if last[uuid] == vm {
			continue
		}
		err = errors.Join(err, f.ChangeBackupHistory(ctx, uuid, func(h *records.BackupHistory) {
			h.Generation = h.Generation.WithID(vm.generation, f.Now())
			h.Retention = cmp.Or(vm.retention, h.Retention)
		}))
	}

	if err == nil {
		f.backups.recorded.Store(&seen)
	}
	return err
}

// findBackedUpVMs omits a uuid that two VMs have, because either may be the guest.
func (f *Fleet) findBackedUpVMs(ctx context.Context) map[string]observedVM {
	removed := f.Observer.removedHosts(ctx)
	seen := map[string]observedVM{}
	copies := map[string]int{}
	for host, h := range f.Observer.All() {
		for _, vm := range h.Observation.GetVms() {
			if m, _ := mark.Parse(vm.GetMark()); removed[host] || m.Fleet != f.Name || mark.IsRetired(vm.GetMark()) {
				continue
			}

			copies[vm.GetUuid()]++
			if jobs := h.Observation.GetBackupJobs(); len(jobs) > 0 && IsReachable(h) {
				seen[vm.GetUuid()] = observedVM{vm.GetVmgenid(), findRecordedRetention(jobs, vm.GetVmid())}
			}
		}
	}

	maps.DeleteFunc(seen, func(uuid string, _ observedVM) bool { return copies[uuid] > 1 || uuid == "" })
	return seen
}

func findRecordedRetention(jobs []*homelabv1.BackupJob, vmid int32) string {
	for _, job := range jobs {
		record, hasRecord := backupjob.ParseComment(job.GetComment())
		if hasRecord && !record.Unconfirmed && backupjob.HasOurForm(job.GetId()) && slices.Contains(job.GetVmids(), vmid) {
			return cmp.Or(record.Retention, backupjob.KeepAll)
		}
	}
	return ""
}

// FindArchiveTime returns when a listed backup began, or the zero time.
func (s Stored) FindArchiveTime(volid string) time.Time {
	for _, list := range s.archives {
		for _, a := range list.Archives {
			if a.GetVolid() == volid {
				return a.GetAt().AsTime()
			}
		}
	}
	return time.Time{}
}
