package decide

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
)

// initCluster creates the cluster on the first server that can do it. It returns that server, or why there is none.
func initCluster(p *planner, nodes []*assess.Guest) (*assess.Guest, blocker.Reason) {
	unchecked, reason := checkInit(p, nil)
	reason = cmp.Or(checkClusterAddresses(p), reason)
	if reason.Blocks() {
		return nil, reason.WithPrefix("cannot create a new cluster: ")
	}

	begun := p.Desired.Cluster.GetFirstGuest()
	from := p.Desired.Cluster.GetRestoration().GetSnapshot()
	var first blocker.Reason
	for _, g := range nodes {
		if begunElsewhere := begun != "" && begun != g.Name; begunElsewhere || !g.Want.IsServer() {
			continue
		}
		// The policy skips this new server. A full apply would create the cluster on it, so do not pick another.
		if !coversGuest(p, g) && !g.WasHealthy() {
			return nil, explainNoCluster().As(blocker.Skipped)
		}

		reason := checkK3sInstall(p, g)
		if !reason.Blocks() && begun != "" && !p.has(g, Recreate) && !canRepeatInit(p, g) {
			reason = blocker.Skipped("cluster creation has started on this server, but the cluster does not respond yet").With(remediation.K3sLogs.To("to see why", g.Name)).With(cluster.StartOverFixes("if the problem persists, ")...)
		}
		if reason.Blocks() {
			first = cmp.Or(first, reason.WithPrefix("first server "+g.Name+": "))
			continue
		}

		d := Decision{Guest: g, Kind: Init, Cause: Missing, Reason: "first server: creates the cluster", AwaitGuests: unchecked}
		switch {
		case from != nil:
			d.Kind = Restore
			d.Reason = "first server: restores etcd snapshot " + from.GetName()
		case begun != "":
			d.Reason = "first server: finishes the interrupted creation of the cluster"
		}
		p.add(d)
		return g, blocker.Reason{}
	}

	switch {
	case first.Blocks():
		return nil, first.As(blocker.Skipped).WithPrefix("cannot create the cluster: ")
	case begun != "":
		return nil, blocker.Refused("the cluster was being created on " + begun + ", which is no longer a server in the Spec").With(cluster.StartOverFixes("")...)
	}
	return nil, blocker.Skipped("there is no cluster yet, and no server to create one")
}

// canRepeatInit reports whether an interrupted cluster-init may run again: it left no data, its k3s is not running, or
// the API answers and the guest is not a full etcd member.
func canRepeatInit(p *planner, g *assess.Guest) bool {
	k := g.Probe.GetK3S()
	if g.VM == nil || g.NeverBooted() || fact.IsNo(k.GetServerData()) || fact.IsNo(k.GetServerActive()) {
		return true
	}
	state, _ := p.Membership(g)
	return state == cluster.None
}

// checkInit returns why no cluster may be created: a server may already hold k3s data. It also returns the servers that
// have never booted, which WhyInitBlocked checks after their boot. created are guests that this run has just created.
func checkInit(p *planner, created map[string]bool) (unchecked []*assess.Guest, reason blocker.Reason) {
	if p.InRecreation != nil {
		return nil, reason // etcd has shown that no other server has the cluster's data
	}

	for _, g := range p.guests {
		serves := g.Want.IsServer() && g.HostInService()
		// The data in the first guest belong to the init that continues.
		if !serves || created[g.Name] || p.Desired.Cluster.GetFirstGuest() == g.Name {
			continue
		}
		afterBoot, why := checkServerData(p, g)
		reason = cmp.Or(reason, why)
		if afterBoot {
			unchecked = append(unchecked, g)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(p.Fleet.Ours)) {
		reason = cmp.Or(reason, checkDroppedServerData(p, name))
	}
	return unchecked, reason
}

// checkDroppedServerData returns why a guest that left the Spec may hold the cluster's data. Only a complete record proves
// that it never joined.
func checkDroppedServerData(p *planner, name string) blocker.Reason {
	if assess.IsAuxiliaryVM(name) || p.Spec.Guests[name] != nil || p.Desired.GuestsOfOtherSpecs[name] {
		return blocker.Reason{}
	}
	r := p.Desired.Guests[name]
	for _, place := range p.Fleet.Ours[name] {
		if r.TrackedSinceCreation && !r.Lifecycle().InCluster() && r.UUID == place.VM.GetUuid() && r.Generation == place.Owner.Generation {
			continue
		}
		return blocker.Skipped(fmt.Sprintf("VM %d on %s is guest %s, which is no longer in the Spec but may be a server", place.VM.GetVmid(), place.Host, name)).With(
			remediation.Edit("guests."+name, "", "add the guest to the Spec again"))
	}
	return blocker.Reason{}
}

// checkServerData returns why a server may hold a cluster's data. afterBoot is true if it can be checked only after its
// first boot.
func checkServerData(p *planner, g *assess.Guest) (afterBoot bool, why blocker.Reason) {
	k := g.Probe.GetK3S()
	switch {
	case g.Host.Obs == nil || !fact.IsYes(g.Host.Obs.GetVmsKnown()):
		return false, blocker.Skipped("the host of server " + g.Name + ", " + g.Host.Name + ", cannot be checked: " + g.Host.UnreachableReason(p.Now))
	case g.VM == nil && len(g.WithoutAbandoned(p.Fleet.Named[g.Name])) > 0:
		place := g.WithoutAbandoned(p.Fleet.Named[g.Name])[0]
		return false, blocker.Skipped(fmt.Sprintf("VM %d on %s has the name of server %s and cannot be checked", place.VM.GetVmid(), place.Host, g.Name))
	case g.VM == nil && len(g.WithoutAbandoned(p.Fleet.Copies[g.Name])) > 0: // a restored VM, or a mark made with another fleet key
		place := g.WithoutAbandoned(p.Fleet.Copies[g.Name])[0]
		return false, blocker.Skipped(fmt.Sprintf("VM %d%s on %s has the ownership marker of server %s and cannot be checked: %s", place.VM.GetVmid(), assess.InBrackets(place.VM.GetName()), place.Host, g.Name, place.WhyNotOurs()))
	case g.VM == nil && (len(p.Fleet.Ours[g.Name]) > 0 || g.Situation == assess.Unseen):
		return false, blocker.Skipped("server " + g.Name + " cannot be checked: " + g.Blocked.Headline())
	case g.VM == nil && len(p.Fleet.Unseen) > 0 && g.Situation == assess.Absent:
		return false, blocker.Skipped("server " + g.Name + " may exist on a host that cannot be checked: " + blocker.JoinFirstReasons(p.Fleet.Unseen, 1))
	case g.VM == nil, g.Want.IsStandby():
		return false, blocker.Reason{}
	case fact.IsYes(k.GetLooked()) && fact.IsNo(k.GetServerData()):
		return false, blocker.Reason{}
	case fact.IsYes(k.GetServerData()):
		return false, blocker.Skipped("server " + g.Name + " already has k3s server data").With(cluster.StartOverFixes("if that cluster is lost, ")...)
	case g.NeverBooted():
		return true, blocker.Reason{}
	case g.Hangs() && !p.startsGuest(g):
		return false, blocker.Skipped("server " + g.Name + " must be checked first, but does not respond").With(WakeFix("to restart it", g)).With(cluster.StartOverFixes("if it is beyond repair, ")...)
	case p.boots(g):
		return false, blocker.Skipped("server " + g.Name + " must be checked first, but is still starting").With(remediation.Apply.To("once it has booted"))
	}
	return false, blocker.Skipped("server " + g.Name + " exists, but could not be checked" + blocker.ReasonSuffix(k.GetLooked()))
}

// forgetCluster discards a cluster in which no server answers, so that a new one can be created.
func forgetCluster(p *planner, _ assess.Operation) {
	if p.Spec.K3s == nil || !isBlockedByOldCluster(p) {
		p.noteFleet(blocker.Info("there is no old cluster to discard"))
		return
	}

	reason := checkDiscardCluster(p)
	if p.Cluster.Answers() {
		reason = blocker.Info("the cluster is responding, so it is not discarded: " + p.Cluster.QuorumText())
	}
	if reason.Blocks() {
		p.noteFleet(reason)
		return
	}

	p.noteFleet(blocker.Warning("the old cluster is discarded, including its Deployments, Secrets and PersistentVolumeClaims"))
	warnOfDroppedClaims(p, nil)
	if _, t := survivingServers(p); t.HasQuorum() {
		reason := blocker.Warning(fmt.Sprintf("%d of %d servers are still running, so the old cluster may be repairable", t.Up, t.Voters))
		p.noteFleet(cmp.Or(p.Quorum.Partitioned.As(blocker.Warning).WithPrefix(reason.Text+": "), reason.With(remediation.K3sStatus.To("see"))))
	}
	discardCluster(p)
}

// isBlockedByOldCluster reports whether a cluster, or the data of one, keeps a new cluster from starting.
func isBlockedByOldCluster(p *planner) bool {
	first := p.Desired.Cluster.GetFirstGuest()
	firstIsServer := slices.ContainsFunc(p.guests, func(g *assess.Guest) bool { return g.Name == first && g.Want.IsServer() })
	begunElsewhere := p.Desired.Cluster != nil && !firstIsServer
	hasData := func(g *assess.Guest) bool { return g.Name != first && fact.IsYes(g.Probe.GetK3S().GetServerData()) }
	return p.ClusterExists || p.InRecreation != nil || begunElsewhere || slices.ContainsFunc(p.guests, hasData)
}

// A restore and a new cluster both begin by discarding the present cluster. The next plan then creates the new one.

// isDiscarded reports whether a person named a guest to be destroyed. A guest with the Spec's name does not count,
// because that name confirms the whole operation.
func isDiscarded(p *planner, g *assess.Guest) bool {
	return p.Desired.Destroy[g.Name] && g.Name != p.Spec.Name
}

// survivingServers returns the servers that may still have the cluster's data and are not discarded.
func survivingServers(p *planner) ([]*assess.Guest, cluster.Tally) {
	return p.Quorum.Survivors(func(g *assess.Guest) bool { return isDiscarded(p, g) })
}

// checkDiscardCluster returns why the cluster must not be discarded: one of its servers may come back.
func checkDiscardCluster(p *planner) blocker.Reason {
	if p.Spec.K3s.Existing != nil {
		return blocker.Refused("the Spec joins an existing cluster that was created elsewhere").With(p.EditKeyFix("k3s.existing", "first remove k3s.existing"))
	}
	if unseen := p.UnseenHosts(); len(unseen) > 0 {
		return blocker.Skipped("a server may be running on a host that cannot be checked: "+blocker.JoinFirst(unseen, 3)).With(remediation.Hosts.To("to list the hosts"), assess.DisableHostFix)
	}

	left, t := survivingServers(p)
	var off, unchecked []string
	mayRecover := p.Desired.DiscardedFor == "" && !p.Desired.OutageAssumed && !p.Cluster.Answers()
	for _, s := range left {
		mayStillAnswer := mayRecover && p.Quorum.JustStarted(s) && !p.Quorum.IsStuck()
		switch {
		case p.Quorum.CheckOutvote(s).Blocks(): // its start would not recover the cluster's data
		case s.Off():
			off = append(off, s.Name)
		case s.Situation != assess.Booted || !fact.IsYes(s.Probe.GetK3S().GetLooked()) || mayStillAnswer:
			unchecked = append(unchecked, s.Name)
		}
	}

	switch begun := p.Desired.DiscardedFor != ""; {
	case len(unchecked) > 0 && (begun || p.Cluster.Answers()):
		return blocker.Skipped(strings.Join(unchecked, ", ")+" cannot be checked, and would keep the current cluster data").With(
			remediation.Why.To("see", unchecked[0]), withDestroyFlags(requestedCommand(p), "or, to destroy the VMs and their system disks", unchecked...))
	case len(unchecked) > 0:
		return blocker.Skipped("the cluster may still recover: "+strings.Join(unchecked, ", ")+" has just started, or cannot be checked").With(
			waitFix("try again in a few minutes"), remediation.Why.To("or see", unchecked[0]),
			withDestroyFlags(requestedCommand(p), "if that does not help, destroy the VMs and their system disks", unchecked...))
	case !begun && !p.Cluster.Answers() && len(off) > 0 && t.HasQuorum():
		return blocker.Refused(fmt.Sprintf("the cluster can still recover: %d of %d servers exist and %d are needed, but some are not running (%s)", t.Up, t.Voters, t.Needed(), strings.Join(off, ", "))).With(
			remediation.Start.To("to start them", off...), withDestroyFlags(requestedCommand(p), "if they do not start, destroy the VMs and their system disks", off...))
	}
	return checkStartOver(p)
}

// checkStartOver returns why no cluster could be created once the present one is discarded.
func checkStartOver(p *planner) blocker.Reason {
	var f, first blocker.Reasons
	warnOfVIP(p)
	if p.VIPTaken != "" {
		f.Refuse("k3s.endpoint.vip is the address of %s", p.VIPTaken).AddFixes(p.EditKeyFix("k3s.endpoint.vip", "choose a free address"))
	}
	f.Add(checkNetworkOverlap(p))

	can := false
	for _, g := range p.guests {
		f.Add(checkServerWipe(p, g).WithPrefix("server " + g.Name + " would keep its data: "))
		if !g.Want.IsK3sNode() || g.Host == nil || !g.Host.Want.Enabled || g.Host.Obs == nil {
			continue
		}
		assess.CheckK3sFiles(p.State, g, &f)
		if !g.Want.IsServer() {
			continue
		}

		if !isDiscarded(p, g) {
			f.Add(checkDisksMounted(g))
		}

		var against blocker.Reasons
		against.Add(g.Blocked)
		against.Add(g.Host.Blocked)
		against.Add(g.Host.CheckClock())
		against.Add(g.Lacks)
		can = can || !against.Reason().Blocks()
		first.Add(against.Reason().WithPrefix("server " + g.Name + ": "))
	}

	if !can {
		f.Add(cmp.Or(first.Reason(), blocker.Refused("the Spec has no server on an enabled host")))
	}
	for _, name := range slices.Sorted(maps.Keys(p.Fleet.Ours)) {
		if !p.Desired.Guests[name].TrackedSinceCreation {
			f.Add(checkDroppedServerData(p, name).As(blocker.Refused))
		}
	}

	reason := f.Reason()
	if reason.Kind == homelabv1.NoteKind_NOTE_KIND_BUSY { // these operations do not wait for a busy VM
		reason.Kind = homelabv1.NoteKind_NOTE_KIND_SKIPPED
	}
	return reason.WithPrefix("no cluster could be started afterwards: ")
}

// discardCluster removes the cluster's state from all nodes, because it would keep a new cluster from starting. Before that,
// it checks that k3s can be installed again in each.
func discardCluster(p *planner) {
	p.result.ForgetsCluster = true
	p.requireConfirmation(p.Spec.Name)

	for _, g := range p.guests {
		if g.Want.IsK3sNode() && g.Situation == assess.Booted && !isDiscarded(p, g) && !checkChangeable(p, g).Blocks() {
			addReinstallCheck(p, g)
		}
		if g.VM == nil || g.Want.K3s == nil {
			continue
		}

		if reason := checkWipe(p, g); reason.Blocks() {
			p.note(g, reason.As(blocker.Warning).WithPrefix("the old cluster's k3s cannot be removed from this guest: ").With(remediation.Apply.To("to rejoin the guest afterwards")))
			continue
		}
		wipeGuest(p, g)
	}

	for _, g := range p.guests {
		if p.has(g, Wipe) {
			p.add(Decision{Guest: g, Kind: Uninstall, Cause: Requested})
		}
	}
}

// hasNothingToWipe reports whether a guest can stay as it is when its cluster is discarded.
func hasNothingToWipe(g *assess.Guest) bool {
	k := g.Probe.GetK3S()
	staysOff := g.Situation == assess.Stopped && g.Want.IsStandby()
	hasOwnUnit := k.GetInstallation() != nil && g.KeepsInstallation() // a join would overwrite its settings
	return staysOff || (assess.LacksK3s(k) && !hasOwnUnit)
}

// checkServerWipe is checkWipe for a guest that may have a server's data, whatever its role in the Spec is.
func checkServerWipe(p *planner, g *assess.Guest) blocker.Reason {
	data := g.Probe.GetK3S().GetServerData()
	hasData := fact.IsYes(data) && slices.Contains(p.Cluster.GuestsWithK3s, g.Name)
	mayHaveData := g.VM != nil && g.Want.IsK3sNode() && g.Want.IsServer() && g.HostInService() && !fact.IsNo(data)
	switch {
	case hasData && g.Want.K3s == nil:
		return blocker.Refused("the Spec gives it no role").With(p.EditKeyFix("guests."+g.Name, "add k3s: {role: server} to that guest"))
	case hasData, mayHaveData:
		return checkWipe(p, g)
	}
	return blocker.Reason{}
}

// checkWipe returns why the old cluster's k3s cannot be removed from a guest.
func checkWipe(p *planner, g *assess.Guest) blocker.Reason {
	switch reason := checkChangeable(p, g); {
	case reason.Blocks():
		return reason
	case isDiscarded(p, g):
		_, reason = checkDestruction(p, g, withCluster, true)
		return reason
	case hasNothingToWipe(g), g.Situation == assess.Booted:
		return blocker.Reason{}
	case g.Situation == assess.Stopped:
		return checkDisksUsable(g)
	case g.Situation == assess.Paused:
		return blocker.Refused("the VM is paused").With(remediation.Start.To("to resume it", g.Name))
	}
	return blocker.Skipped("the guest cannot be checked")
}

// wipeGuest stops the old cluster's k3s in a guest, or destroys a guest that is discarded.
func wipeGuest(p *planner, g *assess.Guest) {
	d := Decision{Guest: g, Kind: Wipe, Cause: Requested, Disrupts: RestartsK3s}
	switch {
	case isDiscarded(p, g):
		deleteVM(p, g, cluster.Removal{}, Requested, "named with --destroy; the next apply creates the guest again")
		return
	case hasNothingToWipe(g):
		return
	case g.Situation == assess.Stopped:
		var reason blocker.Reason
		d.Return, reason = retainedDisks(p, g)
		if reason.Blocks() {
			p.block(g, Attach, reason)
			return
		}
		d.Starts = true
		d.Boots = decideBoot(p, g)
	}
	p.add(d)
}
