package decide

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/text/human"
)

// restartGuests restarts the guests whose VM or k3s has new settings. Before an upgrade of k3s, every node that
// is to get it is checked.
func restartGuests(p *planner, needs needs) {
	warnOfVIP(p)
	updates := map[string]k3sUpdate{}
	for _, g := range p.guests {
		if !needs[g.Name].recreate {
			if u := updateK3s(p, g, needs); u.restarts() {
				updates[g.Name] = u
			}
		}
	}
	postponeWorkers(p, needs, updates)

	soaking := finishRestarts(p, needs, updates)
	upgrades := false
	for _, g := range p.guests {
		n := needs[g.Name]
		if n.migrate { // its k3s is updated in turn with the others, but its VM restarts during the move
			n.restart = restartNeed{}
		}

		u := updates[g.Name]
		if needed := n.restart.reason != "" || u.restarts(); !needed || p.startsGuest(g) || n.recreate {
			continue
		}
		if reason := checkUnrequestedRestart(p, g, Restart, n.restart.disruption()); reason.Blocks() {
			p.block(g, Restart, reason.WithPrefix("the restart is postponed ("+human.Join(", ", n.restart.reason, cmp.Or(u.reason, u.takeover))+"): "))
			continue
		}

		for _, earlier := range soaking {
			awaitSoak(p, earlier, Restart)
		}
		soaking = nil
		if action.Upgrades(u.changes) {
			upgrades = true
			warnOfKnownBreaks(p, g)
			warnOfForeignCharts(p)
		}
		addRestart(p, Decision{Guest: g, Kind: Restart, Cause: SpecChanged}, n.restart, u)
	}

	for _, g := range p.guests {
		u := updates[g.Name]
		beginsTakeover := u.takeover != "" && p.has(g, Restart) && !g.InTakeover()
		if beginsTakeover || (upgrades && action.Upgrades(u.changes)) {
			p.add(Decision{Guest: g, Kind: Check, Cause: SpecChanged, Reason: "that k3s " + p.Spec.K3s.Version + " is available and fits on the disk"})
		}
	}
}

// postponeWorkers removes the upgrades of workers if a server keeps its old version in this plan. No node may be newer than
// a server.
func postponeWorkers(p *planner, needs needs, updates map[string]k3sUpdate) {
	behind := slices.IndexFunc(p.Servers, func(s *assess.Guest) bool {
		has := p.Node(s).GetVersion()
		upgrades := action.Upgrades(updates[s.Name].changes) && !checkUnrequestedRestart(p, s, Restart, needs[s.Name].restart.disruption()).Blocks()
		follows := needs[s.Name].recreate || upgrades
		return has != "" && has != p.Spec.K3s.Version && !follows
	})
	if behind < 0 {
		return
	}

	for _, g := range p.guests {
		if u := updates[g.Name]; g.Want.IsWorker() && action.Upgrades(u.changes) {
			p.note(g, blocker.Skipped(u.reason+" is postponed: servers are upgraded first, and "+p.Servers[behind].Name+" is not upgraded in this plan"))
			delete(updates, g.Name)
		}
	}
}

// addRestart completes and adds a decision that restarts a guest's VM, its k3s, or both. A node's pods move away first.
func addRestart(p *planner, d Decision, vm restartNeed, k3s k3sUpdate) {
	g := d.Guest
	r := &Restarting{
		VM:         vm.reason,
		K3s:        k3s.reason,
		Takeover:   k3s.takeover,
		NewAddress: vm.reason != "" && hasOtherAddress(g),
		DrainVia:   serverForDrain(p, g),
		Settings:   d.Cause != Requested,

		KeepsContainers: vm.reason == "" && g.Probe.GetK3S().GetKeepsContainers() && k3s.keepsContainers(),
	}
	d.Restarting = r
	d.Changes = k3s.changes
	d.Disrupts = vm.disruption()
	awaitRevival(p, &d)

	if k3s.reason != "" {
		d.Deletes = objectsDeletedByUpdate(p, g, k3s.changes)
	}
	if action.Upgrades(k3s.changes) && g.Want.IsServer() {
		r.SnapshotVia = snapshotBeforeUpgrade(p, g)
	}
	if vm.reason != "" {
		d.Offline = offlineChanges(p, g, vm.offline)
		d.Starts = true
		d.Boots = decideBoot(p, g)
	}

	d.PausesCluster = d.PausesCluster || isOneOfTwoServers(p, g)
	added := p.add(d)
	if d.Starts {
		added.Rejoin = rejoinReason(p, d.Outcome())
	}

	switch {
	case r.DrainVia == nil:
	case p.Node(g).GetCordoned() && !p.HasOwnCordon(g):
		p.note(d.Outcome(), blocker.Info("the node stays cordoned, because homelab did not cordon it"))
	default:
		r.Uncordons = true
	}
}

func (n restartNeed) disruption() Disruption {
	if n.reason == "" {
		return RestartsK3s
	}
	return StopsVM
}

// hasOtherAddress reports whether the Spec gives the guest's first interface another address than it has.
func hasOtherAddress(g *assess.Guest) bool {
	want := g.SpecEntry
	return want != nil && want.NICs[0].Address != g.Want.NICs[0].Address
}

// finishRestarts continues a run that was interrupted between two guests. It uncordons the nodes that are back
// from their restart, and returns the guests whose soak is not over.
func finishRestarts(p *planner, needs needs, updates map[string]k3sUpdate) (soaking []*assess.Guest) {
	for _, g := range p.guests {
		fresh := g.Record.BackAt.Add(g.Want.Timeouts.Soak).After(p.Now)
		if !fresh && !p.HasOwnCordon(g) {
			continue
		}

		n := needs[g.Name]
		_, drained := p.Desired.Drained[g.Want.Host]
		restarts := n.restart.reason != "" || updates[g.Name].restarts() || n.follow != ""
		interrupted := restarts || n.recreate || g.Target != nil || p.startsGuest(g)
		staysCordoned := interrupted || drained || g.Condition.Health != assess.Healthy
		if staysCordoned || p.isBlocked(g) || checkUsable(p, g).Blocks() {
			continue
		}

		if uncordonLeftover(p, g, FinishRestart) || fresh {
			soaking = append(soaking, g)
		}
	}
	return soaking
}

// restartGuest stops a guest and starts it again. It does not stop a guest that it could not start. A guest that runs
// is restarted in sequence with the others, and its Node is drained. Guests that are down restart together, because they may make a quorum.
func restartGuest(p *planner, g *assess.Guest) blocker.Reason {
	if reason := cmp.Or(checkInterruption(p, g, Restart, StopsVM), checkStillInCluster(p, g), checkMayInterrupt(p, g)); reason.Blocks() {
		return reason
	}
	back, reason := retainedDisks(p, g)
	if reason.Blocks() {
		return reason
	}

	if p.Desired.Operation.Force {
		p.note(g, blocker.Warning("--force powers the VM off without a shutdown, so data that the guest has not written yet is lost"))
	} else if g.Condition.Signal == assess.SignalUnreachable && !g.Condition.Due {
		p.note(g, blocker.Info("the guest does not respond, so its shutdown may take minutes; to skip the shutdown, add --force"))
	}

	clusterDown := p.InCluster(g) && p.Quorum.TooFewRun && (g.HasClusterData() || findRevivals(p) == nil)
	if back == nil && !g.IsDown() && !clusterDown {
		addRestart(p, Decision{Guest: g, Kind: Restart, Cause: Requested}, restartNeed{reason: requested}, k3sUpdate{})
		return blocker.Reason{}
	}

	if g.Situation != assess.Stopped {
		p.add(Decision{Guest: g, Kind: Stop, Cause: Requested, Disrupts: StopsVM, Reason: requested})
	}
	attachRetainedDisks(p, g)
	wakeGuest(p, g, Start, Requested, requested)
	return blocker.Reason{}
}
