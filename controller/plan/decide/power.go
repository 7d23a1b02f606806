package decide

import (
	"cmp"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// startIfPossible starts a stopped VM, or says why not.
func startIfPossible(p *planner, g *assess.Guest, cause Cause, reason string) {
	var f blocker.Reasons
	f.Add(checkStartPermitted(p, g))
	if !followsNAS(p, g) {
		f.Add(checkDisksUsable(g))
	}
	f.Add(g.Lacks)
	if obstacle := f.Reason(); obstacle.Blocks() {
		p.block(g, Start, obstacle.WithPrefix("not started: "))
		return
	}
	wakeGuest(p, g, Start, cause, reason)
}

// wakeGuest adds a decision of the kind Start, Resume, Reset or RestartK3s.
func wakeGuest(p *planner, g *assess.Guest, kind Kind, cause Cause, reason string) *Decision {
	return p.add(Decision{Guest: g, Kind: kind, Cause: cause, Reason: reason, Starts: true, Boots: kind != RestartK3s && decideBoot(p, g)})
}

// decideBoot reports whether the plan waits for the guest's boot. The agent cannot see the boot of an adopted guest
// whose machine-id and SSH host keys were never read, so for such a guest it records a blocked Boot.
func decideBoot(p *planner, g *assess.Guest) bool {
	if !isInaccessible(g) {
		return true
	}
	p.block(g, Boot, blocker.Info("homelab cannot run commands in this guest, and can only start and stop it").With(
		remediation.Manual("to allow commands, install and start qemu-guest-agent in the guest").Then(remediation.Adopt, g.Name)))
	return false
}

// isInaccessible reports whether a guest is an adopted VM in which no command has ever run.
func isInaccessible(g *assess.Guest) bool {
	neverEntered := g.Record.UUID == g.VM.GetUuid() && g.Record.MachineID == "" && len(g.Record.HostKeys) == 0
	return neverEntered && g.Adopted() && !g.Want.IsK3sNode()
}

// awaitBoot waits for a running VM that has not booted yet. A slow boot never leads to a reset or a destruction.
// It returns nil if it cannot wait.
func awaitBoot(p *planner, g *assess.Guest) *Decision {
	if obstacle := checkStartPermitted(p, g); obstacle.Blocks() {
		p.block(g, Boot, obstacle)
		return nil
	}
	if !decideBoot(p, g) {
		return nil
	}

	waits := strings.TrimSuffix(": "+p.WhyNotBooted(g), ": ")
	reason := "the guest is starting" + waits
	switch {
	case fact.IsYes(g.Probe.GetBooted()):
		reason = "the guest has booted; reads its SSH host key and addresses"
	case g.Host.JustBooted():
		reason = "the host has just booted" + waits
	}
	return p.add(Decision{Guest: g, Kind: Boot, Cause: Unhealthy, Reason: reason, Boots: true})
}

// startDroppedVoters starts servers that left the Spec and went down with their hosts, as far as the quorum needs them.
func startDroppedVoters(p *planner) {
	if !p.Quorum.TooFewRun || p.policy.only != "" {
		return
	}
	for _, g := range p.Quorum.Dropped() {
		if !p.Quorum.Running(p.revives).HasQuorum() && g.Situation == assess.Stopped && p.OffSinceBoot(g) {
			startIfPossible(p, g, Unhealthy, "stopped since "+g.Host.Name+" booted; no longer in the Spec, but needed for etcd quorum")
		}
	}
}

// readyAgain is the reason of a join step for a guest that is already a node of the cluster.
const readyAgain = "wait for the node to become Ready again"

// rejoinReason returns readyAgain if the plan should wait for a node that it starts, and otherwise "". Without a
// quorum the Node cannot become Ready, so it notes which servers are missing instead. It cannot while etcd is full either.
func rejoinReason(p *planner, g *assess.Guest) string {
	if !g.Want.IsK3sNode() || !p.ClusterExists || !g.Record.Lifecycle().InCluster() || p.Cluster.IsEtcdFull() {
		return ""
	}
	missing := p.Quorum.CheckEnoughServers(p.revives)
	if !missing.Blocks() {
		return readyAgain
	}
	if !p.Quorum.Partitioned.Blocks() { // otherwise the guest is started to get its old address back
		p.note(g, missing.As(blocker.Warning))
	}
	return ""
}

// awaitReady waits for the Node of a guest that is starting.
func awaitReady(p *planner, g *assess.Guest) {
	if reason := rejoinReason(p, g); reason != "" {
		p.add(Decision{Guest: g, Kind: AwaitReady, Cause: Unhealthy, Reason: reason})
	}
}

// startGuest starts or resumes a guest.
func startGuest(p *planner, g *assess.Guest) blocker.Reason {
	switch reason := checkDisksUsable(g); {
	case reason.Blocks() && g.Situation != assess.Booted && !followsNAS(p, g):
		return reason
	case g.Situation == assess.Paused:
		wakeGuest(p, g, Resume, Requested, requested)
	case g.Situation != assess.Stopped:
	case g.Lacks.Blocks():
		return g.Lacks
	case checkStillInCluster(p, g).Blocks():
		return checkStillInCluster(p, g)
	case attachRetainedDisks(p, g):
		if g.Want.IsStandby() {
			p.note(g, blocker.Warning("the Spec says state: stopped, so the guest starts but does not join the cluster"))
		}
		wakeGuest(p, g, Start, Requested, requested)
	}
	return blocker.Reason{}
}

// stopGuest stops a guest. It only warns of what that means for the cluster.
func stopGuest(p *planner, g *assess.Guest) blocker.Reason {
	leftOffByRun := g.Record.Lifecycle().Stop.IsRecorded() && !g.Record.IsStoppedOnRequest()
	if g.Situation == assess.Stopped && !leftOffByRun && g.Record.Outage.Owner == "" { // otherwise the step records the person's wish
		return blocker.Reason{}
	}
	if !g.Want.IsStandby() && g.SpecEntry != nil {
		p.note(g, blocker.Warning("the next apply starts the guest again, because the Spec says state: running").With(
			remediation.Edit("guests."+g.Name+".state", "stopped", "to keep it stopped, set guests."+g.Name+".state: stopped")))
	}
	p.add(Decision{Guest: g, Kind: Stop, Cause: Requested, Disrupts: StopsVM, Reason: requested})
	return blocker.Reason{}
}

// stopOrStartAll stops or starts all guests of the Spec. Package rollout puts them in order.
func stopOrStartAll(p *planner, op assess.Operation) {
	if op.Is(assess.OpStop) {
		stopAll(p)
	} else {
		startAll(p, op)
	}
}

// stopAll drains no Node, because its pods would have nowhere to go. A worker must not lose its storage or its servers while it is
// left on. So no guest stops if one cannot now, and what a protected guest needs keeps running with it.
func stopAll(p *planner) {
	var stop, protected []*assess.Guest
	for _, g := range p.guests {
		reason := g.Blocked
		switch {
		case g.Situation == assess.Stopped && g.Record.Outage.Owner == "", g.Situation == assess.Absent, g.Situation == assess.HalfBuilt:
			continue
		case !g.HostInService(), g.Host.Drained && g.Host.Obs == nil:
			continue
		case g.Host.Seen.State == homelabv1.HostState_HOST_STATE_SILENT, g.Situation == assess.Foreign && g.VM == nil:
			p.block(g, Stop, reason) // it probably is off with its host, or has no VM of ours
			continue
		case movedByHA(p, g) != "", !reason.Blocks() && checkProtection(p, g).Blocks():
			p.block(g, Stop, cmp.Or(reason, checkProtection(p, g)).WithPrefix("not stopped: "))
			protected = append(protected, g)
			continue
		case !reason.Blocks():
			reason = checkChangeable(p, g)
		}

		if reason.Blocks() {
			p.block(g, Stop, reason.WithPrefix("no guest is stopped, because this guest cannot be stopped now: "))
			return
		}
		stop = append(stop, g)
	}

	stop = keepNeededRunning(p, stop, protected)
	if len(stop) == 0 {
		if len(p.result.Notes) == 0 {
			p.noteFleet(blocker.Unchanged("no guest is running"))
		}
		return
	}

	snapshotBeforePause(p)
	for _, g := range stop {
		p.add(Decision{Guest: g, Kind: Stop, Cause: AllGuests, Disrupts: StopsVM, Reason: requested, PausesCluster: true})
	}
	p.noteFleet(blocker.Info("the guests remain stopped until the next apply, or until their host boots").With(remediation.Start.To("to start them in order", "--all")))
}

// keepNeededRunning leaves those guests running that a protected one needs, or that serve the disks of any VM that keeps running.
func keepNeededRunning(p *planner, stop, protected []*assess.Guest) []*assess.Guest {
	keep := func(g *assess.Guest, why string) {
		p.block(g, Stop, blocker.Refused("not stopped, because "+why).With(remediation.Stop.To("to stop it anyway", g.Name)))
		stop = xslices.Without(stop, func(other *assess.Guest) bool { return other == g })
	}

	if i := slices.IndexFunc(protected, func(g *assess.Guest) bool { return g.Want.IsK3sNode() }); i >= 0 {
		for _, g := range stop {
			if g.Want.IsServer() {
				keep(g, protected[i].Name+" keeps running and needs the cluster")
			}
		}
	}

	leavesOff := func(g *assess.Guest) bool { return slices.Contains(stop, g) }
	for _, g := range stop {
		for _, r := range p.OutageOf(assess.Shutdown{Guests: []*assess.Guest{g}, LeavesOff: leavesOff, IgnoresEtcd: true}) {
			if r.Hazard == assess.StorageLoss {
				keep(g, r.Why.Text)
			}
		}
	}
	return stop
}

// snapshotBeforePause takes an etcd snapshot before the cluster stops, if it works.
func snapshotBeforePause(p *planner) {
	if p.Cluster.UsesSQLite() {
		return
	}

	for _, s := range p.servers {
		if p.IsHealthyVoter(s) && fact.IsYes(s.Probe.GetSsh()) && !s.Host.Blocked.Blocks() {
			if via, full := serverWithRoom(p, s); full.Blocks() {
				p.noteFleet(blocker.Warning("no etcd snapshot is taken first, because " + full.Headline()))
			} else {
				p.add(Decision{Kind: Snapshot, Cause: AllGuests, Reason: "of etcd, before the cluster stops", Via: via})
			}
			return
		}
	}
	if p.ClusterExists && len(p.servers) > 0 && !p.Quorum.TooFewRun {
		p.noteFleet(blocker.Warning("no etcd snapshot is taken first, because no server is healthy"))
	}
}

// startAll starts the guests that the Spec wants running.
func startAll(p *planner, op assess.Operation) {
	for _, g := range withNASFirst(p, p.guests) {
		if !g.Want.IsStandby() && g.HostInService() {
			op.Guests = append(op.Guests, g.Name)
		}
	}
	operateOnGuests(p, op)
	for _, d := range p.result.Decisions {
		if d.Kind == Start {
			d.Cause = AllGuests
		}
	}
}

// withNASFirst returns the guests, those first that serve the disks of others.
func withNASFirst(p *planner, guests []*assess.Guest) []*assess.Guest {
	serves := map[string]int{}
	for _, g := range guests {
		for _, nas := range p.NASOf(g) {
			serves[nas.Name] = 1
		}
	}
	return slices.SortedStableFunc(slices.Values(guests), func(a, b *assess.Guest) int { return serves[b.Name] - serves[a.Name] })
}

// followsNAS reports whether a guest starts after a NAS that this plan starts. Its storage need not be active yet.
func followsNAS(p *planner, g *assess.Guest) bool {
	op := p.Desired.Operation
	inOrder := op.Is(assess.OpUndrain) || (op.Is(assess.OpStart) && op.Everyone)
	return inOrder && slices.ContainsFunc(p.NASOf(g), p.startsGuest)
}

// locallyServedStorage returns a storage of a guest that is served on its own host, or "".
func locallyServedStorage(p *planner, g *assess.Guest) string {
	for _, s := range p.ServicesOf(g.Host) {
		if !s.Unknown && slices.ContainsFunc(s.Users, func(r *assess.Instance) bool { return r.Guest == g }) {
			return s.Storage
		}
	}
	return ""
}
