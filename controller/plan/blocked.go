package plan

import (
	"slices"
	"time"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/cluster"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// Blocked is why a step that takes something away must not be carried out now;
// empty when it may. The controller asks with a fresh observation right before it
// sends one: the plan is as old as the steps before it. Of actions that take nothing away
// it says nothing.
func Blocked(want Want, seen Seen, s *homelabv1.Step, now time.Time) string {
	return blocked(want, seen, s, now).Text
}

// BlockedAgain is Blocked for a step that was sent before and did not end: what is
// at work on the VM is what it began.
func BlockedAgain(want Want, seen Seen, s *homelabv1.Step, now time.Time) string {
	v := blocked(want, seen, s, now)
	if v.Kind == homelabv1.NoteKind_NOTE_KIND_BUSY {
		return ""
	}
	return v.Text
}

func blocked(want Want, seen Seen, s *homelabv1.Step, now time.Time) block.Reason {
	if action.Of(s.GetAction()).Check == action.NoCheck {
		return block.Reason{}
	}
	m := newModel(want, seen, now)
	g := m.view(s.GetGuest())
	if g == nil {
		return block.Refused("guest " + s.GetGuest() + " no longer exists")
	}
	return m.blocks(g, s)
}

func (m *model) blocks(g *guestView, s *homelabv1.Step) block.Reason {
	op := OperationKind("")
	if m.want.Operation != nil {
		op = m.want.Operation.Kind
	}
	check := action.Of(s.GetAction()).Check
	switch {
	case check == action.MayLeave && (g.vm == nil || g.situation != Stopped || op == OpRemove || op == OpRejoin):
		return m.blocksLeave(g, s)
	case check == action.MayDestroy && g.vm == nil && g.situation == Absent:
		return block.Reason{} // gone is destroyed
	case g.vm == nil && g.why.Blocks():
		return g.why
	case g.vm == nil:
		return block.Refused("its VM no longer exists")
	case s.GetUuid() != "" && g.vm.GetUuid() != s.GetUuid(), g.owner.Generation != s.GetGeneration():
		return block.Refused("its VM is not the one in the plan")
	}
	switch op {
	case OpDestroy:
		_, v := m.mayDestroy(g, withCluster, true)
		return v
	case OpForgetCluster, OpRestore:
		switch {
		case op == OpForgetCluster && m.answers():
			return block.Refused("a server of the old cluster answers again: hlctl k3s status")
		case !m.givenUp(g):
			return m.allowed(g)
		}
		_, v := m.mayDestroy(g, withCluster, true)
		return v
	case OpStop:
		return m.allowed(g)
	case OpDrain:
		if g.target = m.fleet.Hosts[s.GetTarget()]; g.target != nil {
			return m.mayMove(g, true)
		}
		return m.allowed(g) // etcd itself is asked about the quorum
	case OpRestart:
		if v := m.allowed(g); v.Blocks() {
			return v
		}
		return m.mayRestart(g)
	case OpRemove, OpRejoin, OpUndo:
		v := m.allowed(g)
		if !v.Blocks() && m.inCluster(g) && !action.Of(s.GetAction()).NeedsHolder { // it has left by then
			_, v = m.leave(g)
		}
		return v
	}
	switch {
	case check == action.MayChange, action.LiveOnly(s.GetChanges()):
		return m.allowed(g)
	case check == action.MayMigrate && g.target != nil:
		return m.mayMove(g, true) // it destroys nothing
	case s.GetRestarts() && action.Of(s.GetAction()).NeedsHolder: // its VM is stopped
		return m.allowed(g)
	case s.GetRestarts():
		return m.mayRestartNow(g)
	}
	what := forRecreation
	if op == OpDelete {
		what = forDeletion
	}
	_, v := m.mayDestroy(g, what, m.want.Destroy[g.name] || op == OpRecreate || op == OpDelete)
	asked := op != "" && (op != OpRecreateOutdated || m.outdated(g))
	if !v.Blocks() && !asked && check == action.MayStop && !m.needsRecreation(g) && (g.situation != Stopped || !g.record.Recreating) {
		v = block.Skipped("it is healthy again: " + m.conditionText(m.condition(g)))
	}
	return v
}

// needsRecreation says whether the reason for a planned recreation still holds.
func (m *model) needsRecreation(g *guestView) bool {
	r, _ := m.remedy(g)
	return r == remedyRecreate || g.target != nil && !m.fleet.SamePVE(g.host, g.target)
}

// blocksLeave is why a LEAVE step must not run now. The guest has no VM, its VM is stopped, or
// its k3s is stopped.
func (m *model) blocksLeave(g *guestView, s *homelabv1.Step) block.Reason {
	l, v := m.leave(g)
	switch {
	case v.Blocks():
		return v
	case !l.Any():
		return block.Reason{}
	case s.GetMemberId() != "" && l.Member != nil && l.Member.GetId() != s.GetMemberId():
		return block.Refused("its etcd member is not the one in the plan")
	case m.want.Operation != nil && (m.want.Operation.Kind == OpRemove || m.want.Operation.Kind == OpRejoin):
		return m.cluster.OtherLearner(g.member()) // its k3s was stopped for that
	}
	// Else what leaves is of an earlier VM of it, or its VM was stopped and runs again.
	if state, why := m.membership(g); g.vm != nil && state != cluster.Stale {
		return block.Skipped("its VM runs, so its Node and etcd member may belong to it" + block.Because(&homelabv1.Fact{Reason: why}))
	}
	if !l.Dead() {
		return block.Skipped("its Node or etcd member is still running: an old VM or another machine may have its name")
	}
	return m.cluster.OtherLearner(g.member())
}

// only removes all steps from the plan but those that are wanted, and the steps that these wait
// for.
func (m *model) only(wanted func(*homelabv1.Step) bool) {
	needed := map[string]bool{}
	byID := map[string]*homelabv1.Step{}
	for _, s := range m.steps {
		byID[s.GetId()] = s
	}
	var need func(s *homelabv1.Step)
	need = func(s *homelabv1.Step) {
		if s == nil || needed[s.GetId()] {
			return
		}
		needed[s.GetId()] = true
		for _, id := range s.GetAfter() {
			need(byID[id])
		}
	}
	for _, s := range m.steps {
		if wanted(s) {
			need(s)
		}
	}
	m.steps = slices.DeleteFunc(m.steps, func(s *homelabv1.Step) bool { return !needed[s.GetId()] })
}
