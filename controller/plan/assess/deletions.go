package assess

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/records"
)

// Deletes reports whether the request deletes a guest permanently, one by one. An apply does that only with dropped
// guests of this Spec that wait for no new name.
func (st *State) Deletes(name string) bool {
	if op := st.Desired.Operation; op != nil {
		return op.Is(OpDelete) && op.Names(name)
	}
	_, named := st.Desired.Delete[name]
	return (named || st.Desired.Prune) && !st.Desired.HealOnly && st.isUnwanted(name)
}

// isUnwanted reports whether a name is that of a guest which neither this nor another Spec needs.
func (st *State) isUnwanted(name string) bool {
	return st.Spec.Guests[name] == nil && !st.Desired.GuestsOfOtherSpecs[name] && !IsAuxiliaryVM(name) && !st.formerNames[name]
}

// Deletions returns the guests that an apply deletes, in that order: servers last, and otherwise the highest number first.
func (st *State) Deletions() []*Guest {
	if len(st.Desired.Delete) == 0 && !st.Desired.Prune {
		return nil
	}

	names := slices.AppendSeq(slices.Clone(st.droppedNames), maps.Keys(st.Fleet.Ours))
	names = slices.DeleteFunc(names, func(name string) bool { return !st.Deletes(name) })
	slices.SortFunc(names, func(a, b string) int { return compareNumbered(b, a) })

	var others, servers []*Guest
	for _, name := range slices.Compact(names) {
		switch g := st.Guest(name); {
		case st.hasVanished(g) && !g.Record.Lifecycle().InCluster() && len(st.Work.Intents[name]) == 0: // only its placeholder VM or its retained disk remains
		case g.Want.IsServer():
			servers = append(servers, g)
		default:
			others = append(others, g)
		}
	}
	return append(others, servers...)
}

// hasVanished reports whether the record says that a dropped guest has no VM, and no host shows one.
func (st *State) hasVanished(g *Guest) bool {
	return len(st.Fleet.Ours[g.Name]) == 0 && g.Record.Lifecycle().VM != records.HasVM
}

// compareNumbered orders names so that worker-9 comes before worker-10.
func compareNumbered(a, b string) int {
	const digits = "0123456789"
	return cmp.Or(cmp.Compare(strings.TrimRight(a, digits), strings.TrimRight(b, digits)), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

// ObsoleteRecords returns the deleted guests whose records are no longer needed: neither a host nor the cluster has
// anything of them. A retained system disk needs the recorded MACs for its network.
func (st *State) ObsoleteRecords() (guests []*Guest) {
	for _, name := range st.droppedNames {
		r := st.Desired.Guests[name]
		if deleted := r.Lifecycle().VM == records.VMDeleted || st.Deletes(name); r.UUID == "" || !st.isUnwanted(name) || !deleted {
			continue
		}

		g := st.Guest(name)
		lostForGood := g.Lost != nil && !g.Lost.HostRuns
		if gone := g.Situation == Absent || lostForGood; !gone || len(st.Fleet.Unseen) > 0 || len(st.RetainedDisksOf(name)) > 0 {
			continue
		}
		if l, reason := st.CheckLeave(g); !l.Any() && (!reason.Blocks() || !g.Record.Lifecycle().InCluster()) {
			guests = append(guests, g)
		}
	}
	return guests
}

// WithVoters returns the state as if etcd had these voters, for a decision that follows other changes of them.
func (st *State) WithVoters(t cluster.Tally) *State {
	next := *st
	c := *st.Cluster
	c.Voters = t.Voters
	c.Healthy = t.Up
	next.Cluster = &c
	return &next
}
