package rollout

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/decide"
	"github.com/homeiac/homelab/internal/action"
)

// phase is the place of a decision in the order of a plan. A phase is no barrier: a guest does not wait for the
// earlier phases of other guests. But every rule of this package looks back only at earlier decisions.
type phase int

// The phases, in order.
const (
	prepare phase = iota // images, new VMs, settings, starts and repairs in place
	hostUpdate
	soakBeforeRecreation
	recreation
	snapshotBeforeDeletes
	liveUpdate
	check
	soakBeforeRestart
	restartAtRisk       // a guest that may fail a check comes first, because the others wait until that passes
	restartForAddress   // servers with a new address come first, so that workers learn it at their own restart
	restartDisconnected // no health check can pass before these workers are back
	restart
	restartWorker // workers whose k3s changes come last, because no worker may be newer than a server
	followServer
	fileMove
	migration    // after all repairs, so that a failed move holds up none
	lateCreation // after the restarts that make room for it
	drain
	snapshot
	defrag
	removal
	firstServer
	joinWorker
	joinLearner // etcd allows one learner at a time, so an unfinished join comes first
	joinServer
	label
	uncordon
	afterRecovery
	workloads
	finish
	shrinking // after all other work, so that the pods of a deleted guest find the new and the repaired nodes
	reboot
	protection
)

// phases has the phase of each kind that does not belong to prepare.
var phases = map[decide.Kind]phase{
	decide.Recreate: recreation,
	decide.Update:   liveUpdate, decide.FinishRestart: liveUpdate,
	decide.Check:   check,
	decide.Restart: restart, decide.Install: restart,
	decide.HostInstall: hostUpdate, decide.Reboot: reboot,
	decide.MoveFiles: fileMove,
	decide.Migrate:   migration, decide.MoveOut: migration,
	decide.Drain:    drain,
	decide.Snapshot: snapshot,
	decide.Defrag:   defrag, decide.DisarmAlarm: defrag,
	decide.Remove: removal, decide.RemoveStaleNode: removal, decide.Undo: removal, decide.Wipe: removal, decide.Delete: removal, decide.Clean: removal, decide.SetAside: removal,
	decide.Uninstall: removal,
	decide.Init:      firstServer, decide.Restore: firstServer,
	decide.AwaitReady: joinWorker, decide.Join: joinWorker,
	decide.Label:    label,
	decide.Uncordon: uncordon,
	decide.Verify:   finish, decide.VerifyCluster: finish, decide.FreeDataDisks: finish,
	decide.Protect: protection,

	decide.SetBackupJob: protection, decide.RemoveBackupJob: protection,

	decide.ReplacePods: uncordon,

	decide.AwaitWorkloads: workloads,
	decide.RemoveKernels:  protection, // no step waits for it
}

func phaseOf(d *decide.Decision) phase {
	switch k := d.Kind; {
	case d.Recovery == decide.AfterRecovery:
		return afterRecovery
	case d.PrecedesDeletes():
		return snapshotBeforeDeletes
	case k == decide.Create && d.Creation.AwaitsMemory:
		return lateCreation
	case k == decide.Soak && d.Precedes == decide.Recreate:
		return soakBeforeRecreation
	case k == decide.Soak:
		return soakBeforeRestart
	case (k == decide.Restart || k == decide.Install || k == decide.MoveFiles) && mayGoFirst(d):
		return restartAtRisk
	case k == decide.Restart && d.Guest.Want.IsServer() && (d.Restarting.NewAddress || d.Reconnects()):
		return restartForAddress
	case d.Reconnects():
		return restartDisconnected
	case k == decide.Restart && d.Guest.Want.IsWorker() && len(d.Changes) > 0:
		return restartWorker
	case k == decide.FollowAddress && d.Guest.Want.IsWorker():
		return followServer
	case d.Shrinks() && !d.RemovesDeadVoter():
		return shrinking
	case stopsInOrder(d):
		return removal
	case k == decide.Join && d.Joining.Learner:
		return joinLearner
	case k == decide.Join && d.Guest.Want.IsServer():
		return joinServer
	}
	return phases[d.Kind]
}

// mayGoFirst reports whether a guest may fail a check, and need not wait for the servers.
func mayGoFirst(d *decide.Decision) bool {
	followsServers := d.Guest.Want.IsWorker() && action.Upgrades(d.Changes)
	return d.FailureRisk != decide.NoFailureRisk && !followsServers
}

// sortedByPhase returns the decisions that are not blocked, sorted by phase and otherwise in their order.
func sortedByPhase(decisions []*decide.Decision) []*decide.Decision {
	var sorted [protection + 1][]*decide.Decision
	for _, d := range decisions {
		if !d.Blocked.Blocks() && !d.IsEmpty() {
			sorted[phaseOf(d)] = append(sorted[phaseOf(d)], d)
		}
	}
	slices.SortStableFunc(sorted[restartAtRisk], func(a, b *decide.Decision) int { return cmp.Compare(b.FailureRisk, a.FailureRisk) })
	return slices.Concat(sorted[:]...)
}
