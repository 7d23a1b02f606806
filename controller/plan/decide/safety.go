package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/xslices"
)

// The safety check applies safetyPolicy to the risks of State.OutageOf. The ledger makes the check for every decision, and Recheck
// repeats it before the steps. A rule that prepares a decision with others asks first.

// verdict is the result of the safety check.
type verdict struct {
	blocked blocker.Reason
	// deferred is a risk that holds up only the restart after an installation.
	deferred blocker.Reason
	accepted []assess.Risk
}

func (v verdict) pausesCluster() bool {
	return slices.ContainsFunc(v.accepted, func(r assess.Risk) bool { return r.Hazard == assess.ClusterPause || r.Hazard == assess.EtcdQuorum })
}

func judgeOutage(p *planner, d *Decision, down assess.Shutdown) verdict {
	var v verdict
	var against blocker.Reasons
	for _, r := range p.OutageOf(down) {
		why := r.Why.With(fixesFor(p, d, r)...)
		switch respondTo(p, r, d) {
		case warn:
			v.accepted = append(v.accepted, r)
		case deferRestart:
			v.deferred = why
			against.Add(why)
		case skip:
			against.Add(why.As(blocker.Skipped))
		default:
			against.Add(why)
		}
	}

	v.blocked = against.Reason()
	return v
}

// checkOutage returns why the ledger would not admit a decision.
func checkOutage(p *planner, d Decision) blocker.Reason {
	return judgeOutage(p, &d, shutdownOf(p, &d)).blocked
}

// checkHostOutage judges the shutdown of a host as a whole, and adds its warnings to the plan.
func checkHostOutage(p *planner, down assess.Shutdown) verdict {
	v := judgeOutage(p, &Decision{}, down)
	if v.blocked = cmp.Or(p.CheckHostUnclaimed(down.Host), v.blocked); v.blocked.Blocks() {
		return v
	}

	for _, r := range v.accepted {
		if r.OfFleet {
			p.noteFleet(r.Why)
		} else {
			p.noteHost(down.Host.Name, r.Why.As(blocker.Warning))
		}
	}
	return v
}

// admitOutage returns why a decision is not safe. Otherwise it warns of the risks, and records them in the decision.
func admitOutage(p *planner, d *Decision) blocker.Reason {
	// These kinds may lack Disrupts, which also decides whether a guest is interrupted in sequence with the others.
	if d.Disrupts < RestartsK3s && !slices.Contains([]Kind{Reset, RestartK3s, SetAside, MoveFiles, Drain, Reboot}, d.Kind) {
		return blocker.Reason{}
	}

	down := shutdownOf(p, d)
	v := judgeOutage(p, d, down)
	if v.blocked.Blocks() {
		return v.blocked
	}

	by := requestFor(p, d)
	d.Safety = &homelabv1.SafetyCheck{
		Urgent:  by == emergencyExit || by == forRepair || (by == hostDrain && p.Desired.Operation.WithoutQuorum),
		KeepsVm: down.KeepsVM, Reboots: down.Reboots, SkipsDrain: skipsDrain(p, d),
	}

	for _, r := range v.accepted {
		if r.Hazard != assess.Caution {
			d.Safety.Accepted = append(d.Safety.Accepted, r.ID())
		}
		if down.Host == nil {
			p.note(d.Guest, r.Why.As(blocker.Warning))
		}
	}
	slices.Sort(d.Safety.Accepted)
	return blocker.Reason{}
}

// skipsDrain reports whether a decision stops a working node while Kubernetes cannot drain it.
func skipsDrain(p *planner, d *Decision) bool {
	if d.Guest == nil || p.Cluster.HasQuorum() {
		return false
	}
	return p.InCluster(d.Guest) && !d.Guest.IsDown() && serverForDrain(p, d.Guest) == nil
}

// shutdownOf returns what a decision takes down.
func shutdownOf(p *planner, d *Decision) assess.Shutdown {
	g := d.Guest
	if by := requestFor(p, d); by == hostDrain || by == hostReboot {
		down := assess.Shutdown{Host: p.Fleet.Hosts[p.Desired.Operation.Host], Reboots: by == hostReboot}
		down.Migrating = xslices.Filter(p.guests, func(other *assess.Guest) bool { return p.has(other, Migrate) })
		if d.Kind == Stop {
			down.Guests = []*assess.Guest{g}
		}
		return down
	}

	down := assess.Shutdown{Guests: []*assess.Guest{g}, KeepsVM: d.Disrupts != StopsVM && d.Kind != Reset}
	op := p.Desired.Operation
	if op.Is(assess.OpStop, assess.OpDestroy) {
		down.LeavesOff = func(other *assess.Guest) bool { return len(op.NamedGuests()) == 0 || op.Names(other.Name) }
	}

	switch d.Kind {
	case Recreate, Delete, Undo, Remove, SetAside, Wipe:
		down.IgnoresEtcd = true // the guest leaves its cluster, for which checkLeave is stricter
	case Stop:
		down.Reboots = op.Is(assess.OpRestart)
		down.IgnoresEtcd = !op.Is(assess.OpStop) || d.PausesCluster
	case FollowAddress:
		down.IgnoresEtcd = !p.IsHealthyVoter(g)
		down.NeedsQuorum = true
	case RestartK3s:
		down.IgnoresEtcd = g.K3sDead()
		down.NeedsQuorum = true
	default:
		newAddress := hasPendingAddress(g) || (hasOtherAddress(g) && d.Kind != Install) // etcd needs a quorum to learn that
		down.Reboots = !down.KeepsVM
		down.IgnoresEtcd = d.EtcdFull
		down.NeedsQuorum = newAddress || d.Kind == Migrate
	}
	return down
}

// recheckOutage returns why the outage of a step would now be worse than the confirmed plan has said. g is nil for a reboot.
func recheckOutage(p *planner, g *assess.Guest, s *homelabv1.Step) blocker.Reason {
	planned := s.GetSafety()
	if !action.Interrupts(s) || planned.GetUrgent() {
		return blocker.Reason{}
	}
	if reason := recheckHostIdle(p); reason.Blocks() {
		return reason
	}

	const replan = "\nthis has changed since the plan was made; run the command again for a new plan"
	if planned.GetSkipsDrain() && !g.IsDown() && serverForDrain(p, g) != nil {
		return blocker.Refused("Kubernetes is available again, so " + g.Name + " must be drained first" + replan)
	}

	var against blocker.Reasons
	for _, r := range p.OutageOf(shutdownAt(p, g, s)) {
		switch {
		case r.Hazard == assess.Caution, slices.Contains(planned.GetAccepted(), r.ID()):
		case r.Hazard == assess.BlockedKernel && r.IsUnknown(): // the health checks between nodes wait for that machine
		case r.IsUnknown():
			against.Add(r.Why)
		default:
			against.Refuse("%s", r.Why.TextWithFixes().WithoutFixes()+replan)
		}
	}
	return against.Reason()
}

// shutdownAt returns what a step takes down. For a single guest, recheck has asked about etcd already.
func shutdownAt(p *planner, g *assess.Guest, s *homelabv1.Step) assess.Shutdown {
	planned := s.GetSafety()
	op := p.Desired.Operation
	down := assess.Shutdown{Guests: []*assess.Guest{g}, KeepsVM: planned.GetKeepsVm(), Reboots: planned.GetReboots(), IgnoresEtcd: true}
	stopsToMigrate := op.Is(assess.OpDrain) && down.Reboots
	if !op.Is(assess.OpDrain, assess.OpHostUpdate) || stopsToMigrate {
		return down
	}

	stops := s.GetAction() == homelabv1.Action_ACTION_STOP
	if !stops {
		down.Guests = nil
	}
	down.Host = p.Fleet.Hosts[op.Host]
	serversMayStillMove := op.Migrate && (!stops || !g.HasClusterData())
	down.IgnoresEtcd = serversMayStillMove || slices.Contains(planned.GetAccepted(), string(assess.ClusterPause))
	return down
}

// request says who wants a machine to go down. It is a column of safetyPolicy.
type request int

const (
	namedGuest    request = iota
	includedGuest         // a guest that a person's command includes without naming it
	inWindow
	forRepair
	hostDrain
	hostReboot
	emergencyExit
	requestKinds
)

// response is what follows from a risk.
type response string

const (
	warn         response = "warn"
	skip         response = "skip"
	deferRestart response = "defer"
	refuse       response = "refuse"
)

// safetyPolicy has the response to each hazard, for each request. Where it refuses, a risk that is unknown is skipped.
// An empty response means that the request cannot cause the hazard.
var safetyPolicy = map[assess.Hazard][requestKinds]response{
	assess.EtcdQuorum:    {refuse, refuse, refuse, refuse, refuse, refuse, warn},
	assess.ClusterPause:  {warn, warn, warn, warn, refuse, warn, warn},
	assess.UndrainedNode: {refuse, refuse, refuse, refuse, refuse, refuse, warn},
	assess.StorageLoss:   {warn, skip, deferRestart, warn, refuse, refuse, warn},
	assess.BlockedKernel: {warn, skip, deferRestart, warn, hostReboot: refuse, warn},
	assess.CannotStart:   {refuse, refuse, deferRestart, warn, warn, refuse, warn},
	assess.ProxmoxQuorum: {hostDrain: warn, hostReboot: warn},
	assess.HAReset:       {hostDrain: refuse, hostReboot: refuse},
	assess.Caution:       {hostDrain: warn, hostReboot: warn, emergencyExit: warn},
}

// requestFor classifies the request to take down a guest, or the operation's host.
func requestFor(p *planner, d *Decision) request {
	op := p.Desired.Operation
	switch {
	case d.Kind == Reset, op.Is(assess.OpStop, assess.OpDestroy, assess.OpRestore, assess.OpForgetCluster):
		return emergencyExit
	case op.Is(assess.OpHostUpdate):
		return hostReboot
	case op.Is(assess.OpDrain) && d.Kind != Migrate:
		return hostDrain
	case op.InWindow():
		return inWindow
	case op == nil && (p.policy.heal || d.Guest.Condition.Health == assess.Unhealthy):
		return forRepair
	case op.Names(d.Guest.Name) && !op.Everyone, p.Desired.Destroy[d.Guest.Name]:
		return namedGuest
	}
	return includedGuest
}

// respondTo returns the response to a risk. A person's override turns any response into a warning.
func respondTo(p *planner, r assess.Risk, d *Decision) response {
	op := cmp.Or(p.Desired.Operation, &assess.Operation{})
	if (r.Subject != "" && slices.Contains(op.Overrides(), r.Subject)) || (op.WithoutQuorum && isAboutCluster(r)) {
		return warn
	}

	by := requestFor(p, d)
	repairs := by != hostReboot && d.Guest != nil && d.Guest.Condition.Health == assess.Unhealthy
	if r.Hazard == assess.CannotStart && (op.Force || repairs) {
		return warn
	}
	return safetyPolicy[r.Hazard][by]
}

func isAboutCluster(r assess.Risk) bool {
	return slices.Contains([]assess.Hazard{assess.EtcdQuorum, assess.ClusterPause, assess.UndrainedNode}, r.Hazard)
}

// fixesFor returns the next steps for a risk that holds up a request.
func fixesFor(p *planner, d *Decision, r assess.Risk) []remediation.Fix {
	op := p.Desired.Operation
	by := requestFor(p, d)
	switch {
	case by == hostDrain && isAboutCluster(r):
		return []remediation.Fix{remediation.Drain.To("to drain it anyway", op.Host, "--without-quorum")}
	case by == hostReboot && r.Hazard == assess.EtcdQuorum:
		return []remediation.Fix{remediation.Status.To("first repair the cluster; to see how")}
	case by == hostReboot && r.Hazard == assess.CannotStart:
		return []remediation.Fix{overrideFix(p, p.Fleet.Hosts[op.Host], "or, to accept that the guest stays off", r.Subject)}
	case r.Subject == "", r.Hazard == assess.CannotStart:
		return nil
	}

	fix := remediation.Manual("first shut down the VMs and containers that use the storage")
	purpose := "or, to accept that they hang"
	if r.Hazard == assess.BlockedKernel {
		fix = remediation.Status.To("to see what " + r.Subject + " needs")
		purpose = "or, to boot that version anyway"
	}

	switch {
	case by == hostDrain, by == hostReboot:
		return []remediation.Fix{fix, overrideFix(p, p.Fleet.Hosts[op.Host], purpose, r.Subject)}
	case d.Kind == Restart:
		return []remediation.Fix{fix, remediation.Restart.To(purpose, d.Guest.Name)}
	case d.Kind == Install:
		return []remediation.Fix{fix, remediation.Update.To(purpose, d.Guest.Name, "--despite", r.Subject)}
	}
	return []remediation.Fix{fix, remediation.Stop.To(purpose+", stop "+d.Guest.Name+" first", d.Guest.Name)}
}

// checkChangeable returns why a guest's VM must not be changed now.
func checkChangeable(p *planner, g *assess.Guest) blocker.Reason {
	return cmp.Or(checkUsable(p, g), p.CheckUnclaimed(g))
}

// checkUsable is checkChangeable for work that does not disturb the long step of another run.
func checkUsable(p *planner, g *assess.Guest) blocker.Reason {
	return cmp.Or(g.Host.Blocked, p.CheckVMChange(g.Host.Name, g.VM))
}

// checkStartPermitted returns why the guest's VM must not be changed now. A running start task is no reason, because a host
// that has just booted may be starting the VM itself.
func checkStartPermitted(p *planner, g *assess.Guest) blocker.Reason {
	busy := g.CheckLockAndTasks(assess.TasksBesidesStart(g.VM))
	switch {
	case g.IsStoppedInBackup():
		busy = blocker.Reason{}
	case p.Desired.Operation.Is(assess.OpStart):
		busy = g.CheckWakeable()
	}
	return cmp.Or(g.Host.Blocked, p.CheckPowerProtection(g.Host.Name, g.VM.GetVmid(), g.VM), busy, p.CheckUnclaimed(g),
		p.Quorum.CheckOutvote(g), checkAddressesSilent(p, g), p.CheckTwinsStopped(g))
}

// checkDisksUsable returns why a VM can be neither run nor destroyed: other VMs use its disks, or its storage is
// unavailable.
func checkDisksUsable(g *assess.Guest) blocker.Reason {
	switch {
	case g.VM.GetTemplate():
		return blocker.Refused(fmt.Sprintf("VM %d is a template", g.VM.GetVmid()))
	case len(g.VM.GetLinkedClones()) > 0:
		return blocker.Refused("other VMs are linked clones of this VM's disks: " + strings.Join(g.VM.GetLinkedClones(), ", "))
	}

	for _, name := range volumeStorages(g.VM) {
		switch s := g.Host.Storages[name]; {
		case s == nil && fact.IsYes(g.Host.Obs.GetStoragesKnown()):
			return blocker.Refused("storage " + name + " does not exist on " + g.Host.Name)
		case fact.IsNo(s.GetActive()):
			return blocker.Refused("storage " + name + " is not active" + blocker.ReasonSuffix(s.GetActive()))
		}
	}
	return blocker.Reason{}
}

func volumeStorages(vm *homelabv1.VirtualMachine) []string {
	var names []string
	for _, v := range vm.GetVolumes() {
		// A device that is passed through, such as /dev/sdb, is on no storage.
		name, _, ok := strings.Cut(v.GetVolid(), ":")
		if ok && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// checkInterruption returns why a guest must not be down for a moment, for a decision of that kind.
func checkInterruption(p *planner, g *assess.Guest, kind Kind, disrupts Disruption) blocker.Reason {
	if p.demoted != "" && p.IsHealthyVoter(g) && !isOneOfTwoServers(p, g) {
		if _, reason := checkLeave(p, g); reason.Blocks() {
			return reason
		}
	}
	return checkOutage(p, Decision{Guest: g, Kind: kind, Disrupts: disrupts})
}

// hasPendingAddress reports whether Proxmox has another address for the guest's next start. The Spec may no longer say so.
func hasPendingAddress(g *assess.Guest) bool {
	return len(g.Want.NICs) > 0 && change.NextAddress(g.Record.GuestSettings, 0, g.Want.NICs[0].Address) != ""
}

// checkPendingAddresses refuses to stop servers that would start with new addresses, if the others have no quorum
// to learn those. The cluster would not come back with their host.
func checkPendingAddresses(p *planner, stop []*assess.Guest) blocker.Reason {
	moving := xslices.Filter(stop, func(g *assess.Guest) bool { return g.HasClusterData() && hasPendingAddress(g) })
	if len(moving) == 0 || len(p.Quorum.Voters) < 2 || p.Quorum.IsCertainlyLost() {
		return blocker.Reason{}
	}
	if fact.IsYes(p.Cluster.Etcd) && p.Quorum.Without(moving).HasQuorum() {
		return blocker.Reason{}
	}

	var f blocker.Reasons
	for _, g := range moving {
		key := "guests." + g.Name + ".networks"
		fix := remediation.Apply.To("to roll back that change")
		if hasOtherAddress(g) {
			fix = p.EditKeyFix(key, "set the current address in %s", key).Then(remediation.Apply)
		}
		f.Refuse("%s would start with a new address, which etcd can only accept while the other servers have quorum", g.Name).AddFixes(fix)
	}
	return f.Reason()
}

// checkUnrequestedRestart returns why a guest must not be interrupted for a restart that nobody asked for by name.
// The guest must also be reachable.
func checkUnrequestedRestart(p *planner, g *assess.Guest, kind Kind, disrupts Disruption) blocker.Reason {
	if !isReachable(p, g) {
		return blocker.Skipped("the guest has not booted" + blocker.ReasonSuffix(g.Probe.GetBooted()))
	}
	if g.CutOff && p.InCluster(g) && p.Quorum.CheckCutOffServers().Blocks() {
		return p.Quorum.CheckCutOffServers()
	}
	if reason := p.Cluster.CheckWritable(); reason.Blocks() && p.InCluster(g) {
		return reason
	}
	if reason := checkChangeable(p, g); reason.Blocks() {
		return reason
	}
	return cmp.Or(checkDisksUsable(g), checkInterruption(p, g, kind, disrupts), checkMayInterrupt(p, g))
}

// isReachable reports whether the agent can change settings in a guest: it has booted, or only its address is wrong
// and its guest agent answers.
func isReachable(p *planner, g *assess.Guest) bool {
	if g.Situation != assess.StillBooting {
		return g.Situation == assess.Booted
	}
	return p.AwaitsNewAddress(g)
}
