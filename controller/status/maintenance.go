package status

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/verifytext"
)

// maintenance returns the outcome of a machine's last update or reboot, or nil.
func (f Facts) maintenance(st *assess.State, of records.Machine) *homelabv1.Maintenance {
	m, recorded := st.Desired.Maintenance[of]
	if !recorded {
		return nil
	}
	seen := st.Maintenance(of)
	if f.Run == 0 || m.State == records.UpdateFailed { // the work of a run would look like a failure
		m = seen
	}
	s := &homelabv1.Maintenance{
		State: string(m.State), Run: m.Run, Failure: m.Failure, DueBy: Stamp(seen.DueBy), LeftOut: m.LeftOut, MissedWindows: m.MissedWindows,
	}
	if beginsCommand(m.Failure, st.Spec.Guests[of.Name()]) {
		s.Failure = verifytext.Failed
	}
	if held := m.Held(); m.State != records.Rebooting && !held.IsZero() {
		s.Held = held.String()
	}
	if of.IsHost() {
		isAway := st.Fleet.Hosts[of.Name()].Obs == nil || seen.State == records.Rebooting
		s.Overdue = isAway && seen.Overdue(f.Now)
	}
	return s
}

// beginsCommand reports whether a failure is the first line of a guest's verify block, which earlier releases could store bare.
func beginsCommand(failure string, g *spec.Guest) bool {
	begins := func(command string) bool { return strings.HasPrefix(command, failure+"\n") }
	return failure != "" && g != nil && slices.ContainsFunc(g.Verify, begins)
}

// addHostMaintenance adds the outcomes of the hosts that a Spec uses.
func (f Facts) addHostMaintenance(st *assess.State) {
	for _, h := range f.Hosts {
		if used := st.Spec.Hosts[h.GetName()]; used != nil && used.Enabled && h.GetMaintenance() == nil {
			h.Maintenance = f.maintenance(st, records.HostMachine(h.GetName()))
		}
	}
}
