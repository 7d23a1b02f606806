package engine

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// drainRecords stores which hosts are drained.
type drainRecords struct {
	fleet    *fleet.Fleet
	life     context.Context
	lock     *store.Lock
	req      *request.Stage
	specID   store.SpecID
	progress *progress
}

// recordDrainStart records, before the first step, which guests of a drained host stay off, or that a person has ended
// the drain.
func (dr *drainRecords) recordDrainStart(ctx context.Context, w fleet.State, drain *homelabv1.HostDrain) error {
	op := dr.req.Options.Op
	if drain != nil {
		all, err := dr.fleet.Store.Drains.All(ctx) // w lacks a drain that is over only for this Spec
		if err != nil {
			return err
		}

		host := drain.GetHost()
		old, drained := all[host]
		byPerson := drained && !old.Ended && !old.ForReboot
		guests := slices.Concat(drain.GetGuests(), old.Guests)
		slices.Sort(guests)
		record := records.Drain{
			At: dr.fleet.Now().UTC(), By: dr.req.By, BootID: w.Hosts[host].Observation.GetBootId(),
			Guests: slices.Compact(guests), ForReboot: op.Reboot() != nil && !byPerson,
		}
		if record.ForReboot {
			record.Owner = dr.req.ID
		}
		return dr.fleet.Store.Drains.Put(ctx, dr.lock, host, record)
	}

	if !op.Is(assess.OpUndrain) || op.Maintenance != nil { // the boot or a complete return ends that drain
		return nil
	}
	d, drained := w.Drained[op.Host]
	if !drained {
		return nil
	}

	d.Ended = true
	w.Drained[op.Host] = d
	return dr.fleet.Store.Drains.Put(ctx, dr.lock, op.Host, d)
}

// giveUpUnusedDrain makes a person's drain temporary if its run ends early, and has stopped and moved no guest. drain may be nil.
func (dr *drainRecords) giveUpUnusedDrain(w fleet.State, drain *homelabv1.HostDrain) {
	_, wasDrained := w.Drained[drain.GetHost()]
	if drain == nil || wasDrained || dr.progress.hasDone("", homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_MIGRATE) {
		return
	}

	all, err := dr.fleet.Store.Drains.All(dr.life)
	if err == nil {
		record := all[drain.GetHost()]
		record.Owner = dr.req.ID
		err = dr.fleet.Store.Drains.Put(dr.life, dr.lock, drain.GetHost(), record)
	}
	if err != nil {
		dr.fleet.Log.Warn("owner of the drain not stored", "host", drain.GetHost(), "error", err)
	}
}

// forgetDrainsOfReturnedHosts forgets the drains of hosts that are back, after a run has started their guests. If a guest did not
// start, the next apply tries again.
func (dr *drainRecords) forgetDrainsOfReturnedHosts(w fleet.State) {
	op := dr.req.Options.Op
	notBack := (op.Reboot() != nil || op.ReturnsHost()) && !dr.progress.isFlawless()
	if otherWork := op != nil && op.Kind != assess.OpUndrain; otherWork || notBack {
		return
	}

	_, back := assess.DrainedHosts(dr.fleet.Desired(dr.req.Spec, w), fleet.Observed(dr.req.Spec, w), dr.fleet.Now())
	if op.ReturnsHost() && !slices.Contains(back, op.Host) {
		back = append(back, op.Host)
		if w.Drained[op.Host].ForReboot && len(dr.req.Stages) == 0 {
			dr.progress.warnf("", "%s was not rebooted\n%v", op.Host, remediation.Status.To("to see what is left to do"))
		}
	}

	for _, host := range back {
		if op != nil && op.Host != host {
			continue
		}
		dr.endDrainForSpec(w, host)
	}
}

// endDrainForSpec ends the drain of a host for the run's Spec. The drain remains for the guests of other Specs, or heal would
// treat them as failed.
func (dr *drainRecords) endDrainForSpec(w fleet.State, host string) {
	table := dr.fleet.Store.Drains
	all, err := table.All(dr.life)
	d := all[host]
	d.Guests = slices.DeleteFunc(d.Guests, func(guest string) bool {
		return !w.Specs.IsOwnedByOtherSpec(guest) || w.Specs.Owner(guest).SetAside || w.Guests[guest].Lifecycle().VM == records.VMDeleted
	})
	d.Returned = append(d.Returned, string(dr.specID))

	switch {
	case err != nil:
	case len(d.Guests) > 0:
		err = table.Put(dr.life, dr.lock, host, d)
	default:
		err = table.Delete(dr.life, dr.lock, host)
	}
	if err != nil {
		dr.fleet.Log.Warn("drain not forgotten", "host", host, "error", err)
	}
}
