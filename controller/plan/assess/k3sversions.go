package assess

import (
	"slices"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// NodeVersions returns the versions of k3s that the Spec's nodes have or report, lowest first. unseen are the
// nodes that have a VM, but show neither a version nor that they have no k3s.
func (st *State) NodeVersions() (all []k3s.Version, unseen []string) {
	for _, name := range st.Spec.GuestNames() {
		g := st.Guest(name)
		if !g.Want.IsK3sNode() {
			continue
		}

		had := len(all)
		for _, text := range []string{g.Probe.GetK3S().GetVersion(), st.Node(g).GetVersion()} {
			if v, err := k3s.ParseVersion(text); err == nil {
				all = append(all, v)
			}
		}
		if len(all) == had && g.Record.Lifecycle().VM == records.HasVM && !fact.IsYes(g.Probe.GetK3S().GetLooked()) {
			unseen = append(unseen, name)
		}
	}

	slices.SortFunc(all, k3s.Version.Compare)
	return all, unseen
}

// ForeignVersion returns the lowest version among the servers that are no guests. No node may be newer.
func (st *State) ForeignVersion() (lowest k3s.Version, ok bool) {
	for _, n := range st.Cluster.Servers() {
		if v, err := k3s.ParseVersion(n.GetVersion()); err == nil && st.GuestOfNode(n.GetName()) == nil && (!ok || v.Compare(lowest) < 0) {
			lowest = v
			ok = true
		}
	}
	return lowest, ok
}
