package plan

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// With heal: auto the controller repairs unhealthy guests by itself, where they are and with the settings
// that they have. All else waits for a person.

// needsHealing says whether heal may plan anything for a guest: it is not healthy, and not because a person
// wanted that.
func (m *model) needsHealing(g *guestView) bool {
	switch health := m.condition(g).health; {
	case g.vm == nil:
		return g.heals()
	case health == Healthy, health == Standby:
		return false
	case g.record.Recreating:
		return true
	case g.want.IsMember() && !g.record.Joined && !g.record.ReadyAt.IsZero():
		return false // hlctl k3s remove
	}
	return g.situation != Stopped || !m.stoppedByPerson(g)
}

// stoppedByPerson says whether a guest is off because somebody stopped it with hlctl, or shut it down in
// Proxmox while its host kept running.
func (m *model) stoppedByPerson(g *guestView) bool {
	if g.record.Resting {
		return !g.record.Restarting && !slices.Contains(m.want.Drained[g.host.Name].Guests, g.name)
	}
	return m.shutDown(g) && !g.host.BootedAfter(g.host.Time(g.vm.GetLastStop().GetEnded()), m.now)
}

// onlyHealing removes all steps from the plan but those for unhealthy guests, and the steps that
// these wait for.
func (m *model) onlyHealing() {
	m.only(func(s *homelabv1.Step) bool {
		g := m.byName[s.GetGuest()]
		return g != nil && g.heals() || slices.ContainsFunc(m.voting, func(g *guestView) bool { return g.name == s.GetGuest() && g.started })
	})
}

// heals says whether the steps of a guest bring back one that was healthy before: by a remedy,
// by a start, or by finishing a recreation.
func (g *guestView) heals() bool {
	switch g.situation {
	case Absent, HalfBuilt, Unfinished:
		return g.record.Recreating || len(g.held) > 0 && !g.record.Resting // else it was destroyed on purpose
	case Stopped, Paused, Booting, Booted:
		return g.remedied || g.wasHealthy() || g.record.Recreating
	}
	return false
}
