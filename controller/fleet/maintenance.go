package fleet

import (
	"context"
	"reflect"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/spec"
)

// StoreOutcomes stores what a state shows of the updates and reboots that have begun. It leaves a record alone that has changed
// since the state was read.
func (f *Fleet) StoreOutcomes(ctx context.Context, sp *spec.Spec, w State) error {
	var st *assess.State
	for machine, old := range w.Maintenance {
		if !old.IsWatched() && len(old.Awaited) == 0 {
			continue
		}

		if st == nil {
			st = f.Assess(sp, w)
		}
		seen := st.Maintenance(machine)
		if reflect.DeepEqual(old, seen) {
			continue
		}

		err := f.Store.Maintenance.Change(ctx, machine, func(m *records.Maintenance) {
			if reflect.DeepEqual(old, *m) {
				*m = seen
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// StoreHostReturns ends the drains of the hosts that have booted since. So a drain excuses only one absence.
func (f *Fleet) StoreHostReturns(ctx context.Context, sp *spec.Spec, w State) error {
	if len(w.Drained) == 0 {
		return nil
	}
	_, back := assess.DrainedHosts(f.Desired(sp, w), Observed(sp, w), f.Now())
	for _, host := range back {
		d := w.Drained[host]
		if d.Ended || w.Hosts[host].ObservedAt.Before(d.At) {
			continue
		}
		if err := f.Store.Drains.End(ctx, host, d.At); err != nil {
			return err
		}
	}
	return nil
}

// FailedWindow returns the run whose failure keeps a Spec from using its window, or 0.
func (s Stored) FailedWindow(sp *spec.Spec) int64 {
	var run int64
	for name := range sp.Guests {
		run = max(run, s.Maintenance[records.GuestMachine(name)].FailedWindow)
	}
	return run
}
