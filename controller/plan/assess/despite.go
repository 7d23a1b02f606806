package assess

import (
	"slices"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// DespiteName returns the value of --despite that means a machine. If a storage has the same name, the plain name means the storage.
func (st *State) DespiteName(machine records.Machine) string {
	for _, h := range st.Fleet.SortedHosts {
		if slices.ContainsFunc(h.Obs.GetStorages(), func(s *homelabv1.Storage) bool { return s.GetName() == machine.Name() }) {
			return string(machine)
		}
	}
	return machine.Name()
}

// IsOverridden reports whether --despite names a machine.
func (st *State) IsOverridden(machine records.Machine) bool {
	names := st.Desired.Operation.Overrides()
	return slices.Contains(names, string(machine)) || slices.Contains(names, st.DespiteName(machine))
}

// IsWaived reports whether --despite ends the wait for a VM or container of a host. The host's name stands for all of them, unless
// the host blocks package versions. Then its name only lifts that block.
func (st *State) IsWaived(host records.Machine, a records.AwaitedVM) bool {
	wholeHost := st.IsOverridden(host) && st.Maintenance(host).BlockedVersions().IsZero()
	return wholeHost || a.IsAmong(st.Desired.Operation.Overrides())
}
