package assess

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Maintenance returns the record of a machine's last update or reboot, corrected by what is seen now. For a machine of another Spec,
// that is the stored record.
func (st *State) Maintenance(of records.Machine) records.Maintenance {
	m := st.Desired.Maintenance[of]
	if len(m.Awaited) > 0 {
		m = withoutReturned(st, of.Name(), m)
	}
	if !m.IsWatched() {
		return m
	}
	if h := st.Fleet.Hosts[of.Name()]; of.IsHost() && h != nil && h.Want.Enabled {
		return m.Observe(hostObservation(st, h), st.Now)
	}
	if g := st.byName[of.Name()]; !of.IsHost() && g != nil && g.VM != nil {
		return m.Observe(guestObservation(st, g), st.Now)
	}
	return m
}

// HostPackages returns a host's packages by the inspection, or else by its observation. It can be nil.
func (st *State) HostPackages(h *inventory.Host) *homelabv1.Packages {
	return cmp.Or(st.Desired.Inspection.Hosts[h.Name].GetPackages(), h.Obs.GetPackages())
}

func hostObservation(st *State, h *inventory.Host) records.MachineObservation {
	drain, drained := st.Desired.Drained[h.Name]
	s := records.MachineObservation{Works: h.Obs != nil, BootID: h.Obs.GetBootId(), Drained: drained && !drain.Ended}
	if !s.Works && !s.Drained {
		s.Fault = "the host became unreachable"
	}
	if !hasStep(h, "") {
		s.Packages = st.HostPackages(h)
	}
	return s
}

func guestObservation(st *State, g *Guest) records.MachineObservation {
	s := records.MachineObservation{System: g.Record.SystemGeneration(), Packages: st.Packages(g)}
	switch {
	case hasStep(g.Host, g.Name), g.Off() && g.Record.Lifecycle().Stop.IsRecorded():
	case g.Condition.Health == Unhealthy:
		stoppedAt := g.stoppedSymptom().Since
		s.Fault = g.Condition.Reason
		s.Off = g.Off()
		s.StoppedByTask = s.Off && !stoppedAt.IsZero()
		s.Packages = g.Probe.GetPackages() // an inspection may be older than the last boot
	case g.Condition.Health == Healthy:
		s.Works = !g.Record.AwaitsVerify(g.Want)
	}
	return s
}

// hasStep reports whether an agent works on a guest or, for the empty name, on its host.
func hasStep(h *inventory.Host, guest string) bool {
	return slices.ContainsFunc(h.Obs.GetSteps(), func(s *homelabv1.StepInFlight) bool { return s.GetGuest() == guest })
}
