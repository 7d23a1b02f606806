package status

import (
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// lastMaintenance returns the outcome of a machine's last update or reboot, or nil.
func (f Facts) lastMaintenance(st *assess.State, of records.Machine) *homelabv1.Maintenance {
	m, recorded := st.Desired.Maintenance[of]
	if !recorded {
		return nil
	}
	seen := st.Maintenance(of)
	if f.Run == 0 || m.State == records.UpdateFailed { // the work of a run would look like a failure
		m = seen
	}

	s := &homelabv1.Maintenance{
		State: string(m.State), Run: m.Run, Failure: m.Failure, DueBy: Timestamp(seen.DueBy), LeftOut: m.SkipReason, MissedWindows: m.MissedWindows,
		Postponed: seen.Postponed,
	}
	if g := st.Guest(of.Name()); !of.IsHost() && g != nil && st.CheckPowerProtection("", g.VMID, g.VM).Blocks() {
		s.MissedWindows = 0 // a protected guest gets no updates
	}
	if h := st.Fleet.Hosts[of.Name()]; of.IsHost() && h != nil {
		isAway := h.Obs == nil || seen.State == records.Rebooting
		s.Overdue = isAway && seen.IsOverdue(f.Now)
	}

	// A reboot blocks its versions too. That becomes a problem when the reboot is late, and nothing else reports it.
	isAbandoned := f.Run == 0 && seen.IsOverdue(f.Now) && !s.GetOverdue()
	if m.State != records.Rebooting || isAbandoned {
		s.Held = m.BlockedVersions().String()
	}
	return s
}

// addHostMaintenance adds the outcomes of the hosts that a Spec uses.
func (f Facts) addHostMaintenance(st *assess.State) {
	for _, h := range f.Hosts {
		name := h.GetName()
		if used := st.Spec.Hosts[name]; used == nil || !used.Enabled {
			continue
		}

		if h.GetMaintenance() == nil {
			h.Maintenance = f.lastMaintenance(st, records.HostMachine(name))
		}
		drain := st.Desired.Drained[name]
		calledOff := drain.ForReboot && f.Run == 0 && h.GetMaintenance().GetState() != string(records.Rebooting)
		switch m := h.GetMaintenance(); {
		case m == nil:
		case name == f.Maintained:
			m.Run = f.Run
		case st.Fleet.Hosts[name].Drained && (drain.Failed || calledOff):
			m.Overdue = true // no run will bring its guests back
		}
	}
}

// blockingUpdates returns the updates that block package versions, by machine. Only a Spec that uses a machine can see it recover.
func (f Facts) blockingUpdates() map[string]*homelabv1.Maintenance {
	if len(f.Specs) == 0 {
		return nil
	}

	all := map[string]*homelabv1.Maintenance{}
	for machine := range f.Specs[0].Assessed.Desired.Maintenance {
		seesNoBlock := func(s Spec) bool { return f.lastMaintenance(s.Assessed, machine).GetHeld() == "" }
		if !slices.ContainsFunc(f.Specs, seesNoBlock) {
			all[string(machine)] = f.lastMaintenance(f.Specs[0].Assessed, machine)
		}
	}
	return all
}
