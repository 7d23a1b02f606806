// Package decide is the second stage of the planner. It reads the assessment and decides what should happen to
// each guest. Package rollout orders the decisions, and package steps turns them into steps.
//
// A rule is a function that adds decisions to a ledger. A later rule may read earlier decisions: a node joins
// only if the plan starts it, for example. Every decision passes the policy (ledger.go) as it is added, so later
// rules never see a decision that heal or --no-restart holds back. A rule that prepares a decision with others asks
// the policy first. A decision that stops a VM, a k3s or a host also passes the safety check (safety.go).
//
// The functions whose names begin with "check" return the reason against something, or the zero Reason.
// Some add it to a list instead. recheck.go calls them again just before a step is sent.
//
// Start with decide.go, which lists the operations, and apply.go, which lists the rules of an apply by priority.
// Each other file has the rules, operations and checks of one subject:
//
//   - All rules: decision, ledger, safety, healthchecks, recovery, recheck, notes.
//   - The life of a VM: create, restorevm, room, adopt, takeback, power, restart, return, repair, move, archivemove,
//     movephases, recreate, onlyserver, undo, delete, teardown, and destruction, which checks every removal of a guest's VM.
//   - The parts of a VM: settings, addresses, mount, retained (disks), claims, images, snippets, oldstorages.
//   - Archives: archives, backupjob, pruning, writearchive, archivetest, restorevm, and for files: files, volumearchives, filemembers.
//   - k3s: cluster (creating it and discarding it), restorecluster, join, leave, nodes, k3supdate, etcd.
//   - Maintenance: update (of packages), hostupdate, drain.
package decide

import (
	"fmt"
	"slices"
	"sync"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// Result is everything that was decided.
type Result struct {
	Decisions []*Decision // in the order of the rules, including blocked ones
	Notes     []*homelabv1.Note
	// ByName are the names that a person must type to confirm the plan.
	ByName []string
	// Drain is the host that the plan drains, or nil.
	Drain *homelabv1.HostDrain
	// ForgetsCluster makes the controller forget the cluster once all steps have succeeded.
	ForgetsCluster bool
	// Escalation is nil unless the plan repairs a guest with the policy repair.
	Escalation *Escalation
	// Moves and Moving are as in NextPart.
	Moves  []string
	Moving string
}

// operations has the rule of each operation that is not about single guests.
var operations = map[assess.OperationKind]func(*planner, assess.Operation){
	assess.OpSnapshot:         snapshotCluster,
	assess.OpSnippets:         placeSnippets,
	assess.OpPruneArchives:    pruneArchives,
	assess.OpReturn:           returnToService,
	assess.OpTakeBack:         takeBackAndStart,
	assess.OpDefrag:           defragmentEtcd,
	assess.OpClearOrphans:     clearOrphans,
	assess.OpFetchImages:      fetchImages,
	assess.OpPruneImages:      pruneImages,
	assess.OpRecreate:         recreateNamed,
	assess.OpRecreateOutdated: recreateOutdated,
	assess.OpUpgrade:          upgradeNodes,
	assess.OpRestore:          restoreCluster,
	assess.OpDrain:            drainHost,
	assess.OpUndrain:          undrainHost,
	assess.OpDestroy:          destroyAll,
	assess.OpFree:             freeNamedPlaceholders,
	assess.OpForgetCluster:    forgetCluster,
	assess.OpUpdate:           updateGuests,
	assess.OpDownload:         downloadUpdates,
	assess.OpHostUpdate:       updateHost,
	assess.OpHealthCheck:      verifyReturned,
	assess.OpRemoveKernels:    removeKernels,
	assess.OpRestoreFiles:     restoreFiles,
}

// All makes the decisions for the request in st.Desired.
func All(st *assess.State) Result {
	p := newPlanner(st)
	switch op := st.Desired.Operation; {
	case op == nil && continueArchiveMove(p), (op == nil || op.Is(assess.OpTakeBack)) && restoreLostVMs(p):
		return p.result
	case op.Is(assess.OpTest):
		testArchives(p, op.Archives)
		return p.result
	case op.Is(assess.OpBackUp):
		backUpGuests(p, op.Archives)
		return p.result
	case op == nil:
		decideApply(p)
		announceEscalation(p)
	case op.Maintenance != nil && op.Host != "" && st.Fleet.Hosts[op.Host] == nil: // the Spec has changed since the goal began
		p.noteHost(op.Host, blocker.Refused("the host is no longer in the Spec"))
	case op.Finishes:
		finishRecreation(p, op.Guest)
	case operations[op.Kind] != nil:
		operations[op.Kind](p, *op)
	case op.Everyone:
		stopOrStartAll(p, *op)
	default:
		operateOnGuests(p, *op)
	}

	if st.Desired.Operation != nil {
		labelNewAndMovedNodes(p)
	}
	for _, g := range p.guests {
		if st.Desired.Operation != nil && p.has(g, Init, Restore, Join) {
			mountNow(p, g)
		}
		mountAtBoot(p, g)
		deferChanges(p, g)
		provideSnippetStorage(p, g)
	}

	noteRestoredCluster(p)
	uncordonOnlyServer(p)
	guardWorkloads(p, warnOfSeparatedClaims(p))
	awaitLeftoverWorkloads(p)
	addHealthChecks(p)
	keepBackupJobs(p)

	noteNodeSettings(p)
	warnOfDeletes(p)
	snapshotBeforeDeletes(p)
	warnOfLostFiles(p)
	warnOfBackupJobs(p)
	warnOfOverrides(p)
	warnOfLastingBlocks(p)
	warnOfMemory(p)
	warnOfThinStorages(p)
	noteFullEtcd(p)

	p.result.ByName = slices.Compact(slices.Sorted(slices.Values(p.result.ByName)))
	return p.result
}

// planner is the input of every rule.
type planner struct {
	*assess.State
	*ledger
	capacity *assess.Capacity
	movers   []*assess.Guest // the guests that may move through an archive

	// Each of these searches the whole fleet. They run once, because a search for each guest would take quadratic time.
	runningAt           func() map[string][]string  // State.RunningAt
	overlap             func() string               // State.ClusterOverlap
	blockedHealthChecks func() []blockedHealthCheck // findBlockedHealthChecks
	mayAdoptCluster     func() bool                 // no cluster is known, and a node awaits its adoption
}

func newPlanner(st *assess.State) *planner {
	p := &planner{State: st, ledger: newLedger(st), capacity: st.Capacity(), runningAt: sync.OnceValue(st.RunningAt), overlap: sync.OnceValue(st.ClusterOverlap)}
	p.blockedHealthChecks = sync.OnceValue(func() []blockedHealthCheck { return findBlockedHealthChecks(p) })
	p.mayAdoptCluster = sync.OnceValue(func() bool {
		return !st.ClusterExists && slices.ContainsFunc(st.Guests, (*assess.Guest).AwaitsAdoption)
	})
	p.checkSafety = func(d *Decision) blocker.Reason { return admitOutage(p, d) }
	return p
}

// guestOperations has the rule of each operation on single guests. A rule returns why it does nothing.
var guestOperations = map[assess.OperationKind]func(*planner, *assess.Guest) blocker.Reason{
	assess.OpAdopt:    adoptGuest,
	assess.OpDelete:   deleteGuest,
	assess.OpRecreate: recreateGuest,
	assess.OpUndo:     undoRecreation,
	assess.OpStart:    startGuest,
	assess.OpStop:     stopGuest,
	assess.OpRestart:  restartGuest,
	assess.OpJoin:     joinGuest,
	assess.OpRemove:   removeGuest,
	assess.OpRejoin:   rejoinGuest,
}

// operateOnGuests applies an operation to each guest that it names.
func operateOnGuests(p *planner, op assess.Operation) {
	var guests []*assess.Guest
	for _, name := range op.NamedGuests() {
		g := p.Guest(name)
		if g == nil {
			p.noteOn(name, "", explainUnknownGuest(p, name))
			continue
		}

		reason := checkOperation(p, g, op)
		if !reason.Blocks() {
			reason = guestOperations[op.Kind](p, g)
		}
		if reason.Blocks() {
			p.block(g, Nothing, reason)
		}
		guests = append(guests, g)
	}

	for _, g := range guests { // after all starts, because together they may make a quorum
		if p.has(g, Start, Resume) && !p.joins(g) {
			awaitReady(p, g)
		}
		if !p.actsOn(g) && !p.isBlocked(g) {
			reason := blocker.Unchanged("nothing to do")
			reason.Cause = homelabv1.Cause_CAUSE_NOTHING_TO_DO
			p.block(g, Nothing, reason)
		}
	}

	for _, g := range guests { // an interrupted run may have drained the node
		if p.has(g, Start) && p.joins(g) {
			uncordonLeftover(p, g, Uncordon)
		}
	}
}

// checkOperation returns the reasons that all operations on a guest have in common.
func checkOperation(p *planner, g *assess.Guest, op assess.Operation) blocker.Reason {
	switch {
	case guestOperations[op.Kind] == nil:
		return blocker.Refused(fmt.Sprintf("unknown operation %q", op.Kind))
	case op.Is(assess.OpAdopt):
		return blocker.Reason{}
	case p.Desired.GuestsOfOtherSpecs[g.Name]:
		return assess.ExplainOtherSpec("")
	case g.Lost != nil && g.SpecEntry == nil:
		if op.Is(assess.OpDelete) {
			return blocker.Reason{}
		}
		return blocker.Refused("the VM was lost when " + g.Lost.Host + " was removed").With(remediation.Delete.To("to remove the guest from the cluster", g.Name))
	case g.Host == nil:
		return checkHostInSpec(g)
	case op.Is(assess.OpRemove) && g.Host.Obs == nil:
		return blocker.Reason{}
	case g.Blocked.Blocks():
		return g.Blocked
	case op.Is(assess.OpJoin, assess.OpRejoin, assess.OpRemove) && p.CheckDeclared(g).Blocks():
		return p.CheckDeclared(g)
	case op.Is(assess.OpDelete, assess.OpUndo), op.Is(assess.OpRemove) && g.Situation == assess.Absent:
		return blocker.Reason{}
	case g.VM == nil:
		return explainNoVM()
	case op.Is(assess.OpRecreate):
		return blocker.Reason{} // checkDestruction lists all reasons at once
	case op.Is(assess.OpStart):
		return checkStartPermitted(p, g)
	}
	return checkChangeable(p, g)
}

// checkHostInSpec refuses a guest whose host the Spec lacks.
func checkHostInSpec(g *assess.Guest) blocker.Reason {
	if g.Host != nil {
		return blocker.Reason{}
	}
	return blocker.Refused("host "+g.Want.Host+" is not in the Spec").With(
		remediation.Edit("hosts."+g.Want.Host, "", "add the host to the Spec again"), remediation.RemoveHost.To("or, if the host is permanently gone", g.Want.Host, "--no-ssh"))
}

// requested is the reason of a step that a person asked for.
const requested = "you requested it"

// explainUnknownGuest explains that no guest has a name.
func explainUnknownGuest(p *planner, name string) blocker.Reason {
	if len(p.RetainedDisksOf(name)) > 0 {
		return explainUndoNotInSpec(name)
	}
	return blocker.Refused("there is no guest " + name).With(remediation.Guests.To("see"))
}
