package assess

import (
	"cmp"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// A dropped guest is a guest of ours that the Spec no longer names. An apply deletes it only on request (deletions.go).

func droppedGuestNames(st *State) (names []string) {
	for name := range st.Desired.Guests {
		if st.Spec.Guests[name] == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// droppedGuest builds a dropped guest from its record and its VM. It returns nil if there is neither.
func droppedGuest(st *State, name string) *Guest {
	r, recorded := st.Desired.Guests[name]
	there := st.Fleet.Ours[name]
	if !recorded && len(there) == 0 {
		return nil
	}

	g := &Guest{
		Name: name, Record: new(r), History: st.Desired.History[name],
		Want: &spec.Guest{Name: name, Host: r.Host, State: spec.StateRunning, OnUnhealthy: spec.PolicyReport, Keep: spec.DefaultKeep},
	}
	if last := r.LastSettings; last != nil {
		g.Want.Keep = last.Keep
		g.Want.Timeouts.Drain = last.Drain
	}
	if len(there) > 0 {
		g.Want.Host = there[0].Host
	}
	if r.Role != "" {
		g.Want.K3s = &spec.K3sNode{Role: r.Role, Name: r.NodeName}
	} else if role := observedRole(st, name); r.NodeName == "" && role != "" {
		g.Want.K3s = &spec.K3sNode{Role: role} // without a record, assume that the Node has the guest's name
	}

	g.Host = st.Fleet.Hosts[g.Want.Host]
	findLost(st, g)
	findPlaceholder(st, g)
	classifyGuest(st, g)
	g.Uses = usedAddresses(st, g)
	return g
}

// observedRole returns the role that the cluster shows for a name, or "" if it has no such node.
func observedRole(st *State, name string) spec.Role {
	node := st.Cluster.Node(name)
	switch {
	case node.GetServer() || st.Cluster.EtcdMember(name, nil) != nil:
		return spec.RoleServer
	case node != nil:
		return spec.RoleAgent
	}
	return ""
}

// DroppedHosts returns the host of each dropped guest, by guest. A recorded VM on a host that cannot be
// observed counts as present. On a removed host, it counts only until it has left the cluster.
func (st *State) DroppedHosts() map[string]string {
	hosts := map[string]string{}
	for _, name := range st.droppedNames {
		r := st.Desired.Guests[name]
		switch h := st.Fleet.Hosts[r.Host]; {
		case r.VMID == 0 || r.Lifecycle().VM == records.VMDeleted || st.IsDroppedAndHalfBuilt(name):
		case st.Desired.Removed[r.Host] && r.Lifecycle().InCluster(), !st.Desired.Removed[r.Host] && h != nil && !st.Fleet.ShowsAllVMs(h):
			hosts[name] = r.Host
		}
	}

	for name, there := range st.Fleet.Ours {
		if !IsAuxiliaryVM(name) && st.Spec.Guests[name] == nil {
			hosts[name] = there[0].Host
		}
	}
	maps.DeleteFunc(hosts, func(name, _ string) bool { return st.formerNames[name] || st.Desired.GuestsOfOtherSpecs[name] })
	return hosts
}

func formerNames(st *State) map[string]bool {
	names := map[string]bool{}
	for name, g := range st.Spec.Guests {
		if g.Was != "" && len(st.Fleet.Ours[name]) == 0 { // a guest with its own VM is not renamed
			names[g.Was] = true
		}
	}
	return names
}

// IsDroppedAndHalfBuilt reports whether an interrupted creation is all that is left of a dropped guest.
func (st *State) IsDroppedAndHalfBuilt(name string) bool {
	onlyIntent := len(st.Work.Intents[name]) > 0 && len(st.Fleet.Ours[name]) == 0
	return onlyIntent && !IsAuxiliaryVM(name) && st.InNoSpec(name)
}

// WhyDropped says that a guest is no longer in the Spec, and how to delete it.
func (st *State) WhyDropped(name string) blocker.Reason {
	if slices.ContainsFunc(st.Quorum.Voters, func(g *Guest) bool { return g.Name == name }) {
		return blocker.Info("no longer in the Spec, but still a server of the cluster, so it is not deleted").With(remediation.Delete.To("to remove and delete it", name))
	}
	// An adoption stores no Spec, so until the next apply its guest looks like one that was dropped.
	if vms := st.Fleet.Ours[name]; len(vms) > 0 && vms[0].Owner.Generation == 0 {
		return blocker.Info("adopted, but not in the applied Spec").With(
			remediation.Edit("guests", "", "to manage it, apply a Spec that includes it"), remediation.Delete.To("if you no longer need the VM", name))
	}
	return blocker.Info("no longer in the Spec, but not deleted").With(
		remediation.Delete.To("to delete it", name), remediation.Edit("guests", "", `if you only renamed it, add "was: `+name+`" to the new guest before that gets a VM`))
}

// Dropped returns, for each guest of ours that the Spec no longer names, why the guest still exists. That includes guests that
// await a rename.
func (st *State) Dropped() map[string]string {
	reasons := map[string]string{}
	for name := range st.DroppedHosts() {
		reasons[name] = st.WhyDropped(name).Line()
	}
	for _, g := range st.Guests {
		if st.AwaitsRename(g) {
			reasons[g.Want.Was] = st.AddSpecToFixes(remediation.Textf("the Spec renames it to %s, which is not done yet; %v", g.Name, remediation.Plan.See())).Words
		}
	}
	return reasons
}

// AwaitsRename reports whether the guest's VM still has the name in the key "was".
func (st *State) AwaitsRename(g *Guest) bool {
	was := g.Want.Was
	return was != "" && st.InNoSpec(was) && len(st.Fleet.Ours[was]) == 1 && len(st.Fleet.Ours[g.Name]) == 0
}

// DroppedAt returns the dropped guest that runs with an address, or "".
func (st *State) DroppedAt(address string) string { return st.droppedAt[address] }

func addressesOfDropped(st *State) map[string]string {
	at := map[string]string{}
	for _, name := range st.droppedNames {
		there := st.Fleet.Ours[name]
		if len(there) == 0 || st.Desired.GuestsOfOtherSpecs[name] || there[0].VM.GetPower() != homelabv1.Power_POWER_RUNNING {
			continue
		}
		for _, address := range st.Desired.Guests[name].Addresses {
			at[address] = cmp.Or(at[address], name)
		}
	}
	return at
}

// DisksUnderFormerName returns the VMs that still retain disks of a guest under the name in its key "was". It omits a placeholder VM whose
// disks would compete with those that the guest has by now.
func (st *State) DisksUnderFormerName(g *Guest) (retained []RetainedDisk, placeholders []inventory.Place) {
	was := g.Want.Was
	if was == "" || !st.InNoSpec(was) {
		return nil, nil
	}
	if nameInUse := len(st.Fleet.Ours[was]) > 0 && !st.AwaitsRename(g); nameInUse {
		return nil, nil
	}
	for _, p := range st.Fleet.Ours[PlaceholderName(was)] {
		taken := slices.ContainsFunc(p.VM.GetDisks(), func(d *homelabv1.Disk) bool { return HasDiskAt(g.VM.GetDisks(), d.GetSlot()) })
		if !taken && len(st.Fleet.Ours[PlaceholderName(g.Name)]) == 0 {
			placeholders = append(placeholders, p)
		}
	}
	return st.RetainedDisksOf(was), placeholders
}

// DroppedWithNode returns the dropped guest that still has a VM which has joined as that Node, or "".
func (st *State) DroppedWithNode(node string) string {
	for _, name := range st.droppedNames {
		if r := st.Desired.Guests[name]; r.NodeName == node && r.Lifecycle().InCluster() && len(st.Fleet.Ours[name]) > 0 && !st.Desired.GuestsOfOtherSpecs[name] {
			return name
		}
	}
	return ""
}

// InNoSpec reports whether neither this Spec nor another one has a guest of that name.
func (st *State) InNoSpec(name string) bool {
	return st.Spec.Guests[name] == nil && !st.Desired.GuestsOfOtherSpecs[name]
}
