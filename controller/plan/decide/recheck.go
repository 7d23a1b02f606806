package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// A plan is as old as the steps that ran before. So the controller observes again just before it sends a step that
// takes something away, and repeats the checks that allowed the step. A Skipped reason means "unknown": the controller
// asks again. Any other ends the step at once.

// Recheck returns why a step must not be carried out now.
func Recheck(st *assess.State, s *homelabv1.Step) blocker.Reason {
	p := newPlanner(st)
	if s.GetAction() == homelabv1.Action_ACTION_REBOOT {
		return recheckReboot(p, s)
	}

	g := p.Guest(s.GetGuest())
	if g == nil {
		return blocker.Refused("guest " + s.GetGuest() + " no longer exists")
	}
	if p.policy.omits(SpecChanged) {
		g = assess.MovingTo(g, nil)
	}

	reason := recheck(p, g, s)
	if l, unseen := p.CheckLeave(g); s.GetAction() == homelabv1.Action_ACTION_DRAIN && !l.Any() {
		reason = cmp.Or(reason, unseen) // a drain must know the Node, and who has cordoned it
	}
	if !reason.Blocks() {
		reason = recheckOutage(p, g, s)
	}
	return unknownWhileUnreachable(p, g, reason)
}

func recheckReboot(p *planner, s *homelabv1.Step) blocker.Reason {
	if h := p.Fleet.Hosts[s.GetHost()]; !fact.IsYes(h.Obs.GetVmsKnown()) {
		return blocker.Skipped("cannot determine which VMs are running on " + h.Name)
	}
	return recheckOutage(p, nil, s)
}

// unknownWhileUnreachable turns a refusal into "unknown" while a running server does not answer, because the others count it as
// a lost vote. What speaks against any change of the VM does not depend on that.
func unknownWhileUnreachable(p *planner, g *assess.Guest, reason blocker.Reason) blocker.Reason {
	if reason.Kind != homelabv1.NoteKind_NOTE_KIND_REFUSED || !p.InCluster(g) {
		return reason
	}
	unreachable := p.WhyAnyUnreachable()
	if unreachable == "" || (g.VM != nil && checkChangeable(p, g).Blocks()) {
		return reason
	}
	return blocker.Skipped(unreachable).And(reason)
}

// RecheckQuorum returns why the cluster cannot do without a guest for a moment. The only server may always be interrupted.
func RecheckQuorum(st *assess.State, guest string) blocker.Reason {
	p := newPlanner(st)
	g := p.Guest(guest)
	// The cluster loses no vote with a guest that is not a server, or that is already down.
	if g == nil || !p.InCluster(g) || !g.HasClusterData() || g.IsDown() {
		return blocker.Reason{}
	}

	member := p.EtcdMember(g)
	switch {
	case fact.IsNo(p.Cluster.Etcd):
		return unknownWhileUnreachable(p, g, blocker.Refused(p.Cluster.Etcd.GetReason()))
	case !fact.IsYes(p.Cluster.Etcd):
		return blocker.Skipped("etcd does not respond" + blocker.ReasonSuffix(p.Cluster.Etcd))
	case member == nil, member.GetLearner(), p.Cluster.Voters == 1:
		return blocker.Reason{}
	}

	if t := p.Cluster.Tally().WithStopped(member); !t.HasQuorum() {
		return unknownWhileUnreachable(p, g, blocker.Refused(t.ForecastText()))
	}
	return blocker.Reason{}
}

func recheck(p *planner, g *assess.Guest, s *homelabv1.Step) blocker.Reason {
	op := assess.OperationKind("")
	if p.Desired.Operation != nil {
		op = p.Desired.Operation.Kind
	}
	check := action.Of(s.GetAction()).Check
	keepsVM := op == assess.OpRemove || op == assess.OpRejoin

	switch {
	case s.GetAction() == homelabv1.Action_ACTION_RETIRE:
		return recheckRetirement(p, g, s)
	case s.GetKeepsData() && g.VM != nil && g.VM.GetUuid() == s.GetUuid():
		// The step belongs to a stray, whose VM is still the one in the plan.
		return recheckSetAside(p, g, s)
	case check == action.MayLeave && (keepsVM || g.Situation != assess.Stopped):
		// A stopped VM that will be destroyed must pass the checks of its destruction instead.
		return recheckLeave(p, g, s)
	case check == action.MayDestroy && g.VM == nil && g.Situation == assess.Absent:
		return blocker.Reason{} // the VM is gone already
	case g.VM == nil && g.Blocked.Blocks():
		return g.Blocked
	case g.VM == nil:
		return blocker.Refused("the VM no longer exists")
	case s.GetUuid() != "" && g.VM.GetUuid() != s.GetUuid(), g.Owner.Generation != s.GetGeneration():
		return blocker.Refused("the VM was replaced after the plan was made")
	case s.GetRestores():
		return recheckOnlyServer(p, g, s)
	case s.GetRestarts() && s.GetPausesCluster() && g.Responds() && p.Quorum.IsCertainlyLost():
		return blocker.Refused("the other server is down, so Kubernetes would not recover after the restart").With(remediation.Status.To("to see why"))
	}

	switch op {
	case assess.OpDestroy:
		if p.Desired.Operation.DataDisks {
			g = assess.DroppingDataDisks(g)
		}
		_, reason := checkDestruction(p, g, withCluster, true)
		return reason
	case assess.OpForgetCluster, assess.OpRestore:
		switch {
		case op == assess.OpForgetCluster && p.Cluster.Answers():
			return blocker.Refused("a server of the old cluster is responding again").With(remediation.K3sStatus.To("see"))
		case !isDiscarded(p, g):
			return checkChangeable(p, g)
		}
		_, reason := checkDestruction(p, g, withCluster, true)
		return reason
	case assess.OpUpdate:
		return recheckUpdate(p, g, s)
	case assess.OpStop:
		return checkChangeable(p, g)
	case assess.OpDrain, assess.OpHostUpdate:
		if target := p.Fleet.Hosts[s.GetTarget()]; target != nil {
			return recheckMigration(p, assess.MovingTo(g, target))
		}
		if s.GetAction() == homelabv1.Action_ACTION_DRAIN {
			return checkStopWithHost(g)
		}
		return checkChangeable(p, g)
	case assess.OpRestart:
		if reason := checkChangeable(p, g); reason.Blocks() {
			return reason
		}
		return checkInterruption(p, g, Restart, RestartsK3s)
	case assess.OpRemove, assess.OpRejoin, assess.OpUndo:
		reason := checkChangeable(p, g)
		takesOut := check != action.MayChange && !action.Of(s.GetAction()).NeedsPlaceholder // disks move only after it has left
		if !reason.Blocks() && p.InCluster(g) && takesOut {
			_, reason = checkLeave(p, g)
		}
		return reason
	}

	switch {
	case s.GetAction() == homelabv1.Action_ACTION_RESTART && fact.IsYes(p.EtcdMember(g).GetHealthy()):
		return cmp.Or(checkChangeable(p, g), checkInterruption(p, g, RestartK3s, RestartsK3s))
	case check == action.MayChange, action.LiveOnly(s.GetChanges()), s.GetEtcdFull():
		return checkChangeable(p, g)
	case action.IsOfMove(s):
		return checkMoveOut(p, g)
	case check == action.MayMigrate && g.Target != nil:
		return recheckMigration(p, g) // a migration destroys nothing
	case s.GetRestarts() && action.Of(s.GetAction()).NeedsPlaceholder: // its VM is stopped
		return checkChangeable(p, g)
	case s.GetRestarts():
		return checkUnrequestedRestart(p, g, Restart, RestartsK3s)
	}

	what := forRecreation
	if p.Deletes(g.Name) {
		what = forDeletion
	}
	_, reason := checkDestruction(p, g, what, p.Desired.Destroy[g.Name] || op == assess.OpRecreate || what == forDeletion)

	// Another run may have recreated the guest, or a user may have reverted the change to the Spec.
	renewedMeanwhile := op == assess.OpRecreateOutdated && !p.Outdated(g).Any()
	asked := what == forDeletion || (op != "" && !renewedMeanwhile)
	begun := g.Situation == assess.Stopped && g.Record.Recreating
	// A guest can recover until it is stopped. After that, it would only seem to need a start.
	if mayBeNeedless := !asked && !begun && check == action.MayStop; mayBeNeedless && !reason.Blocks() && !stillNeedsRecreation(p, g) {
		reason = blocker.Refused("the guest is healthy again: " + g.Condition.Text(p.Now))
	}
	return reason
}

// stillNeedsRecreation reports whether the reason for a planned recreation still holds.
func stillNeedsRecreation(p *planner, g *assess.Guest) bool {
	// A guest that moves is recreated only while it cannot migrate.
	return chooseRepair(p, g).kind == Recreate || g.AwaitsSystemDisk() || (g.Target != nil && checkMigratable(p, g).Blocks())
}

// recheckLeave returns why a guest must not leave the cluster now. The guest has no VM, or its VM or k3s is stopped.
func recheckLeave(p *planner, g *assess.Guest, s *homelabv1.Step) blocker.Reason {
	l, reason := checkLeave(p, g)
	switch {
	case reason.Blocks():
		return reason
	case !l.Any():
		return blocker.Reason{}
	case s.GetMemberId() != "" && l.Member != nil && l.Member.GetId() != s.GetMemberId():
		return blocker.Refused("the etcd member has changed since the plan was made")
	case p.Desired.Operation.Is(assess.OpRemove, assess.OpRejoin):
		return p.Cluster.CheckOtherLearner(g.ClusterGuest()) // its k3s was stopped for that
	}

	// The Node and etcd member belong to an earlier VM, or the VM was stopped and runs again.
	if state, why := p.Membership(g); g.VM != nil && state != cluster.Stale {
		return blocker.Refused("the VM is running, and may still be using the node and the etcd member" + blocker.ReasonSuffix(&homelabv1.Fact{Reason: why}))
	}
	if !l.IsDead() {
		return blocker.Refused("the node or its etcd member is still active, so an old VM or another machine may be using the same name")
	}
	return p.Cluster.CheckOtherLearner(g.ClusterGuest())
}

// RecheckInit says why no cluster may be created now, or returns "". created are the guests whose VMs this run has
// created. They cannot have k3s, so they need not have booted.
func RecheckInit(st *assess.State, created map[string]bool) string {
	switch {
	case st.Spec.K3s == nil:
		return "the Spec has no k3s section"
	case st.Spec.K3s.Existing != nil:
		return "a cluster already exists: the Spec names an existing server"
	case st.ClusterExists && len(st.Cluster.GuestsWithK3s) > 0:
		return "a cluster already exists: k3s was found on " + strings.Join(st.Cluster.GuestsWithK3s, ", ")
	case st.ClusterExists:
		return "a cluster already exists: it was created on server " + st.Desired.Cluster.GetFirstGuest()
	}
	_, reason := checkInit(newPlanner(st), created)
	reason.Text = st.AddSpecToFixes(reason.TextWithFixes()).Words
	return reason.Line()
}

// RecheckLoss returns what the guest's VM now holds beyond the list in its destroy step. moved are the
// slots of the disks that go to the placeholder VM.
func RecheckLoss(st *assess.State, destroy *homelabv1.Step, moved []string) blocker.Reason {
	p := newPlanner(st)
	g := p.Guest(destroy.GetGuest())
	if g == nil || g.VM == nil {
		return blocker.Reason{}
	}

	l := loss.Of(g.VM, append(slices.Clone(moved), destroy.GetKept().GetSlot())...)
	if !action.VariantOf(destroy).OnRetainedDisk() && !st.Desired.Operation.Deletes() && !st.Desired.Destroy[g.Name] {
		claims, known := claimsOnDisk(p, g, diskslot.System)
		// A cluster that is being discarded cannot list its volumes any more.
		if clusterEnds := st.Desired.Operation.Is(assess.OpRestore, assess.OpForgetCluster); !known && !clusterEnds {
			return blocker.Skipped("cannot determine whether the system disk has persistent volumes")
		}
		l.Claims = claims
	}

	more := loss.Unlisted(destroy.GetLoss(), l)
	op := st.Desired.Operation
	late := xslices.Without(g.Disks().Unnamed(), func(slot string) bool { return slices.Contains(moved, slot) })
	if len(late) > 0 && (op == nil || !op.DataDisks) {
		more = cmp.Or(more, "disk "+strings.Join(late, ", ")) // a disk of the host is no loss, but would not return
	}
	if more != "" {
		return blocker.Refused(fmt.Sprintf("VM %d now contains data that the plan did not list: %s", g.VMID, more)).With(
			waitFix("the VM was not destroyed; run the same command again for a new plan"))
	}
	return blocker.Reason{}
}
