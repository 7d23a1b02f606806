package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/remediation"
)

// No guest that works is interrupted until the verify commands have succeeded: those of each guest that was interrupted before
// it, also by an earlier run, and those of the cluster. A repair does not wait, because the commands may fail for that very
// guest. Package rollout puts the checks between the updates. If a check cannot run, checkMayInterrupt leaves those updates for a later plan.

// HealthCheck describes what must pass before a guest that works is interrupted, or a host is changed.
type HealthCheck struct {
	// Via is the server that runs k3s.verify; nil if there is nothing to run for this guest.
	Via *assess.Guest
}

// FailureRisk says how likely a guest is to fail a check. The guest with the highest risk is updated first, because the update may fix it.
type FailureRisk int

// The values of FailureRisk.
const (
	NoFailureRisk FailureRisk = iota
	Unverified                // an earlier run interrupted the guest, and did not reach its checks
	Failed                    // the guest has failed its checks
	Broken                    // the guest is unhealthy, and may keep a workload down or make k3s.verify fail
)

func failureRiskOf(p *planner, g *assess.Guest) FailureRisk {
	switch {
	case g.Condition.Health == assess.Unhealthy && g.Want.IsK3sNode():
		return Broken
	case !isUnverified(p, g):
		return NoFailureRisk
	case g.Record.HealthCheckFailure(p.Spec, g.Want) != "":
		return Failed
	}
	return Unverified
}

// isUnverified reports whether a guest has not passed the Spec's checks since its creation, or since its last interruption.
func isUnverified(p *planner, g *assess.Guest) bool {
	return g.Record.AwaitsVerify(g.Want) || (g.Record.ClusterUnverified && verifiesCluster(p, g))
}

// inFailureRiskOrder returns the guests in the order in which they are updated.
func inFailureRiskOrder(p *planner, guests []*assess.Guest) []*assess.Guest {
	sorted := slices.Clone(guests)
	slices.SortStableFunc(sorted, func(a, b *assess.Guest) int { return cmp.Compare(failureRiskOf(p, b), failureRiskOf(p, a)) })
	return sorted
}

// addHealthChecks gives the interruptions of a plan their health checks, and adds the verifications that those checks wait for.
func addHealthChecks(p *planner) {
	hasCheck := false
	for _, d := range p.result.Decisions {
		if d.Blocked.Blocks() {
			continue
		}
		if d.IsRollingInterruption() {
			d.FailureRisk = failureRiskOf(p, d.Guest)
		}
		if !needsHealthCheck(p, d, hasCheck) {
			continue
		}

		hasCheck = true
		d.HealthCheck = &HealthCheck{}
		if d.Guest != nil && d.Guest.Condition.Health == assess.Healthy {
			d.HealthCheck.Via = clusterVerifier(p, d.Guest)
		}

		if g := d.Outcome(); d.IsRollingInterruption() && !g.Want.IsStandby() {
			if len(g.Want.Verify) > 0 && !p.blockReason(g, Boot).Blocks() {
				verifyGuest(p, g, d.Cause)
			}
			verifyCluster(p, g, d.Cause)
		}
	}

	if hasCheck {
		verifyLeftovers(p)
	}
}

// needsHealthCheck reports whether a decision waits for the checks. A person's drain does only after a move, whose checks need the servers
// that it stops.
func needsHealthCheck(p *planner, d *Decision, afterHealthCheck bool) bool {
	switch {
	case d.Kind == HostInstall, d.Kind == Reboot:
		return true
	case d.Kind == Drain, d.Kind == Stop:
		return d.Cause == HostDrained && (afterHealthCheck || p.Desired.Operation.Reboot() != nil)
	case !d.IsRollingInterruption(), d.EtcdFull, d.Reconnects():
		return false
	}
	health := d.Guest.Condition.Health
	mayWork := health == assess.Unknown || (health == assess.Standby && d.Disrupts == RestartsK3s)
	return health == assess.Healthy || (mayWork && d.Cause == SpecChanged)
}

// checkMayInterrupt returns why a guest that works must not be interrupted in this plan, whatever its checks would find.
func checkMayInterrupt(p *planner, g *assess.Guest) blocker.Reason {
	health := g.Condition.Health
	named := p.Desired.Operation.Is(assess.OpRestart, assess.OpRecreate)
	mayWork := health == assess.Healthy || (health == assess.Unknown && !named)
	if !mayWork || g.Record.HasFailedVerify(g.Want) {
		return blocker.Reason{}
	}

	if reason := checkOthersVerifiable(p, g.Name); reason.Blocks() {
		return reason
	}
	if verifiesCluster(p, g) && len(p.Quorum.Voters) > 0 && findVerifier(p, g) == nil {
		return blocker.Skipped("k3s.verify must succeed first, but no server can run it now").With(remediation.Status.To("to see why"))
	}
	return blocker.Reason{}
}

// blockedHealthCheck is a guest whose checks are due, and cannot run in this plan.
type blockedHealthCheck struct {
	guest string
	why   blocker.Reason
}

// checkOthersVerifiable returns why the health checks between nodes cannot pass because of another guest than the named one.
func checkOthersVerifiable(p *planner, guest string) blocker.Reason {
	for _, h := range p.blockedHealthChecks() {
		if h.guest != guest {
			return h.why
		}
	}
	return blocker.Reason{}
}

func findBlockedHealthChecks(p *planner) (all []blockedHealthCheck) {
	for _, g := range p.Guests {
		if reason := checkVerifiable(p, g); reason.Blocks() {
			all = append(all, blockedHealthCheck{g.Name, reason.As(blocker.Skipped)})
		}
	}
	return all
}

// checkVerifiable returns why a guest that an earlier run has left unverified cannot be checked before the others are updated.
func checkVerifiable(p *planner, g *assess.Guest) blocker.Reason {
	if p.AwaitsRename(g) && p.Desired.Guests[g.Want.Was].AwaitsVerify(g.Want) {
		return blocker.Skipped(g.Name + " must be renamed and pass its verify commands first").With(thenApply)
	}
	failed := g.Record.HealthCheckFailure(p.Spec, g.Want) != ""
	isNew := g.Record.ReadyAt.IsZero() && !g.Record.Recreating && !failed
	if !isUnverified(p, g) || isNew || !g.HostInService() {
		return blocker.Reason{}
	}

	key := "guests." + g.Name + ".verify"
	first := g.Name + " must pass its verify commands first"
	if !g.Record.AwaitsVerify(g.Want) {
		key = "k3s.verify"
		first = "k3s.verify must succeed for " + g.Name + " first"
	}

	switch op := p.Desired.Operation; {
	case op.Maintains(g.Host.Name) && slices.Contains(p.Desired.Drained[g.Host.Name].Guests, g.Name): // it is checked when it is back
	case g.Condition.Health != assess.Healthy:
		back := remediation.Status.To("try again when that guest is healthy; to see what is wrong")
		if g.Off() && g.Record.Lifecycle().Stop.IsRecorded() {
			back = remediation.Start.To("to start it", g.Name)
		}
		return blocker.Skipped(first+", but that guest is not healthy").With(back, p.EditKeyFix(key, "to continue without that check, remove %s", key))
	case failed && op == nil && g.Target != nil:
		return blocker.Skipped(first + ", after its move to " + g.Target.Name).With(thenApply)
	case g.Record.AwaitsVerify(g.Want):
		return checkUsable(p, g).WithPrefix(first + ", but they cannot run now: ")
	}
	return blocker.Reason{}
}

// verifyGuests runs the Spec's verify commands where they are due.
func verifyGuests(p *planner) {
	for _, g := range p.guests {
		if needsVerify(p, g) {
			verifyGuest(p, g, Interrupted)
		}
	}
	verifyLeftovers(p)
}

// verifyLeftovers runs the commands again that failed in an earlier run, or that it did not reach.
func verifyLeftovers(p *planner) {
	for _, g := range p.guests {
		if g.Condition.Health != assess.Healthy || p.policy.heal || !p.policy.showsNotesFor(g.Name) {
			continue
		}

		if g.Record.AwaitsVerify(g.Want) {
			if reason := checkUsable(p, g); !reason.Blocks() {
				verifyGuest(p, g, Interrupted)
			} else if g.Record.HasFailedVerify(g.Want) {
				p.note(g, reason.WithPrefix("the verify commands failed and cannot be retried: "))
			}
		}
		if g.Record.AwaitsClusterVerify(p.Spec, g.Want) {
			verifyCluster(p, g, Interrupted)
		}
	}
}

// needsVerify reports whether the verify commands are due: after any work on a running guest, and again after
// they failed.
func needsVerify(p *planner, g *assess.Guest) bool {
	if len(g.Want.Verify) == 0 || g.Want.IsStandby() || p.isBlocked(g) || p.has(g, Reclaim) {
		return false
	}
	if p.actsOn(g) {
		return p.boots(g) || g.Situation == assess.Booted
	}
	return g.Situation == assess.Booted && g.Record.Unverified && !checkUsable(p, g).Blocks()
}

func verifyGuest(p *planner, g *assess.Guest, cause Cause) {
	if !p.has(g, Verify) {
		p.add(Decision{Guest: g, Kind: Verify, Cause: cause})
	}
}

func verifyCluster(p *planner, g *assess.Guest, cause Cause) {
	if server := clusterVerifier(p, g); server != nil && !p.has(g, VerifyCluster) {
		p.add(Decision{Guest: g, Kind: VerifyCluster, Cause: cause, Via: server})
	}
}

func verifiesCluster(p *planner, g *assess.Guest) bool {
	return g.Want.IsK3sNode() && p.Spec.K3s != nil && len(p.Spec.K3s.Verify) > 0
}

// clusterVerifier returns the server that runs k3s.verify for a node. It returns nil if the Spec has no such commands.
func clusterVerifier(p *planner, g *assess.Guest) *assess.Guest {
	if !verifiesCluster(p, g) {
		return nil
	}
	server := findVerifier(p, g)
	if server == nil {
		p.noteFleet(blocker.Warning("k3s.verify is skipped, because no server in the Spec is healthy"))
	}
	return server
}

// findVerifier returns the node itself if it is a server, or else a healthy one. It returns nil if there is none.
func findVerifier(p *planner, g *assess.Guest) *assess.Guest {
	if g.Want.IsServer() && !g.Host.Blocked.Blocks() {
		return g
	}
	for _, s := range p.servers {
		if s.Want.IsServer() && s.Condition.Health == assess.Healthy && !s.Host.Blocked.Blocks() {
			return s
		}
	}
	return nil
}

// A guest must stay healthy for timeouts.soak before the next one is interrupted. Package rollout sees to that
// within a plan. The rules here extend it to guests that an earlier run has only just brought back.

// soakingGuest returns a guest that an earlier run recreated and whose soak time is not over, or nil.
func soakingGuest(p *planner, needs needs) *assess.Guest {
	for _, g := range p.guests {
		r := g.Record
		soaks := r.Generation > 1 && !r.ReadyAt.IsZero() && r.ReadyAt.Add(g.Want.Timeouts.Soak).After(p.Now)
		if soaks && g.Host != nil && !needs[g.Name].recreate && !p.actsOn(g) {
			return g
		}
	}
	return nil
}

// checkSoakObservable returns why the soak of a guest cannot be observed. Then no other guest is recreated. g may be nil.
func checkSoakObservable(g *assess.Guest) blocker.Reason {
	switch {
	case g == nil:
		return blocker.Reason{}
	case g.VM == nil:
		return blocker.Skipped(fmt.Sprintf("%s was just recreated and must stay healthy for %s first, but cannot be checked now", g.Name, g.Want.Timeouts.Soak))
	}
	return g.Host.Blocked.WithPrefix(fmt.Sprintf("%s was just recreated and must stay healthy for %s first: ", g.Name, g.Want.Timeouts.Soak))
}

// awaitSoak makes the decisions of a kind wait for the soak of a guest. g may be nil.
func awaitSoak(p *planner, g *assess.Guest, precedes Kind) {
	if g != nil && !p.has(g, Soak) {
		p.add(Decision{Guest: g, Kind: Soak, Cause: Interrupted, Precedes: precedes})
	}
}
