package plan

import (
	"cmp"
	"fmt"

	"github.com/homeiac/homelab/controller/plan/cluster"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/fact"
)

// drainStep plans to drain a Node that is Ready and whose guest runs. Without a kubelet it cannot be
// drained, and the step is nil.
func (m *model) drainStep(g *guestView, l cluster.Leaving, server *guestView) *homelabv1.Step {
	if !fact.IsYes(l.Node.GetReady()) || g.situation == Stopped || g.situation == Paused {
		return nil
	}
	s := m.stepOn(server.host, g, homelabv1.Action_ACTION_DRAIN, nil, "its pods move to other nodes first")
	s.Through = server.name
	return s
}

// planDrain drains the Node of a guest that loses its disk or its place in the cluster. If pods stay, the
// step fails and nothing after it runs, unless a person named the guest for that.
func (m *model) planDrain(g *guestView, l cluster.Leaving, server *guestView) {
	if s := m.drainStep(g, l, server); s != nil && m.want.IgnoreBudgets[g.name] {
		s.IgnoresBudgets = true
		m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, g.name, g.host.Name, "--ignore-budgets: "+g.goesOn()+"; what only this Node has may be lost")
	}
}

// planDrainForRestart drains the Node of a guest that comes back with all that it has. It returns the
// server that does so; nil when there is no drain.
func (m *model) planDrainForRestart(g *guestView) (through *guestView) {
	l, _ := m.leave(g)
	server, v := m.healthyServer(g)
	if !m.inCluster(g) || !l.Any() || v.Blocks() {
		return nil
	}
	s := m.drainStep(g, l, server)
	if s == nil {
		return nil
	}
	s.Restarts = true
	s.Reason += "; " + g.goesOn()
	return server
}

func (g *guestView) goesOn() string {
	return fmt.Sprintf("after %.0fs (timeouts.drain) it goes on even if pods stay", cmp.Or(g.want.Timeouts.Drain, action.DefaultDrain).Seconds())
}

// ownCordon says whether the guest's Node has a cordon of ours. The Node says so itself. Of a cordon that an
// older agent set, only the record does.
func (m *model) ownCordon(g *guestView) bool {
	node := m.cluster.Node(g.want.NodeName())
	return node.GetCordoned() && (node.GetOwnCordon() || g.record.Cordoned)
}

// planUncordonAfterRestart lets pods onto a Node again that this plan drains, unless somebody else had cordoned it.
func (m *model) planUncordonAfterRestart(g, server *guestView) {
	if m.cluster.Node(g.want.NodeName()).GetCordoned() && !m.ownCordon(g) {
		m.note(homelabv1.NoteKind_NOTE_KIND_INFO, g.name, g.host.Name, "its Node stays cordoned, because homelab did not cordon it")
		return
	}
	m.planUncordon(g, server)
}

// NodeOf is the Node of a guest; nil when there is none, or when that is not known.
func NodeOf(want Want, seen Seen, guest string) *homelabv1.Node {
	m := newModel(want, seen, maxTime)
	g := m.view(guest)
	if g == nil {
		return nil
	}
	return m.cluster.Node(g.want.NodeName())
}
