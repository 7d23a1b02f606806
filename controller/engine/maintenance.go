package engine

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/goal"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// maintenanceRecords writes the record of a machine before each step that changes it, so that the watch can judge the outcome
// without the run. Package records has the rules.
type maintenanceRecords struct {
	table  maintenanceTable
	fleet  machineInspector
	hosts  func() map[string]fleet.HostState // as last seen
	now    func() time.Time
	log    *slog.Logger
	timing *Timing

	life     context.Context
	lock     *store.Lock
	req      *request.Stage
	number   int64 // of the run
	progress *progress
	systems  map[string]int32 // by guest: the generation of its system when the run began
}

// maintenanceTable stores the records; see store.MaintenanceTable. Change may call its function more than once.
type maintenanceTable interface {
	All(context.Context) (map[records.Machine]records.Maintenance, error)
	Change(context.Context, records.Machine, func(*records.Maintenance)) error
	Rename(ctx context.Context, lock *store.Lock, from, to records.Machine) error
	Forget(context.Context, records.Machine) error
}

// machineInspector reads the state of machines; see fleet.Fleet. An unreachable machine is not an error.
type machineInspector interface {
	Assess(*spec.Spec, fleet.State) *assess.State
	Inspect(context.Context, fleet.Machines) (assess.Inspection, error)
	StoreOutcomes(context.Context, *spec.Spec, fleet.State) error
}

// change changes the record of a machine, unless the run lock is lost.
func (mr *maintenanceRecords) change(of records.Machine, change func(*records.Maintenance)) error {
	select {
	case <-mr.lock.Lost():
		return store.ErrLockLost
	default:
		return mr.table.Change(mr.life, of, change)
	}
}

// recordRunStart stores what the observation and the plan say about the machines, before the first step.
func (mr *maintenanceRecords) recordRunStart(w fleet.State, p *homelabv1.Plan) error {
	mr.systems = make(map[string]int32, len(w.Guests))
	for name, rec := range w.Guests {
		mr.systems[name] = rec.SystemGeneration()
	}

	op := mr.req.Options.Op
	if !mr.isAfterHostReboot() {
		if err := mr.fleet.StoreOutcomes(mr.life, mr.req.Spec, w); err != nil {
			return err
		}
	}
	if err := mr.storeAwaitedVMs(w, p); err != nil {
		return err
	}
	if err := mr.storeHostDeadline(w, p); err != nil {
		return err
	}

	switch {
	case op == nil, op.Maintenance == nil, len(goal.Blockers(p)) > 0:
		return nil
	case mr.req.IsLater():
		return mr.storeMissedUpdates(w, p)
	}
	return errors.Join(mr.storeOverrides(w), mr.storeSkipReasons(p))
}

// isAfterHostReboot reports whether the stage follows a host's reboot. A guest that looks healthy then has not passed its checks yet.
func (mr *maintenanceRecords) isAfterHostReboot() bool {
	awaitsHost := mr.req.Is(assess.OpUndrain) && mr.req.Options.Op.Reboot() != nil
	return awaitsHost || mr.req.Is(assess.OpHealthCheck)
}

// storeHostDeadline stores by when a host that is drained for its reboot must be back. A user's drain has no deadline.
func (mr *maintenanceRecords) storeHostDeadline(w fleet.State, p *homelabv1.Plan) error {
	op := mr.req.Options.Op
	if op == nil || op.Host == "" {
		return nil
	}

	reboot := op.Reboot()
	seen := w.Hosts[op.Host]
	return mr.change(records.HostMachine(op.Host), func(m *records.Maintenance) {
		switch {
		case p.GetDrain() != nil && reboot == nil:
			m.ExpectBack("", time.Time{})
		case p.GetDrain() != nil:
			m.ExpectBack(seen.Observation.GetBootId(), mr.now().UTC().Add(mr.timing.HostReboot))
		}
	})
}

func (mr *maintenanceRecords) storeOverrides(w fleet.State) (err error) {
	st := mr.fleet.Assess(mr.req.Spec, w)
	for machine := range w.Maintenance {
		if st.IsOverridden(machine) {
			err = errors.Join(err, mr.change(machine, (*records.Maintenance).UnblockVersions))
		}
	}
	return err
}

// storeSkipReasons stores why the confirmed plan skips guests. Later stages download no package lists, and so would not see all reasons.
func (mr *maintenanceRecords) storeSkipReasons(p *homelabv1.Plan) error {
	reasons := whySkipped(p, p.GetNext().GetPreview())
	for name, pk := range mr.req.Options.Inspection.Guests {
		err := mr.change(records.GuestMachine(name), func(m *records.Maintenance) {
			if assess.HasAllUpdates(pk) {
				m.MarkUpToDate(mr.systems[name])
			}
			m.SetSkipReason(reasons[name])
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// whySkipped returns, by guest, why plans refuse or skip it.
func whySkipped(plans ...*homelabv1.Plan) map[string]string {
	reasons := map[string]string{}
	for _, p := range plans {
		for _, n := range p.GetNotes() {
			switch n.GetKind() {
			case homelabv1.NoteKind_NOTE_KIND_UNCHANGED, homelabv1.NoteKind_NOTE_KIND_INFO, homelabv1.NoteKind_NOTE_KIND_WARNING:
			default:
				reasons[n.GetGuest()] = cmp.Or(reasons[n.GetGuest()], n.GetText())
			}
		}
	}
	return reasons
}

// guestsWithInstallStep returns the guests in which a plan installs updates.
func guestsWithInstallStep(p *homelabv1.Plan) map[string]bool {
	guests := map[string]bool{}
	for _, s := range p.GetSteps() {
		if s.GetAction() == homelabv1.Action_ACTION_INSTALL {
			guests[s.GetGuest()] = true
		}
	}
	return guests
}

// storeMissedUpdates stores a failure for each guest whose confirmed update a later stage cannot install, because that stage
// may run unattended.
func (mr *maintenanceRecords) storeMissedUpdates(w fleet.State, p *homelabv1.Plan) error {
	op := mr.req.Options.Op
	if !op.Is(assess.OpUpdate, assess.OpHostUpdate) || op.InWindow() {
		return nil
	}

	inspected := mr.req.Options.Inspection
	planned := guestsWithInstallStep(p)
	reasons := whySkipped(p)
	for _, name := range op.NamedGuests() {
		updateAttempted := w.Guests[name].Lifecycle().Stop.IsRecorded() && slices.Contains(w.Drained[op.Host].Guests, name)
		if inspected.Unconfirmed[name] || planned[name] || updateAttempted || assess.HasAllUpdates(inspected.Guests[name]) {
			continue
		}

		why := reasons[name]
		if why == "" { // the plan has only a remark
			why = "the guest could not be updated when the update reached it"
			mr.progress.updateSummary(func(sum *homelabv1.Summary) { sum.Skipped++ })
		}
		err := mr.change(records.GuestMachine(name), func(m *records.Maintenance) { m.MarkMissed(mr.number, mr.systems[name], why) })
		if err != nil {
			return err
		}
	}
	return nil
}

// storeStepBegin stores what a step is about to do to its machine.
func (mr *maintenanceRecords) storeStepBegin(s *homelabv1.Step) error {
	machine := records.MachineOf(s)
	system := mr.systems[s.GetGuest()]
	now := mr.now().UTC()

	switch s.GetAction() {
	case homelabv1.Action_ACTION_INSTALL, homelabv1.Action_ACTION_HOST_INSTALL:
		return mr.change(machine, func(m *records.Maintenance) { m.BeginInstall(mr.number, system, s.GetPackages()) })
	case homelabv1.Action_ACTION_START:
		g := mr.req.Spec.Guests[s.GetGuest()]
		if g == nil || mr.hasNewSystem(g.Name) {
			return nil
		}
		return mr.change(machine, func(m *records.Maintenance) { m.BeginStart(system, now.Add(g.Timeouts.Boot+g.Timeouts.Join)) })
	case homelabv1.Action_ACTION_REBOOT:
		boots := records.KernelAtNextBoot(mr.hosts()[s.GetHost()].Observation.GetPackages())
		return mr.change(machine, func(m *records.Maintenance) {
			m.BeginReboot(mr.number, mr.req.Options.Op.Reboot().BootID, boots)
			m.ExpectBack(s.GetBootId(), now.Add(mr.timing.HostReboot))
		})
	default:
		return nil
	}
}

func (mr *maintenanceRecords) hasNewSystem(guest string) bool {
	return mr.progress.hasDone(guest, homelabv1.Action_ACTION_CREATE)
}

// storeStepEnd stores what the end of a step means for its machine. It returns the step's error, which a boot also gets if the
// update does not run afterwards.
func (mr *maintenanceRecords) storeStepEnd(s *homelabv1.Step, failure error) error {
	if failure == nil {
		return mr.storeStepSuccess(s)
	}
	if errors.Is(failure, errAbandoned) || errors.Is(failure, context.Canceled) || mr.life.Err() != nil {
		return failure
	}

	err := mr.change(records.MachineOf(s), func(m *records.Maintenance) {
		why := remediation.TextOf(failure).WithoutFixes()
		switch s.GetAction() {
		case homelabv1.Action_ACTION_INSTALL, homelabv1.Action_ACTION_HOST_INSTALL:
			if m.State == records.Installing { // otherwise the health checks between nodes prevented the step from being sent
				m.MarkFailed(why)
			}
		case homelabv1.Action_ACTION_REBOOT:
			if errors.Is(failure, errdefs.ErrRefused) {
				m.CancelReboot()
			}
		case homelabv1.Action_ACTION_BOOT, homelabv1.Action_ACTION_JOIN, homelabv1.Action_ACTION_SOAK, homelabv1.Action_ACTION_VERIFY:
			if !mr.hasNewSystem(s.GetGuest()) {
				m.MarkDown(mr.systems[s.GetGuest()], why)
			}
		default:
		}
	})
	if err != nil {
		mr.log.Warn("failure of maintenance not stored", "step", s.GetId(), "error", err)
	}
	return failure
}

func (mr *maintenanceRecords) storeStepSuccess(s *homelabv1.Step) error {
	machine := records.MachineOf(s)
	switch a := s.GetAction(); {
	case a == homelabv1.Action_ACTION_INSTALL, a == homelabv1.Action_ACTION_HOST_INSTALL:
		return mr.change(machine, (*records.Maintenance).EndInstall)
	case a == homelabv1.Action_ACTION_BOOT && s.GetIfRebootNeeded():
		return mr.checkUpdateActive(machine)
	case mr.isLastCheck(s): // a later observation may find the cluster down, and could not tell that the guest has worked
		return mr.change(machine, func(m *records.Maintenance) {
			*m = m.Observe(records.MachineObservation{Works: true, System: m.System}, mr.now())
		})
	case action.VariantOf(s).Renames():
		return mr.table.Rename(mr.life, mr.lock, records.GuestMachine(s.GetWas()), machine)
	}
	return nil
}

// isLastCheck reports whether a step of an update shows that its guest works.
func (mr *maintenanceRecords) isLastCheck(s *homelabv1.Step) bool {
	last := homelabv1.Action_ACTION_SOAK
	if g := mr.req.Spec.Guests[s.GetGuest()]; g != nil && len(g.Verify) > 0 {
		last = homelabv1.Action_ACTION_VERIFY
	}
	return mr.req.Is(assess.OpUpdate) && s.GetAction() == last
}

// storeAwaitedVMs forgets the VMs and containers that the user does not want to wait for, and records those of a host that
// the plan drains.
func (mr *maintenanceRecords) storeAwaitedVMs(w fleet.State, p *homelabv1.Plan) error {
	op := mr.req.Options.Op
	if op == nil || len(goal.Blockers(p)) > 0 {
		return nil
	}

	despite := op.Overrides()
	for machine, old := range w.Maintenance {
		if len(old.Awaited) == 0 || len(despite) == 0 || mr.req.IsLater() {
			continue
		}
		st := mr.fleet.Assess(mr.req.Spec, w)
		err := mr.change(machine, func(m *records.Maintenance) {
			m.StopAwaiting(func(a records.AwaitedVM) bool { return st.IsWaived(machine, a) })
		})
		if err != nil {
			return err
		}
	}

	if p.GetDrain() == nil {
		return nil
	}
	running := mr.fleet.Assess(mr.req.Spec, w).InstancesToAwait(op.Host)
	return mr.change(records.HostMachine(op.Host), func(m *records.Maintenance) { m.AwaitVMs(running) })
}
