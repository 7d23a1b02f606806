package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/xslices"
)

// deleteGuest destroys a guest permanently. Its data disks stay.
func deleteGuest(p *planner, g *assess.Guest) blocker.Reason {
	if g.Lost != nil {
		if g.SpecEntry != nil {
			return blocker.Refused("the VM was lost with host " + g.Lost.Host).With(remediation.Edit("guests."+g.Name, "", "first remove the guest from the Spec").Then(remediation.Apply, "--prune"))
		}
		return deleteLostGuest(p, g, Requested, "you requested the deletion")
	}

	p.requireConfirmation(g.Name)
	if g.SpecEntry != nil {
		p.note(g, blocker.Warning(fmt.Sprintf("the guest is still in the last applied Spec; unless you remove %s from your file, the next apply creates it again", g.Name)))
	}
	if g.VM == nil {
		return forgetGuest(p, g)
	}

	l, reason := deleteWithVM(p, g, Requested, "you requested the deletion")
	if !reason.Blocks() {
		warnOfTolerance(p, g, l)
	}
	return reason
}

// deleteWithVM deletes a guest that has a VM. It returns what the cluster loses, and why it does nothing.
func deleteWithVM(p *planner, g *assess.Guest, cause Cause, reason string) (cluster.Removal, blocker.Reason) {
	l, obstacle := checkDestruction(p, g, forDeletion, true)
	obstacle = cmp.Or(checkSpecHasServer(p, g), obstacle, checkNotOnlyCopy(p, g))
	if !obstacle.Blocks() {
		deleteVM(p, g, l, cause, reason)
	}
	return l, obstacle
}

// removeStaleNode removes the Node and the etcd member of a dropped guest that has no VM, or returns why not. Once its
// record is gone, nothing would.
func removeStaleNode(p *planner, g *assess.Guest, cause Cause, reason string) blocker.Reason {
	if !p.InCluster(g) || g.SpecEntry != nil {
		return blocker.Reason{}
	}
	// While the cluster is down, an apply waits for a guest that had joined. A user who names the guest need not wait.
	if l, obstacle := checkLeave(p, g); !l.Any() && (!obstacle.Blocks() || !g.Record.Lifecycle().InCluster() || cause == Requested) {
		return blocker.Reason{}
	}
	l, obstacle := checkStaleRemoval(p, g, "the VM no longer exists, but the node is still in the cluster")
	if !obstacle.Blocks() {
		via, _ := healthyServer(p, g)
		departure := &NodeRemoval{Removal: l, Via: via, Reason: reason + ", and the VM no longer exists"}
		p.add(Decision{Guest: assess.AsRecorded(g), Kind: RemoveStaleNode, Cause: cause, Departure: departure})
	}
	return obstacle
}

// checkAllHostsSeen returns why a guest without a VM is not known to have none.
func checkAllHostsSeen(p *planner) blocker.Reason {
	if len(p.Fleet.Unseen) == 0 {
		return blocker.Reason{}
	}
	return blocker.Skipped("the guest may exist on a host that cannot be checked: " + blocker.JoinFirstReasons(p.Fleet.Unseen, 3))
}

// forgetGuest deletes the record of a guest that is known to have no VM.
func forgetGuest(p *planner, g *assess.Guest) blocker.Reason {
	switch {
	case g.Situation != assess.Absent && g.SpecEntry == nil && len(p.Work.Intents[g.Name]) > 0: // an apply would leave it alone
		return blocker.Refused("the creation of the VM was interrupted").With(remediation.ClearOrphans.To("first delete the incomplete VM"))
	case g.Situation != assess.Absent:
		return blocker.Refused("the creation of the VM was interrupted").With(remediation.Apply.To("first finish creating it"))
	}
	if reason := checkAllHostsSeen(p); reason.Blocks() {
		return reason
	}
	if reason := removeStaleNode(p, g, Requested, "you requested the deletion"); reason.Blocks() {
		return reason
	}
	p.add(Decision{Guest: assess.AsRecorded(g), Kind: Forget, Cause: Requested, Reason: "the guest has no VM, so only the controller's record is deleted"})
	return blocker.Reason{}
}

// An apply deletes the dropped guests that its request names, by the rules of hlctl guests delete. They go one at a time
// and after all other work, so each is checked against the voters that etcd has by then.

// deleteDeadServers deletes those of the guests that are dead voters, and returns the others. Dead voters go before the
// joins, because etcd accepts no new server while a voter is down.
func deleteDeadServers(p *planner, guests []*assess.Guest) (rest []*assess.Guest) {
	var dead []*assess.Guest
	for _, g := range guests {
		if l, _ := p.CheckLeave(g); l.Votes() && l.IsDead() {
			dead = append(dead, g)
		} else {
			rest = append(rest, g)
		}
	}
	deleteSequentially(p, dead, p.Cluster.Tally())
	return rest
}

// deleteDroppedGuests deletes the guests after the repairs and joins of the plan.
func deleteDroppedGuests(p *planner, guests []*assess.Guest) {
	t := p.Cluster.Tally()
	for _, d := range p.deletedVoters {
		t = t.Without(d.Departure.Member)
	}

	for _, g := range p.servers {
		switch l, _ := p.CheckLeave(g); {
		case len(guests) == 0 || !p.joins(g):
		case !l.Votes():
			t.Voters++
			t.Up++
		case !fact.IsYes(l.Member.GetHealthy()):
			t.Up++
		}
	}

	t = deleteSequentially(p, withoutNeededNodes(p, guests), t)
	if n := len(p.deletedVoters); n > 0 {
		last := p.deletedVoters[n-1]
		warnOfTolerance(p, last.Guest, cluster.Removal{Member: last.Departure.Member, Remaining: t})
	}
}

// withoutNeededNodes refuses to delete healthy nodes while a new node cannot join, because the new node may replace them. It
// returns the other guests.
func withoutNeededNodes(p *planner, guests []*assess.Guest) []*assess.Guest {
	if len(guests) == 0 {
		return nil
	}
	missing := unjoinedNodes(p)
	return xslices.Without(guests, func(g *assess.Guest) bool {
		// A node that is not Ready does no work that a new node must take over.
		if len(missing) == 0 || !g.Want.IsK3sNode() || !fact.IsYes(p.Node(g).GetReady()) || onlyShrinks(p, g) {
			return false
		}
		p.block(g, Delete, blocker.Skipped(fmt.Sprintf("not deleted yet (%s), because %s cannot join the cluster", whyDeleted(p, g), blocker.JoinFirst(missing, 3))).With(
			waitFix("after the join, run the same command again"), remediation.Delete.To("to delete the guest now", g.Name)))
		return true
	})
}

// unjoinedNodes returns the new nodes of the Spec that this plan does not join, sorted. It omits one that waits for
// the address of a guest that the plan deletes.
func unjoinedNodes(p *planner) (names []string) {
	for _, g := range p.Spec.Unplaced {
		if g.IsK3sNode() {
			names = append(names, g.Name)
		}
	}

	for _, g := range p.guests {
		// A guest on a disabled host is not expected to join.
		wanted := g.Want.IsK3sNode() && g.Situation != assess.HostDisabled
		life := g.Record.Lifecycle()
		// The record of a deleted VM can still say that the guest has joined.
		mustJoin := !life.InCluster() || life.VM == records.VMDeleted
		hasReadyNode := fact.IsYes(p.Node(g).GetReady())
		isNew := mustJoin && !hasReadyNode && !p.AwaitsRename(g)

		inherits := slices.ContainsFunc(g.Want.NICs, func(nic spec.NIC) bool {
			owner := p.DroppedAt(nic.Address.Addr().String())
			return owner != "" && p.Deletes(owner)
		})
		if wanted && isNew && !p.joins(g) && !inherits {
			names = append(names, g.Name)
		}
	}

	slices.Sort(names)
	return names
}

// onlyShrinks reports whether a lower count deletes a node while others of its role stay. That may be meant to make room.
func onlyShrinks(p *planner, g *assess.Guest) bool {
	_, surplus := p.Desired.Delete[g.Name]
	return surplus && slices.ContainsFunc(p.guests, func(other *assess.Guest) bool {
		// Only a Ready node that stays in the cluster can take over the pods.
		return other.Want.IsK3sNode() && other.Want.IsServer() == g.Want.IsServer() && fact.IsYes(p.Node(other).GetReady())
	})
}

func whyDeleted(p *planner, g *assess.Guest) string {
	return cmp.Or(p.Desired.Delete[g.Name], "no longer in the Spec")
}

// deleteSequentially deletes the guests one after the other. t counts etcd's voters before that, and the result afterwards.
func deleteSequentially(p *planner, guests []*assess.Guest, t cluster.Tally) cluster.Tally {
	for _, g := range guests {
		then := &planner{State: p.WithVoters(t), ledger: p.ledger, capacity: p.capacity}
		if reason := deleteDroppedGuest(then, g); reason.Blocks() {
			p.block(g, Delete, reason)
			if l, _ := p.CheckLeave(g); l.Votes() && l.IsDead() {
				p.stuckVoter = g.Name
			}
		}
		if d := p.lastDecision(g, func(d *Decision) bool { return d.Departure != nil && d.Departure.Votes() }); d != nil {
			t = d.Departure.Remaining
			p.deletedVoters = append(p.deletedVoters, d)
		}
	}
	return t
}

// deleteDroppedGuest deletes a dropped guest in an apply, or returns why not.
func deleteDroppedGuest(p *planner, g *assess.Guest) blocker.Reason {
	reason := whyDeleted(p, g)
	stop := Decision{Guest: g, Cause: SpecChanged, Disrupts: disruptionOfDeletion(g), Reason: "the VM must be stopped"}
	obstacle := cmp.Or(checkHostInSpec(g), g.Blocked, p.policy.checkPostponed(stop))
	switch {
	case g.Lost != nil:
		obstacle = deleteLostGuest(p, g, SpecChanged, reason)
	case obstacle.Blocks():
	case p.stuckVoter != "" && p.IsHealthyVoter(g):
		obstacle = blocker.Skipped(p.stuckVoter + " is down and must be removed first, or the cluster would tolerate fewer failures")
	case rollBackGuest(p, g).Blocks(): // already noted
	case g.VM == nil:
		obstacle = checkAllHostsSeen(p)
		if !obstacle.Blocks() {
			obstacle = removeStaleNode(p, g, SpecChanged, reason)
		}
	default:
		_, obstacle = deleteWithVM(p, g, SpecChanged, reason)
		if !obstacle.Blocks() {
			p.requireConfirmation(g.Name)
		}
	}
	return obstacle.WithPrefix("not deleted yet (" + reason + "): ")
}

func disruptionOfDeletion(g *assess.Guest) Disruption {
	if g.VM == nil {
		return NoDisruption
	}
	return StopsVM
}

// checkSpecHasServer refuses to delete a node while the Spec has no server for its cluster. No agent probes a dropped
// guest, so the cluster could not even be asked.
func checkSpecHasServer(p *planner, g *assess.Guest) blocker.Reason {
	joined := func(g *assess.Guest) bool { return g.Record.Lifecycle().InCluster() }
	switch {
	case !g.HasClusterData() || g.SpecEntry != nil || p.JoinsExisting():
		// The guest has no vote or can be probed, or the server of k3s.existing answers for the cluster.
	case slices.ContainsFunc(p.Guests, (*assess.Guest).HasClusterData):
	case p.ClusterExists && !p.Cluster.Answers(), p.Spec.K3s == nil && slices.ContainsFunc(p.Guests, joined):
		// A user has removed all servers from the Spec, perhaps together with its k3s section.
		return blocker.Refused("no other server of the cluster is left in the Spec").With(
			remediation.Edit("guests", "", "add a server back to the Spec").Then(remediation.Apply), remediation.Edit("guests", "", "to destroy the whole cluster, add all its guests back to the Spec").Then(remediation.Destroy))
	}
	return blocker.Reason{}
}
