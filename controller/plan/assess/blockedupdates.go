package assess

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// BlockedUpdate holds the package versions of an update from which a machine has not come back.
type BlockedUpdate struct {
	By     records.Machine
	Update records.PackageSet
	// Awaited is true if the machine may still come back in time.
	Awaited bool
}

// BlockedUpdates returns the blocked package versions of all Specs.
func (st *State) BlockedUpdates() []BlockedUpdate { return st.blockedUpdates() }

func findBlockedUpdates(st *State) (all []BlockedUpdate) {
	for _, machine := range slices.Sorted(maps.Keys(st.Desired.Maintenance)) {
		m := st.Maintenance(machine)
		blocked := m.BlockedVersions()
		if isCheckedFirst(st, machine) {
			blocked = m.Suspect
		}
		if !blocked.IsZero() {
			all = append(all, BlockedUpdate{By: machine, Update: blocked, Awaited: m.State == records.Rebooting})
		}
	}
	return all
}

// isCheckedFirst reports whether a guest lacks only its verify commands, which this plan's health checks run before any other guest is updated.
func isCheckedFirst(st *State, machine records.Machine) bool {
	if machine.IsHost() || st.Spec.Guests[machine.Name()] == nil {
		return false
	}
	g := st.Guest(machine.Name())
	return g.Condition.Health == Healthy && g.Record.AwaitsVerify(g.Want)
}

// PackagesAwaitingBoot returns the packages that a machine has installed, and that take effect only at its next boot.
func (st *State) PackagesAwaitingBoot(machine records.Machine, pk *homelabv1.Packages) records.PackageSet {
	if m := st.Maintenance(machine); m.State == records.Installed {
		return m.Trial.Merge(records.KernelAtNextBoot(pk))
	}
	return records.KernelAtNextBoot(pk)
}
