package decide

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
)

// policy holds decisions back. The ledger applies it to every decision, and a rule may ask it beforehand.
type policy struct {
	// heal is true if the controller acts by itself. It then repairs unhealthy guests where they are and with
	// the settings that they have. Everything else waits for a person.
	heal bool
	// noRestart is the flag --no-restart.
	noRestart bool
	// only limits the plan to one guest, unless it is empty.
	only string
}

func policyOf(want assess.Desired) policy {
	return policy{heal: want.HealOnly, noRestart: want.NoRestart}
}

// omits reports whether decisions with that cause are dropped without a note.
func (pol policy) omits(c Cause) bool {
	if c == Cleanup {
		return pol.heal || pol.only != ""
	}
	return pol.heal && c == SpecChanged
}

// postpones returns why a decision is left for a later apply. A repair is never postponed: its guest is down already.
func (pol policy) postpones(d Decision) blocker.Reason {
	switch {
	case !pol.noRestart, d.Cause != SpecChanged && d.Cause != AddressChanged:
	case d.Disrupts == RestartsK3s:
		return blocker.Info("k3s would restart, and --no-restart leaves that for later")
	case d.Disrupts == StopsVM && d.Guest.NotStopped():
		return blocker.Info(d.Reason + ", which --no-restart leaves for later")
	}
	return blocker.Reason{}
}

// shows reports whether the plan includes notes about a guest. The empty name stands for hosts and the cluster.
func (pol policy) shows(guest string) bool { return pol.only == "" || pol.only == guest }

// covers reports whether an apply may decide anything for the guest.
func covers(p *planner, g *assess.Guest) bool {
	return p.policy.shows(g.Name) && (!p.policy.heal || needsHealing(p, g))
}
