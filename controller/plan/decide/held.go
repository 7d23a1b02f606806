package decide

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// No machine installs or boots the package versions with which another has failed, in any Spec. A person may name the failed machine
// to try them there again. Naming another overrides nothing, because a command that is typed again names the same machines.

// hold is an update that a machine has not come back from.
type hold struct {
	by     records.Machine
	update records.PackageSet
	// awaited is true if the machine may still come back in time.
	awaited bool
}

func findHolds(p *planner) (all []hold) {
	for _, machine := range slices.Sorted(maps.Keys(p.Desired.Maintenance)) {
		m := p.Maintenance(machine)
		held := m.Held()
		if isCheckedFirst(p, machine) {
			held = m.Suspect
		}
		if !held.IsZero() {
			all = append(all, hold{by: machine, update: held, awaited: m.State == records.Rebooting})
		}
	}
	return all
}

// isCheckedFirst reports whether a guest lacks only its verify commands, which this plan's gate runs before any other turn.
func isCheckedFirst(p *planner, machine records.Machine) bool {
	if machine.IsHost() || p.Spec.Guests[machine.Name()] == nil {
		return false
	}
	g := p.Guest(machine.Name())
	return g.Condition.Health == assess.Healthy && g.Record.AwaitsVerify(g.Want)
}

// afterBoot returns what a machine has installed, and runs only after its next boot.
func afterBoot(p *planner, machine records.Machine, pk *homelabv1.Packages) records.PackageSet {
	if m := p.Maintenance(machine); m.State == records.Installed {
		return m.Trial.And(records.AtNextBoot(pk))
	}
	return records.AtNextBoot(pk)
}

// mayGet returns why a machine must not get an update with which a machine has failed.
func mayGet(p *planner, machine records.Machine, u records.PackageSet) blocker.Reason {
	op := p.Desired.Operation
	triesAgain := !op.Everyone && !u.Shared(p.Maintenance(machine).Held()).IsZero()
	for _, h := range p.holds() {
		shared := u.Shared(h.update)
		failed := h.by.Name()
		ownTurn := h.by == machine && h.awaited
		if shared.IsZero() || triesAgain || ownTurn || slices.Contains(op.Maintenance.Despite, failed) {
			continue
		}
		despite := remediation.Update.To("to go on all the same", machine.Name(), "--despite", failed)
		if h.awaited {
			return blocker.Skipped("it does not get "+shared.String()+" until "+failed+" is back from the same update").With(later("then run it again"), despite)
		}
		text := "it does not get " + shared.String() + ", because " + failed + " failed after the same update"
		return blocker.Refused(text).With(remediation.Status.To("that ends when "+failed+" runs well with it, or with newer versions; to see what it needs"), despite)
	}
	return blocker.Reason{}
}

// warnOfOverrides names the holds that the request ends.
func warnOfOverrides(p *planner) {
	op := p.Desired.Operation
	if op == nil || op.Maintenance == nil {
		return
	}
	for _, h := range p.holds() {
		if slices.Contains(op.Maintenance.Despite, h.by.Name()) {
			p.noteFleet(blocker.Warning("from now on all machines may get " + h.update.String() + ", although " + h.by.Name() + " was not seen to run well with that"))
		}
	}
}
