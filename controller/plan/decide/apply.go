package decide

import (
	"strings"
	"time"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// decideApply decides what makes the hosts match the Spec. The rules are listed by priority: a repair comes before a
// restart, and a restart before a move, so that a failed move holds up no repair.
func decideApply(p *planner) {
	rollBackTemplates(p)
	needs := needs{}
	for _, g := range p.guests {
		if !coversGuest(p, g) {
			p.skip(g)
		} else if n := decideGuest(p, g); n.any() {
			needs[g.Name] = n
		}
	}

	recreateGuests(p, needs)
	restartGuests(p, needs)
	raiseQuota(p)
	followServers(p, needs)
	for _, g := range p.guests {
		mountNow(p, g)
	}
	migrateGuests(p, needs)
	createInReleasedMemory(p, needs)

	startDroppedVoters(p)
	dropped := deleteDeadServers(p, p.Deletions())
	joinNodes(p, needs)
	finishJoins(p)
	labelNodes(p)
	uncordonNodes(p)

	finishFileRestores(p)
	freeRetainedDisks(p)
	verifyGuests(p)
	deleteDroppedGuests(p, dropped)
	placeSnippets(p, assess.Operation{})
	protectGuests(p)
	retireOutdatedCopies(p)
	beginArchiveMove(p)

	noteGuests(p)
	noteHosts(p)
	noteOldStorages(p)
	noteDropped(p)
	noteReplacedVMs(p)
	noteRetiredVMs(p)
	noteOutdated(p)
}

// need is what a guest requires beyond what decideGuest can decide by looking at that guest alone.
type need struct {
	recreate bool
	migrate  bool
	room     bool // it has no VM, and its host has no room for one now
	restart  restartNeed
	// newK3s is true if the guest's k3s is unhealthy and the Spec has other settings, which may fix it.
	newK3s bool
	// follow says why its k3s must use another address.
	follow string
}

func (n need) any() bool {
	restarts := n.restart.reason != "" || n.restart.start || len(n.restart.offline) > 0
	return n.moves() || n.room || n.newK3s || n.follow != "" || restarts
}

// needs holds the guests that have a need, by name.
type needs map[string]need

// decideGuest decides what happens to one guest up to its boot.
func decideGuest(p *planner, g *assess.Guest) need {
	if renameGuest(p, g) || rollBackGuest(p, g).Blocks() {
		return need{}
	}

	noteLostVolumes(p, g)
	switch {
	case g.AwaitsTakeBack():
		if reason := takeBackGuest(p, g); reason.Blocks() {
			p.block(g, Reclaim, reason)
		}
	case g.IsOlderCopy() && isNewerVMLost(p, g):
		if reason := adoptOlderCopy(p, g); reason.Blocks() {
			p.block(g, Reclaim, reason)
		}
	case adoptsNode(p, g):
		if reason := adoptNode(p, g); reason.Blocks() {
			p.block(g, Adopt, reason)
		}
	case g.Blocked.Blocks():
		p.block(g, Nothing, g.Blocked)
	case mayFitLater(g):
		return need{room: true}
	case g.Situation == assess.Absent, g.Situation == assess.HalfBuilt, g.Situation == assess.Unfinished:
		createGuest(p, g)
	case g.AwaitsSystemDisk() && !p.policy.heal:
		return replaceSystemDisk(p, g)
	case g.Want.IsStandby():
		return decideStandby(p, g)
	case g.VM.GetHibernated():
		p.block(g, Nothing, blocker.Skipped("the VM is hibernated").With(WakeFix("to wake it", g)))
	case p.Quorum.AwaitsSnapshot(g):
		p.block(g, Nothing, p.Quorum.Damaged)
	case g.WhyLockedOut() != "" && !g.Host.Blocked.Blocks():
		reclaimGuest(p, g, Unhealthy, g.WhyLockedOut()+"; the ownership marker is valid, so access is restored through another host or the QEMU guest agent")
	case g.Want.K3s != nil && g.Situation == assess.Booted && p.CheckDeclared(g).Blocks():
		p.block(g, Nothing, p.CheckDeclared(g))
	case needsSettingAside(p, g) && !p.Desired.Destroy[g.Name]:
		if reason := setAside(p, g, Unhealthy); reason.Blocks() {
			p.block(g, SetAside, reason)
		}
	case whyK3sNeedsNewAddress(p, g) != "":
		notePostponedMove(p, g, "once k3s uses its new address")
		return followAddress(p, g)
	case needsNewK3s(p, g):
		if !attachRetainedDisks(p, g) {
			return need{newK3s: true}
		}
		return need{newK3s: true, restart: changeSettings(p, g)}
	default:
		return decideByHealth(p, g)
	}
	return need{}
}

// notePostponedMove says when a guest moves, if the Spec has it on another host.
func notePostponedMove(p *planner, g *assess.Guest, when string) {
	if g.Target != nil && !g.IsMoving() {
		p.note(g, blocker.Info("the guest moves to "+g.Target.Name+" "+when).With(thenApply))
	}
}

// decideStandby gives a guest that stays off its disks, its host and its settings.
func decideStandby(p *planner, g *assess.Guest) need {
	switch {
	case !attachRetainedDisks(p, g):
		return need{}
	case g.Target != nil:
		return decideMove(p, g)
	}
	return need{restart: changeSettings(p, g)}
}

// decideByHealth repairs an unhealthy guest, and gives a healthy one its host and settings.
func decideByHealth(p *planner, g *assess.Guest) need {
	r := chooseRepair(p, g)
	until := g.Condition.DueAt
	if isK3sStarting(p, g) {
		until = g.ReadyBy()
	} else if _, log, _ := strings.Cut(g.K3sActive().GetReason(), "\n"); log != "" && g.Condition.IsK3sFault() {
		p.note(g, blocker.Info("last lines of the k3s log:\n"+log))
	}

	switch {
	case r.kind == Recreate, g.Record.Recreating && p.MissingSystemDisk(g) != nil:
		return need{recreate: true}
	case !attachRetainedDisks(p, g):
		return need{}
	case r.blocked.Blocks():
		p.block(g, Nothing, waitUntil(p, r.blocked, until))
		return need{}
	case g.Target != nil && r.kind == Nothing && (g.Situation == assess.Booted || g.Situation == assess.Stopped):
		return decideMove(p, g)
	case r.kind == Nothing && isInaccessible(g) && movesThroughArchive(p, g):
		return decideArchiveMove(p, g)
	case g.Target != nil && r.kind == Start && startsOnTarget(p, g):
		n := decideMove(p, g)
		n.restart.start = n.migrate
		return n
	}

	notePostponedMove(p, g, "once it is healthy")
	n := need{restart: changeSettings(p, g)}
	switch {
	case r.kind != Nothing:
		repairInPlace(p, g, r)
	case g.Situation == assess.StillBooting && g.VM.GetPower() != homelabv1.Power_POWER_RUNNING:
		p.block(g, Boot, blocker.Skipped(assess.PowerUnknownText(g)).With(waitFix("try again in a minute"), WakeFix("if the problem persists", g)))
	case g.Condition.HasUncheckedFault:
		p.block(g, Boot, blocker.Skipped(g.Condition.Reason).With(waitFix("try again in a minute"), WakeFix("if the problem persists", g)))
	case g.Situation == assess.StillBooting && !g.Condition.Warning.Blocks():
		awaitBoot(p, g)
	}
	return n
}

// waitUntil gives a waiting reason its end, so that a run can wait for it. A run waits before its first step, so
// there is no end while servers must be started for the quorum.
func waitUntil(p *planner, reason blocker.Reason, until time.Time) blocker.Reason {
	if reason.Kind == homelabv1.NoteKind_NOTE_KIND_WAITING && !p.Quorum.TooFewRun {
		reason.Until = until
	}
	return reason
}

// moves reports whether the guest gets a new VM, or another host.
func (n need) moves() bool { return n.recreate || n.migrate }
