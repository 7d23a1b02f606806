package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/space"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/internal/text/human"
)

// A guest that a person stopped, that went down with its host, or that never was healthy is started. Otherwise its
// policy (onUnhealthy) decides. A guest outside the cluster, an adopted one, and a node with volumes of pods, keeps
// its disk: it is started or resumed, then reset, and recreated only by name. If only k3s is unhealthy, k3s is restarted first,
// then the VM is reset, and last it is recreated.

// repair is the action to take for an unhealthy guest.
type repair struct {
	kind    Kind           // Start, Resume, Reset, RestartK3s, Recreate or Nothing
	instead string         // why the guest is not recreated, if that needs saying
	blocked blocker.Reason // why nothing is done, or not yet
}

// chooseRepair chooses what to do about an unhealthy guest. It never starts a server that was removed from the cluster.
func chooseRepair(p *planner, g *assess.Guest) repair {
	r := repairByPolicy(p, g)
	if r.kind != Start {
		return r
	}
	switch reason := checkStillInCluster(p, g); {
	case !reason.Blocks():
		return r
	case g.Record.Recreating && !g.Restored():
		return repair{kind: Recreate} // finish what has begun
	default:
		return repair{blocked: reason}
	}
}

func repairByPolicy(p *planner, g *assess.Guest) repair {
	c := g.Condition
	named := p.Desired.Destroy[g.Name] && len(lostSlots(g)) == 0 // otherwise the name confirms only an empty data disk
	switch {
	case onlyNeedsStart(p, g):
		return repair{kind: Start}
	case (waitsForMount(g) || resumesMove(p, g)) && !named:
		return repair{}
	case c.Health != assess.Unhealthy, g.Situation == assess.Booted && !isRepairable(c.Signal):
		return repair{} // joinNodes reports problems of membership
	case failedFirstBoot(p, g) && named:
		return repair{kind: Recreate}
	case failedFirstBoot(p, g):
		return repair{blocked: explainFailedBoot(p, g)}
	case c.Signal == "", g.Situation == assess.StillBooting && g.Want.IsK3sNode() && p.Spec.K3s != nil && !p.ClusterExists:
		return repair{} // its boot is awaited
	}

	if reason := checkRepair(p, g); reason.Blocks() {
		return repair{blocked: reason}
	}
	if c.Signal == assess.SignalIOError && !named {
		if reason := checkFreeSpace(p, g); reason.Blocks() {
			return repair{blocked: reason}
		}
		if g.Attempts(homelabv1.Action_ACTION_RESUME) < assess.MaxAttempts { // the storage failed, not the guest
			return repair{kind: Resume}
		}
	}

	wasK3sNode := g.Want.IsK3sNode() && (g.Record.Lifecycle().InCluster() || g.WasHealthy())
	if missed := g.Off() || (g.Hangs() && g.HasClusterData()); missed && wasK3sNode && p.Quorum.TooFewRun {
		r := nextRepair(p, g, "the cluster needs this node", "the cluster needs this node: "+p.Quorum.Text(nil))
		if r.kind != Reset || g.HasClusterData() { // only a vote is worth a reset
			return r
		}
	}

	if named {
		return repair{kind: Recreate}
	}
	return repairOrRecreate(p, g)
}

// repairOrRecreate chooses the repair of a guest that nobody named.
func repairOrRecreate(p *planner, g *assess.Guest) repair {
	keeps := whyOnlyInPlace(p, g)
	// The Spec's parser allows the policy recreate outside the cluster only in a guest's own entry.
	recreates := g.Policy() == spec.PolicyRecreate && !g.Condition.IsK3sFault() && !g.WasShutDown()
	switch {
	case recreates && (keeps == "" || !g.Want.IsK3sNode()):
		return repair{kind: Recreate}
	case keeps == "":
		return nextRepair(p, g, "", "")
	case awaitsCluster(p, g) && (recreates || nextRepair(p, g, "", "").kind == Recreate):
		// With a cluster it would not be repaired in place, so a cluster that is only unobservable must not cause that.
		if other := uncheckedNode(p, g); other != nil {
			return repair{blocked: blocker.Skipped(fmt.Sprintf("cannot determine whether a cluster exists, because %s could not be checked%s",
				other.Name, blocker.ReasonSuffix(other.Probe.GetK3S().GetLooked()))).Below(g.Condition.Text(p.Now)).With(WakeFix("to start the existing VM", g))}
		}
	}
	return nextRepair(p, g, keeps, fmt.Sprintf("not recreated, because %s; %s", keeps, remediation.Recreate.To("to recreate it anyway", g.Name)))
}

// uncheckedNode returns another node that may be running k3s unseen, or nil. Nodes that are off or unreachable do not
// count, or they would wait for each other.
func uncheckedNode(p *planner, g *assess.Guest) *assess.Guest {
	for _, other := range p.Guests {
		if other == g || !other.Want.IsK3sNode() || !other.MayHaveBooted() {
			continue
		}
		down := other.Off() || other.Condition.Signal == assess.SignalUnreachable
		if !assess.LacksK3s(other.Probe.GetK3S()) && !down && !slices.Contains(p.Cluster.GuestsWithK3s, other.Name) {
			return other
		}
	}
	return nil
}

// checkFreeSpace blocks the repair of a paused guest while one of its storages is full. It would pause again at once.
func checkFreeSpace(p *planner, g *assess.Guest) blocker.Reason {
	for _, name := range volumeStorages(g.VM) {
		s := g.Host.Storages[name]
		writesNeedRoom := s.GetType() != "lvm"
		if full := writesNeedRoom && space.IsExhausted(s); full || space.ShortageOf(s.GetThinPool()).StopsWrites {
			return blocker.Refused(fmt.Sprintf("%s; storage %s of %s is full", g.Condition.Text(p.Now), name, g.Host.Name)).With(
				remediation.Manual("free some space on that storage").FollowedBy(remediation.Apply.To("then resume the guest")))
		}
	}
	return blocker.Reason{}
}

// onlyNeedsStart reports whether a guest is stopped for a reason that is no fault of its own.
func onlyNeedsStart(p *planner, g *assess.Guest) bool {
	// An adopted VM may have been stopped for a reason before its adoption.
	neverHealthy := !g.WasHealthy() && (!g.Adopted() || g.Policy() != spec.PolicyReport)
	if g.Situation != assess.Stopped {
		return false
	}
	wentWithHost := g.Host.JustBooted() || p.OffSinceBoot(g)
	return wentWithHost || g.Record.Lifecycle().Stop.IsRecorded() || neverHealthy || g.Restored()
}

// checkRepair returns why an unhealthy guest is not repaired, or not yet.
func checkRepair(p *planner, g *assess.Guest) blocker.Reason {
	c := g.Condition
	text := c.Text(p.Now)
	switch {
	case !isRepairable(c.Signal):
		return explainNoRepair(p, g)
	case isK3sStarting(p, g):
		return blocker.Waiting("the guest has just booted, and k3s is still starting")
	case g.Policy() == spec.PolicyReport && !p.Desired.Destroy[g.Name]:
		return blocker.Refused(text + "; not repaired, because onUnhealthy is report").With(manualFixes(g)...)
	case c.Due:
		return blocker.Reason{}
	case g.Host.JustBooted() && !c.IsK3sFault():
		return blocker.Skipped(fmt.Sprintf("%s; the host has just booted, so no repair starts before %s", text, c.DueAt.Format(time.TimeOnly))).With(WakeFix("to repair it now", g))
	case c.IsK3sFault() && isEscalating(p, g):
		return blocker.Waiting(text + "; k3s may still be starting (timeouts.join)")
	case c.IsK3sFault() && !g.K3sDeadAndUntried():
		return blocker.Skipped(text).With(
			remediation.Wait(c.DueAt, "k3s may still be starting; wait until "+c.DueAt.Format(time.TimeOnly)+" (timeouts.join)").FollowedBy(remediation.Apply.To("then")))
	case c.DueAt.IsZero():
		return blocker.Skipped(text + ", so the guest is not restarted").With(remediation.Why.To("check the guest's address and firewall, and the bridge on "+g.Host.Name, g.Name))
	case p.CordonedByOthers(g):
		return blocker.Waiting(text + "; the node is cordoned, so it may be rebooting (timeouts.boot)")
	}
	return blocker.Waiting(fmt.Sprintf("%s; repair starts only if this lasts for %s (timeouts.unwellAfter)", text, g.Want.Timeouts.UnwellAfter))
}

// nextRepair returns the mildest repair that has not been tried since the guest was last healthy. If keeps gives a
// reason to keep the system disk, a person must decide about a recreation.
func nextRepair(p *planner, g *assess.Guest, keeps, instead string) repair {
	c := g.Condition
	off := g.Situation == assess.Stopped || c.Signal == assess.SignalPaused || c.Signal == assess.SignalIOError
	qemuUnreachable := g.VM.GetPower() == homelabv1.Power_POWER_UNSPECIFIED && fact.IsYes(g.VM.GetProcess()) // a reset needs QEMU
	switch {
	case c.IsK3sFault() && g.Attempts(homelabv1.Action_ACTION_RESTART) == 0:
		return repair{kind: RestartK3s, instead: instead}
	case off && g.Attempts(homelabv1.Action_ACTION_START)+g.Attempts(homelabv1.Action_ACTION_RESUME) == 0, g.Situation == assess.Stopped && keeps != "":
		kind := Resume
		do := homelabv1.Action_ACTION_RESUME
		if g.Situation == assess.Stopped {
			kind = Start
			do = homelabv1.Action_ACTION_START
		}
		if n := g.Attempts(do); n >= assess.MaxAttempts {
			return repair{blocked: blocker.Refused(fmt.Sprintf("%s; the guest was started %d times and never became healthy", c.Text(p.Now), n)).With(manualFixes(g)...)}
		}
		return repair{kind: kind, instead: instead}
	case c.Signal != assess.SignalStopped && g.Attempts(homelabv1.Action_ACTION_RESET) == 0 && !qemuUnreachable:
		return repair{kind: Reset, instead: instead}
	case keeps == "":
		return repair{kind: Recreate}
	}

	tried := "starting and resetting the VM did not help"
	if qemuUnreachable {
		tried = "QEMU does not respond, so the VM cannot be reset"
	}
	return repair{blocked: blocker.Refused(tried+"; it is not recreated automatically, because "+keeps).Below(c.Text(p.Now)).With(
		remediation.Restart.To("to stop and start it", g.Name), remediation.Recreate.To("to recreate it with a new system disk", g.Name))}
}

// manualFixes returns the fixes for an unhealthy guest that a user must decide about.
func manualFixes(g *assess.Guest) []remediation.Fix {
	return []remediation.Fix{eventLogFix(g), WakeFix("to try again with the current disk", g), remediation.Recreate.To("to recreate it", g.Name)}
}

// isRepairable reports whether a signal may lead to a repair.
func isRepairable(s assess.Signal) bool {
	switch s {
	case assess.SignalStopped, assess.SignalPaused, assess.SignalIOError, assess.SignalInternalError, assess.SignalPanicked, assess.SignalUnreachable, assess.SignalK3sDown, assess.SignalNotReady:
		return true
	}
	return false
}

// explainNoRepair refuses a signal that has no repair, and says what a person can do about it.
func explainNoRepair(p *planner, g *assess.Guest) blocker.Reason {
	reason := blocker.Refused(g.Condition.Text(p.Now))
	notRecreated := blocker.Refused(human.FirstLine(reason.Text) + "; this alone does not trigger a recreation")
	startAgent := remediation.OnHost(g.Host.Name, "start qemu-guest-agent in the guest; to open the console", "qm terminal %d", g.VMID).Then(remediation.Apply)

	switch signal := g.Condition.Signal; {
	case signal == assess.SignalWrongMachine:
		return reason.And(blocker.Info("homelab runs no commands on that machine")).With(remediation.Manual("find the machine that uses this guest's address").Then(remediation.Plan))
	case signal == assess.SignalCloudInit:
		return notRecreated.With(remediation.Why.To("to see the log", g.Name), remediation.Manual("correct the cause").Then(remediation.Recreate, g.Name))
	case signal == assess.SignalWrongAddress:
		return notRecreated.With(p.EditKeyFix("guests."+g.Name, "check the bridge and guests.%s.networks", g.Name))
	case signal != assess.SignalSSHRefused:
		return reason.With(eventLogFix(g))
	case g.Probe.GetSshWhy() == assess.SSHAuth && !g.NeverBooted():
		return reason.And(blocker.Info("the guest rejects the host agent's SSH key")).With(startAgent)
	case fact.IsNo(g.VM.GetGuestAgent()):
		return notRecreated.And(blocker.Info("the QEMU guest agent does not respond either, so the boot may be stuck")).With(
			remediation.Restart.To("to stop and start it", g.Name), remediation.OnHost(g.Host.Name, "to open the console", "qm terminal %d", g.VMID), remediation.Recreate.To("to recreate it", g.Name))
	}
	return notRecreated.With(remediation.InGuest(g.Name, "to start SSH through the QEMU guest agent", "systemctl restart ssh"), remediation.GuestLogs.To("if that does not help", g.Name))
}

// isK3sStarting reports whether a node booted so recently that its k3s may still come up by itself. An escalation
// waits for the next repair instead, which is due later.
func isK3sStarting(p *planner, g *assess.Guest) bool {
	c := g.Condition
	started := g.Host.Time(g.VM.GetProcessStarted())
	mayComeUp := c.IsK3sFault() && !c.Due && !g.K3sDead()
	justBooted := started.After(g.Record.ReadyAt) && g.ReadyBy().After(p.Now)
	return mayComeUp && justBooted && !isEscalating(p, g)
}

// checkStillInCluster refuses to start a stopped server that was removed from the cluster, or whose data is from a backup while
// the cluster may be running.
func checkStillInCluster(p *planner, g *assess.Guest) blocker.Reason {
	if g.HasOldData() && g.HasClusterData() && p.ClusterExists && !p.Quorum.TooFewRun {
		return blocker.Refused("not started: this server was restored from a backup, and its old etcd data must not reach the cluster").With(
			remediation.Apply.To("to rejoin it once the cluster responds"))
	}
	if why := p.Quorum.WhyDataMayBeNewer(g); why != "" {
		return blocker.Refused("not started: "+why).With(
			remediation.Rejoin.To("to move its data aside once the cluster responds", g.Name), remediation.RestoreSnapshot("to give all servers the same data"))
	}
	if !p.IsRemovedServerWithData(g) {
		return blocker.Reason{}
	}
	reason := blocker.Refused("not started: this server was removed from the cluster but still has its data, so it could form a second cluster").With(remediation.Recreate.To("to recreate it", g.Name))
	if p.DiskForUndo(g) != nil { // an undo may have been interrupted
		reason = reason.With(remediation.Undo.To("to restore its old system disk", g.Name))
	}
	return reason
}

// awaitsCluster reports whether a guest is to be a node of a cluster that is seen not to exist.
func awaitsCluster(p *planner, g *assess.Guest) bool {
	staysNode := g.Want.IsK3sNode() && (g.SpecEntry == nil || g.SpecEntry.K3s != nil)
	return staysNode && p.Spec.K3s != nil && !p.ClusterExists && len(p.Fleet.Unseen) == 0
}

// whyOnlyInPlace says why a repair must not recreate the guest, or returns "". One slow measurement of etcd's disk is
// enough, because k3s can die before that counts as a problem.
func whyOnlyInPlace(p *planner, g *assess.Guest) string {
	if disk := g.Probe.GetK3S().GetEtcdDisk(); disk.GetSlow() || disk.GetFsyncP99().AsDuration() > k3s.SlowFsync {
		return "the storage on " + g.Host.Name + " is too slow for etcd, which a new VM would not fix"
	}
	return whyKeepDisk(p, g)
}

// whyKeepDisk says why the guest's system disk may hold the only copy of something, or returns "". Such a disk is
// destroyed only if a person names the guest.
func whyKeepDisk(p *planner, g *assess.Guest) string {
	inSpec := g.SpecEntry
	switch {
	case !g.Want.IsK3sNode() || p.Spec.K3s == nil:
		return "the guest is not a cluster node"
	case inSpec != nil && inSpec.K3s == nil: // the guest is still a node of the cluster
		return "the guest is not a cluster node in the Spec"
	case g.KeepsAdoptedSystem():
		return "the VM is adopted, and its entry does not set onUnhealthy"
	case awaitsCluster(p, g):
		return "there is no cluster to rejoin yet"
	case !p.ClusterExists:
		return "" // an unreachable host may have a cluster, and blocks the recreation anyway
	case p.Cluster.IsEtcdFull():
		return "the node cannot rejoin while etcd is full"
	case g.NeverJoined():
		return ""
	}

	switch claims, known := p.ClaimsOn(g, diskslot.System); {
	case !known:
		return "the node may have persistent volumes"
	case len(claims) > 0:
		return "the node has persistent volumes (" + blocker.JoinFirst(claims, 3) + ")"
	}
	return ""
}

// repairInPlace starts, resumes or resets a guest, or restarts its k3s.
func repairInPlace(p *planner, g *assess.Guest, r repair) {
	reason := repairReason(p, g, r)
	if r.kind == Start {
		startIfPossible(p, g, Unhealthy, reason)
		return
	}

	var f blocker.Reasons
	f.Add(checkChangeable(p, g))
	f.Add(checkDisksUsable(g))
	if r.kind == RestartK3s && !g.K3sDead() {
		f.Add(checkInterruption(p, g, RestartK3s, RestartsK3s))
	}
	if obstacle := f.Reason(); obstacle.Blocks() {
		p.block(g, r.kind, obstacle)
		return
	}

	d := wakeGuest(p, g, r.kind, Unhealthy, reason)
	if g.Want.IsServer() && fact.IsYes(p.EtcdMember(g).GetHealthy()) { // its vote still counts, so the repair takes it away
		d.Disrupts = StopsVM
		d.Rejoin = rejoinReason(p, g)
		if r.kind == RestartK3s {
			d.Disrupts = RestartsK3s
		}
	}
}

func repairReason(p *planner, g *assess.Guest, r repair) string {
	text := g.Condition.Text(p.Now)
	switch {
	case r.instead != "":
		return text + "; " + r.instead
	case g.Situation == assess.Stopped && p.OffSinceBoot(g):
		return "stopped since " + g.Host.Name + " booted"
	case g.Situation == assess.Stopped && g.Host.JustBooted():
		return "the VM is stopped, and the host has just booted"
	case onlyNeedsStart(p, g) && !g.WasShutDown():
		return "the VM is stopped"
	}
	return text
}

// failedFirstBoot reports whether cloud-init has failed in a new VM. The only server is skipped during its recreation, which
// must end with a restore.
func failedFirstBoot(p *planner, g *assess.Guest) bool {
	return g.Condition.Signal == assess.SignalCloudInit && !g.Adopted() && !g.WasHealthy() && !p.AwaitsRestore(g)
}

// explainFailedBoot names the command that recreates all guests whose first boot has failed. A person must confirm that,
// because the guests may be in use.
func explainFailedBoot(p *planner, g *assess.Guest) blocker.Reason {
	var failed []string
	for _, other := range p.Guests {
		if failedFirstBoot(p, other) {
			failed = append(failed, other.Name)
		}
	}

	args := withDestroyFlags(remediation.Fix{}, "", failed...).Args
	if last := p.Desired.Last; last != nil && last.Guests[g.Name] != nil && last.Guests[g.Name].CloudInit != g.Want.CloudInit {
		args = append(args, "-f", p.Spec.File) // the stored Spec still has the mistake
	}

	if g.Record.GuestSettings["cloudInit"] != g.Want.CloudInitDigest {
		return blocker.Refused("cloud-init failed with the earlier Spec, and runs again only on a new system disk").With(
			remediation.Apply.To("to recreate the failed guests", args...))
	}
	return blocker.Refused(human.FirstLine(g.Condition.Text(p.Now))).With(
		remediation.Apply.To("correct the cause, then recreate the failed guests", args...), remediation.Why.To("to see the log", g.Name))
}

// With the policy repair, one apply escalates: if a repair does not help, the controller plans again, and the rules
// above choose the next one. The first plan announces all of that, so that one confirmation covers it.

// Escalation is what may follow the repairs of a plan.
type Escalation struct {
	Guests []string
	// Recreations is the worst case, in which no milder repair helps. It is only shown.
	Recreations Result
}

// announceEscalation says what follows if the plan's repairs do not help. A plan with a rename has a different second stage.
func announceEscalation(p *planner) {
	if !p.Desired.Escalate || slices.ContainsFunc(p.guests, func(g *assess.Guest) bool { return p.has(g, Rename) }) {
		return
	}

	var e Escalation
	var worst *planner
	for _, g := range p.guests {
		d := repairToEscalate(p, g)
		if d == nil {
			continue
		}
		if worst == nil {
			worst = newPlanner(p.State)
		}

		var next []string
		if d.Kind != Reset && g.Attempts(homelabv1.Action_ACTION_RESET) == 0 {
			next = append(next, "reset")
		}
		if announceRecreation(p, worst, g) {
			next = append(next, "recreated")
		}
		if len(next) > 0 {
			d.Reason += "; if the guest stays unhealthy, it is " + strings.Join(next, ", and then ")
		}
		e.Guests = append(e.Guests, g.Name)
	}

	if worst != nil {
		e.Recreations = worst.result
		p.result.Escalation = &e
	}
}

// repairToEscalate returns the decision that repairs a guest with the policy repair, or that waits for the effect of an
// earlier repair. It returns nil if there is none.
func repairToEscalate(p *planner, g *assess.Guest) *Decision {
	if g.Policy() != spec.PolicyRepair || g.VM == nil || onlyNeedsStart(p, g) || p.has(g, Recreate) {
		return nil
	}
	d := p.lastDecision(g, func(d *Decision) bool { return slices.Contains([]Kind{Start, Resume, Reset, RestartK3s}, d.Kind) })
	if d != nil || !isEscalating(p, g) || !g.WasHealthy() || g.Condition.Health == assess.Healthy {
		return d
	}
	return cmp.Or(
		p.lastDecision(g, func(d *Decision) bool { return d.Kind == Boot }),
		p.lastDecision(g, func(d *Decision) bool { return d.Kind == AwaitReady || (d.Kind == Join && d.Joining.Returns) }),
	)
}

// isEscalating reports whether a repair of the guest was tried, and this apply goes on to the next one if it must.
func isEscalating(p *planner, g *assess.Guest) bool {
	return p.Desired.Escalate && g.Policy() == spec.PolicyRepair && len(g.Record.Attempts) > 0
}

// announceRecreation adds the guest's recreation to worst, and reports whether it did. Otherwise p gets a note, unless
// the guest never loses its disk anyway.
func announceRecreation(p, worst *planner, g *assess.Guest) bool {
	if whyOnlyInPlace(p, g) != "" {
		return false
	}
	l, reason := checkDestruction(worst, g, asLastResort, false)
	reason = cmp.Or(assess.CheckRepairSuspended(g), reason)
	if reason.Blocks() {
		p.note(g, reason.As(blocker.Info).WithPrefix("this apply will not recreate the guest, even if it stays unhealthy: "))
		return false
	}
	addRecreation(worst, g, l, nil, Unhealthy, "only if the other repairs fail")
	return true
}
