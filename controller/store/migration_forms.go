package store

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// renameSnapshotRuns corrects the periodic snapshots that earlier releases recorded as "heal".
func (m *migration) renameSnapshotRuns(ctx context.Context) error {
	return m.convertAll(ctx, "runs/", convertMessage(func(r *controllerv1.RunRecord) {
		if r.GetBy() == "snapshots" && r.GetWhat() == "heal" {
			r.What = "snapshot"
		}
	}))
}

// dropExcusedWorkloads deletes the workloads whose outage a user has accepted. Earlier releases only marked them.
func (m *migration) dropExcusedWorkloads(ctx context.Context) error {
	type oldWorkload struct {
		records.Workload
		Excused bool `json:"excused,omitempty"`
	}

	return m.convertAll(ctx, workloadsKind, convertJSON(func(all *[]oldWorkload) {
		*all = slices.DeleteFunc(*all, func(w oldWorkload) bool { return w.Excused })
	}))
}

// oldWindow is a Window of the releases that recorded a failed run there, and not for a guest.
type oldWindow struct {
	Window
	StoppedBy int64 `json:"stoppedBy,omitempty"`
}

// moveWindowFailures moves the failure of a window to all guests of its Spec, because the record does not name the guest.
func (m *migration) moveWindowFailures(ctx context.Context) error {
	values, _, err := m.db.list(ctx, windowKind)
	if err != nil {
		return err
	}

	for _, v := range values {
		window, _ := decode[oldWindow](v) // the readers of a damaged record report it
		if window.StoppedBy == 0 {
			continue
		}
		if err := m.moveWindowFailure(ctx, v, window.StoppedBy); err != nil {
			return err
		}
	}
	return nil
}

func (m *migration) moveWindowFailure(ctx context.Context, window value, run int64) error {
	specs, err := m.storedSpecs(ctx)
	sp := specs[idOf(window.key)]
	if err != nil || sp == nil {
		return err
	}

	stopWindows := convertJSON(func(record *records.Maintenance) { record.StopWindows(max(run, record.FailedWindow)) })
	for _, guest := range sp.GuestNames() {
		if err := m.convertKey(ctx, maintenancePrefix+string(records.GuestMachine(guest)), stopWindows); err != nil {
			return err
		}
	}

	// This comes last, so that an interrupted migration loses no failure.
	return m.convert(ctx, window, convertJSON(func(w *oldWindow) { w.StoppedBy = 0 }))
}

// copyRebootDeadlines gives a rebooting host its deadline. Earlier releases stored that only in the goal.
func (m *migration) copyRebootDeadlines(ctx context.Context) error {
	values, _, err := m.db.list(ctx, goalSlotKind)
	if err != nil {
		return err
	}

	for _, v := range values {
		g, _ := decode[goal.Goal](v) // the readers of a damaged record report it
		if !g.IsMaintenance() || g.Operation.Kind != assess.OpUndrain {
			continue
		}
		reboot := g.Operation.Reboot()
		if reboot == nil || reboot.BackBy.IsZero() {
			continue
		}

		key := maintenancePrefix + string(records.HostMachine(g.Operation.Host))
		err := m.convertKey(ctx, key, convertJSON(func(host *records.Maintenance) {
			knowsReboot := host.HostUpdateID == reboot.BootID
			if host.DueBy.IsZero() && !knowsReboot {
				host.ExpectBack(reboot.BootID, reboot.BackBy)
			}
		}))
		if err != nil {
			return err
		}
	}
	return nil
}
