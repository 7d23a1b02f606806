package plan

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/cluster"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// OperationKind is one thing that a person asks for by name.
type OperationKind string

// The operations.
const (
	OpRecreate     OperationKind = "recreate"
	OpDelete       OperationKind = "delete"
	OpAdopt        OperationKind = "adopt"
	OpStart        OperationKind = "start"
	OpStop         OperationKind = "stop"
	OpRestart      OperationKind = "restart"
	OpJoin         OperationKind = "join"
	OpRemove       OperationKind = "remove"
	OpRejoin       OperationKind = "rejoin"
	OpUndo         OperationKind = "undo"
	OpSnapshot     OperationKind = "snapshot"
	OpClearOrphans OperationKind = "clear-orphans"
	OpFetchImages  OperationKind = "fetch-images"
	OpPruneImages  OperationKind = "prune-images"
	OpRestore      OperationKind = "restore"
	// OpRecreateOutdated is about all guests whose image is outdated, or about the one that it names.
	OpRecreateOutdated OperationKind = "recreate-outdated"
	// OpUpgrade changes the version of k3s to that of the Spec, and nothing else.
	OpUpgrade OperationKind = "upgrade"
	// OpDrain and OpUndrain are about a host: maintenance.go.
	OpDrain   OperationKind = "drain"
	OpUndrain OperationKind = "undrain"
	// OpDestroy destroys all guests of the Spec, and with them their cluster.
	OpDestroy OperationKind = "destroy"
	// OpForgetCluster gives up a cluster of which no server answers.
	OpForgetCluster OperationKind = "forget-cluster"
)

// Operation is what a person asks for beside making the Spec so. The plan then
// holds its steps alone, under the same rules.
type Operation struct {
	Kind  OperationKind
	Guest string // empty for snapshot, clear-orphans and images, for all outdated guests, and with Guests
	// Guests are several guests; for start and stop.
	Guests []string
	// Host is that of the VM that is adopted, empty the guest's in the Spec; or the
	// one that images are fetched to, empty all that guests of them are wanted on; or the one that
	// is drained.
	Host   string
	VMID   int32    // that is adopted; 0: the guest's in the Spec
	Images []string // that are fetched; empty: all of the Spec
	Newest bool     // their names are resolved again
	// Version is the version of k3s to upgrade to, Pinned the one in the Spec's file; both empty unless a
	// person names one. Back says that it may be an earlier one.
	Version, Pinned string
	Back            bool
	// Snapshot is the one that is restored, and SnapshotOn are the hosts that have it. For a new
	// one it has only the name that a person gave it; nil for none.
	Snapshot   *homelabv1.Snapshot
	SnapshotOn []string
	// Migrate moves the guests of a drained host away where that is possible. WithoutQuorum drains
	// it also when the cluster stands still until it is back.
	Migrate, WithoutQuorum bool
	// DataDisks are destroyed too; for destroy.
	DataDisks bool
}

// Deletes says whether the operation destroys guests and makes none of them again.
func (op *Operation) Deletes() bool {
	return op != nil && (op.Kind == OpDelete || op.Kind == OpDestroy)
}

// On are the guests that the operation is about; empty for the whole fleet.
func (op *Operation) On() []string {
	if op == nil || op.Guest == "" && len(op.Guests) == 0 {
		return nil
	}
	if len(op.Guests) > 0 {
		return op.Guests
	}
	return []string{op.Guest}
}

// Names says whether the operation is about a guest.
func (op *Operation) Names(guest string) bool { return slices.Contains(op.On(), guest) }

// planOperation plans one operation. What speaks against it is a note.
func (m *model) planOperation(op Operation) {
	switch op.Kind {
	case OpSnapshot:
		m.planSnapshotAlone()
		return
	case OpClearOrphans:
		m.planClearOrphans()
		return
	case OpFetchImages:
		m.planFetchImages(op)
		return
	case OpPruneImages:
		m.planPruneImages()
		return
	case OpRecreateOutdated:
		m.planRecreateOutdated(op)
		return
	case OpUpgrade:
		m.planUpgrade()
		return
	case OpRestore:
		m.planRestore(op.Snapshot)
		return
	case OpDrain:
		m.planDrainHost(op)
		return
	case OpUndrain:
		m.planUndrain(op.Host)
		return
	case OpDestroy:
		m.planDestroy(op)
		return
	case OpForgetCluster:
		m.planForgetCluster()
		return
	case OpRecreate, OpDelete, OpAdopt, OpStart, OpStop, OpRestart, OpJoin, OpRemove, OpRejoin, OpUndo:
	}
	var guests []*guestView
	for _, name := range op.On() {
		g := m.view(name)
		if g == nil {
			m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, name, "", m.noGuest(name))
			continue
		}
		if v := m.operate(g, op); v.Blocks() {
			m.explain(g, v)
		}
		guests = append(guests, g)
	}
	for _, g := range guests { // what is waited for depends on all that are started
		if op.Kind != OpUndo { // which has its own join
			m.back(g)
		}
		if g.last == "" && !g.noted {
			m.explain(g, block.Reason{Kind: homelabv1.NoteKind_NOTE_KIND_UNCHANGED, Text: "nothing to do"})
			m.notes[len(m.notes)-1].Cause = homelabv1.Cause_CAUSE_NOTHING_TO_DO
		}
	}
}

func (m *model) operate(g *guestView, op Operation) block.Reason {
	if op.Kind == OpAdopt {
		return m.planAdopt(g, op)
	}
	if m.want.OfOthers[g.name] {
		return block.Refused(ofAnotherSpec)
	}
	if g.host == nil {
		return block.Refused(fmt.Sprintf("its host %s is not in the Spec", g.want.Host))
	}
	if op.Kind == OpRemove && g.host.Obs == nil {
		return m.planRemoveSilent(g, g.host.Silence(m.now))
	}
	if g.why.Blocks() {
		return g.why
	}
	if op.Kind == OpRemove && g.situation == Absent {
		return m.planRemoveSilent(g, "it has no VM")
	}
	switch op.Kind {
	case OpDelete:
		return m.planDelete(g)
	case OpRecreate:
		return m.planRecreateNamed(g)
	case OpUndo:
		return m.planUndoNamed(g)
	case OpStart, OpStop, OpRestart, OpJoin, OpRemove, OpRejoin:
	default:
		return block.Refused(fmt.Sprintf("operation %q is not known", op.Kind))
	}
	if g.vm == nil {
		return block.Refused("it has no VM; to create it: hlctl apply")
	}
	if op.Kind == OpStart {
		if v := m.mayStart(g); v.Blocks() {
			return v
		}
		return m.planStartNamed(g)
	}
	if v := m.allowed(g); v.Blocks() {
		return v
	}
	switch op.Kind {
	case OpStop:
		return m.planStopNamed(g)
	case OpRestart:
		return m.planRestart(g)
	case OpJoin:
		return m.planJoinNamed(g)
	case OpRemove:
		return m.planRemove(g, false)
	default:
		return m.planRemove(g, true)
	}
}

// planRecreateNamed recreates a guest, whatever its health. It must be confirmed
// by name where its policy would not do it, or more goes than its system disk.
func (m *model) planRecreateNamed(g *guestView) block.Reason {
	if g.vm == nil {
		return block.Refused("it has no VM; to create it: hlctl apply")
	}
	if m.spec.Guests[g.name] == nil {
		return block.Refused("it is not in the Spec, so it cannot be created again; to delete it: hlctl guests delete " + g.name)
	}
	l, v := m.mayDestroy(g, forRecreation, true)
	if v.Blocks() {
		return v
	}
	if v := m.onlyCopy(g); v.Blocks() {
		return v
	}
	last := m.soaking()
	if v := last.unobserved(); v.Blocks() {
		return v
	}
	if g.policy() == spec.PolicyReport {
		m.byNameOnly = append(m.byNameOnly, g.name)
	}
	m.recreateAfter(last, g, l, "you asked for it")
	m.verify(g)
	return block.Reason{}
}

// planDelete destroys a guest for good, but for its data disks.
func (m *model) planDelete(g *guestView) block.Reason {
	m.byNameOnly = append(m.byNameOnly, g.name)
	if m.spec.Guests[g.name] != nil {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, fmt.Sprintf("it is still in the Spec that was applied last; unless you remove guests.%s from your file, the next apply creates it again", g.name))
	}
	if g.vm == nil {
		if g.situation != Absent {
			if m.spec.Guests[g.name] == nil && len(m.intents[g.name]) > 0 {
				// An apply leaves alone what the Spec has dropped.
				return block.Refused("its creation was interrupted; first delete what is left of it: hlctl orphans --delete")
			}
			return block.Refused("its creation was interrupted; run hlctl apply first")
		}
		if len(m.fleet.Unseen) > 0 {
			return block.Skipped("it may exist on a host that cannot be checked: " + block.FewReasons(m.fleet.Unseen, 3))
		}
		g.stays = true
		m.forget(g)
		return block.Reason{}
	}
	l, v := m.mayDestroy(g, forDeletion, true)
	if !v.Blocks() {
		v = m.onlyCopy(g)
	}
	if v.Blocks() {
		return v
	}
	m.warnTolerance(g, l)
	m.planGone(g, l, nil, "you asked for its deletion")
	return block.Reason{}
}

// planGone plans to destroy a guest that is not made again in this plan.
func (m *model) planGone(g *guestView, l cluster.Leaving, after []string, reason string) {
	m.planKeep(g, forDeletion)
	m.destroyed(g, m.planAway(g, l, after, reason, "it leaves the cluster for good"), false)
}

// warnTolerance says that a cluster bears less after a server has left.
func (m *model) warnTolerance(g *guestView, l cluster.Leaving) {
	if !l.Votes() {
		return
	}
	left := l.Healthy - l.Needed
	var text string
	switch {
	case l.Voters == 1:
		text = "one server is left: if it fails, the cluster stops, and only its disk has the cluster's data; use three"
	case l.Voters == 2:
		text = "two servers are left: if either fails, the cluster stops; use one or three"
	case left < k3s.Tolerance(m.cluster.Voters, m.cluster.Healthy):
		text = fmt.Sprintf("afterwards %d voters may fail, now it is %d", max(left, 0), max(k3s.Tolerance(m.cluster.Voters, m.cluster.Healthy), 0))
	default:
		return
	}
	m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.want.Host, text)
}

func (m *model) planStartNamed(g *guestView) block.Reason {
	if v := m.cannotRun(g); g.situation != Booted && v.Blocks() {
		return v
	}
	switch g.situation {
	case Paused:
		m.wake(g, remedyResume, "you asked for it")
		return block.Reason{}
	case Stopped:
	default:
		return block.Reason{}
	}
	if g.lacks.Blocks() {
		return g.lacks
	}
	if why := m.removedFromCluster(g); why != "" {
		return block.Refused(why)
	}
	if !m.planHeld(g) {
		return block.Reason{}
	}
	if g.want.Standby() {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, "the Spec says state: stopped; it is started, and does not join the cluster")
	}
	m.start(g, "you asked for it")
	return block.Reason{}
}

func (m *model) planStopNamed(g *guestView) block.Reason {
	if g.situation == Stopped {
		return block.Reason{}
	}
	m.warnPowerOff(g)
	if !g.want.Standby() && m.spec.Guests[g.name] != nil {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, fmt.Sprintf("the next apply starts it again, because the Spec says state: running; to keep it off, set guests.%s.state: stopped", g.name))
	}
	m.stop(g, "you asked for it")
	return block.Reason{}
}

// warnPowerOff says what switching a voter off means for the cluster.
func (m *model) warnPowerOff(g *guestView) {
	l, v := m.leave(g)
	switch {
	case !m.inCluster(g):
	case v.Blocks():
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, "it is a voter of the cluster's etcd: "+v.Text)
	case l.Votes():
		c, left := m.cluster, l.Healthy
		for _, s := range m.servers { // those that are stopped with it
			if s != g && m.want.Operation.Names(s.name) && m.healthyVoter(s) != nil {
				left--
			}
		}
		text := fmt.Sprintf("it still counts as a voter when it is off (%d voters, %d healthy then, %d needed)", c.Voters, left, c.Quorum)
		if left < c.Quorum {
			text += ": the cluster loses its quorum and stops"
		}
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, text+"\nto remove it from the cluster first: hlctl k3s remove "+g.name)
	}
}

func (m *model) planRestart(g *guestView) block.Reason {
	if v := m.mayRestart(g); v.Blocks() {
		return v
	}
	if why := m.removedFromCluster(g); why != "" {
		return block.Refused(why)
	}
	if g.situation != Stopped {
		m.stop(g, "you asked for it")
	}
	if !m.planHeld(g) {
		return block.Reason{}
	}
	m.start(g, "you asked for it")
	return block.Reason{}
}

// mayRestart is why a guest must not be off for a moment: its cluster would lose its quorum, or
// that is not known. The only server may be restarted, and so may all servers of a cluster
// without quorum.
func (m *model) mayRestart(g *guestView) block.Reason {
	idle := m.uses(g).old != "" && m.healthyVoter(g) == nil // its k3s waits for another address
	if !m.inCluster(g) || m.quorumLost() || idle || g.k3sDead() && fact.IsNo(g.k3sActive()) {
		return block.Reason{}
	}
	l, v := m.leave(g)
	if !l.Any() && fact.IsYes(m.cluster.API) || l.Member != nil && m.cluster.Voters == 1 {
		return block.Reason{}
	}
	return v
}

func (m *model) planJoinNamed(g *guestView) block.Reason {
	switch {
	case !g.want.IsMember() || m.spec.K3s == nil:
		return block.Refused("the Spec does not have it in the cluster")
	case !m.existing():
		return block.Refused("there is no cluster yet; to create one: hlctl apply")
	case g.situation != Booted:
		return block.Refused("it has not booted" + block.Because(g.look.GetBooted()) + "\nstart it with: hlctl guests start " + g.name)
	}
	if g.follows = m.uses(g).why; g.follows != "" {
		m.follow(g, nil)
		return block.Reason{}
	}
	m.planJoins([]*guestView{g}, nil, "")
	return block.Reason{}
}

// planRemove plans that a guest leaves the cluster and keeps its VM. With again it then joins as
// a new member.
func (m *model) planRemove(g *guestView, again bool) block.Reason {
	if g.want.K3s == nil || m.spec.K3s == nil {
		return block.Refused("the Spec does not have it in the cluster")
	}
	var f block.Reasons
	l, v := m.leave(g)
	f.Add(v)
	if l.Member != nil {
		f.Add(m.cluster.OtherLearner(g.member()))
	}
	var server *guestView
	if !v.Blocks() && l.Any() {
		var no block.Reason
		server, no = m.healthyServer(g)
		f.Add(no)
	}
	reached := g.situation == Booted
	switch {
	case again && !reached:
		f.Refuse("it cannot be reached%s; to recreate it: hlctl guests recreate %s", block.Because(g.look.GetBooted()), g.name)
	case !reached && g.situation != Stopped:
		f.Refuse("it is unknown whether its k3s is stopped%s, and a running server would join again\nstop it first: hlctl guests stop %s", block.Because(g.look.GetBooted()), g.name)
	case again && !g.want.IsMember():
		f.Refuse("the Spec says state: stopped, so it is not in the cluster")
	}
	if again {
		f.Add(g.host.ClockOff())
		f.Add(m.joinable(g))
	} else if l.Votes() {
		f.Add(m.tokenSpread(g))
	}
	if v := f.Reason(); v.Blocks() {
		return v
	}
	if !again {
		m.warnTolerance(g, l)
		m.warnMember(g)
	} else {
		m.check(g, true)
	}
	if server != nil && g.want.IsServer() {
		m.planSnapshot(g, server, nil)
	}
	if server != nil {
		m.planDrain(g, l, server)
	}
	if reached {
		m.halt(g, l, "its k3s must be stopped before it leaves, or it joins again")
	}
	if server != nil {
		m.planLeave(g, l, server, nil, "you asked for it")
	}
	if reached {
		m.clean(g, "k3s is uninstalled in the guest; the volumes of pods stay")
	} else {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, "it is stopped and still has its k3s, which would try to join when it starts; hlctl guests recreate "+g.name+" recreates it")
	}
	if again {
		m.joinAs(g, nil, "again, as a new member")
	}
	return block.Reason{}
}

func (m *model) warnMember(g *guestView) {
	if g.want.IsMember() && m.spec.Guests[g.name] != nil {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.want.Host, fmt.Sprintf("the next apply joins it again, because it is still in the Spec; remove guests.%s.k3s, or set state: stopped", g.name))
	}
}

// planRemoveSilent plans the removal of a member that cannot be reached, and why: its host does not answer, or
// its VM is gone. Its Node and etcd member must be silent too.
func (m *model) planRemoveSilent(g *guestView, why string) block.Reason {
	if g.want.K3s == nil || m.spec.K3s == nil {
		return block.Refused("the Spec does not have it in the cluster")
	}
	l, v := m.leave(g)
	switch {
	case v.Blocks():
		return v
	case !l.Any():
		return block.Reason{}
	case !l.Dead():
		return block.Refused(why + "; it is not removed from the cluster, because its Node or etcd member is still healthy there\nif it has only just stopped, run this again in a minute")
	}
	server, v := m.healthyServer(g)
	if v.Blocks() {
		return v
	}
	if v := m.cluster.OtherLearner(g.member()); v.Blocks() {
		return v
	}
	g.stays = true
	m.warnTolerance(g, l)
	m.warnMember(g)
	if g.host.Obs == nil {
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, why+"; its k3s may still run, and may try to join again as a new member when its host is back")
	}
	if g.want.IsServer() {
		m.planSnapshot(g, server, nil)
	}
	m.planLeave(g, l, server, nil, "you asked for it")
	return block.Reason{}
}

// planClearOrphans undoes creations and destructions that were begun and left,
// whose guests the Spec may have dropped: what they left is provably ours.
func (m *model) planClearOrphans() {
	for _, name := range slices.Sorted(maps.Keys(m.intents)) {
		for i := range m.intents[name] {
			open := &m.intents[name][i]
			id := open.intent.GetIdentity()
			there := open.host.VMs[id.GetVmid()]
			switch {
			case !fact.IsNo(open.intent.GetWorker()), !fact.IsYes(open.host.Obs.GetVmsKnown()):
				m.note(homelabv1.NoteKind_NOTE_KIND_SKIPPED, name, open.host.Name, fmt.Sprintf("a task may still be running on VM %d", id.GetVmid()))
			case there != nil && !there.GetHalfBuilt():
				m.note(homelabv1.NoteKind_NOTE_KIND_INFO, name, open.host.Name, fmt.Sprintf("VM %d exists and is complete, so its volumes are not orphans", id.GetVmid()))
			default:
				g := &guestView{name: name, undo: open, want: &spec.Guest{Name: name, Host: open.host.Name}, host: open.host}
				if m.planUndo(g); g.why.Blocks() {
					m.explain(g, g.why)
				}
			}
		}
	}
}

// clean plans to remove k3s from a guest that keeps its VM.
func (m *model) clean(g *guestView, reason string) {
	m.step(g, homelabv1.Action_ACTION_CLEAN, nil, reason)
}
