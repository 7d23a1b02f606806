package years

import (
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/years/oracle"
)

// A glitch is a short fault of a call or a step. No machine and no program ends.

func (w *world) stallAgent(e event) {
	e.lasts = stallTime
	w.beginFault(e, w.lan.silence(w.findHost(e.target).address(agentPort)))
}

func (w *world) stallGuest(v placedVM) {
	w.stalled[v.VM] = time.Now()
	if w.cluster != nil {
		w.cluster.struck[w.systemOf(v.VM).k3s.node] = time.Now()
	}
	w.beginFault(event{kind: "guest-stalls", target: v.Name, lasts: stallTime}, func() {})
}

// loseReplies breaks the connections to the host agents, whose steps go on.
func (w *world) loseReplies(e event) {
	for _, h := range w.hosts {
		w.beginFault(e, w.lan.silence(h.address(agentPort)))
	}
}

// loseClients breaks the connections of hlctl.
func (w *world) loseClients(e event) {
	w.beginFault(e, w.lan.silence(w.hosts[0].address(controllerPort)))
}

// failNextStep makes the first step within the event's time fail, before that step has done anything.
func (w *world) failNextStep(e event) {
	w.failsNextStep = true
	w.beginFault(e, func() { w.failsNextStep = false })
}

// takeFailure reports whether a step is the one that fails.
func (w *world) takeFailure(s *homelabv1.Step) bool {
	if !w.failsNextStep {
		return false
	}

	w.failsNextStep = false
	w.notef("%s fails", s.GetId())
	if s.GetAction() == homelabv1.Action_ACTION_DESTROY && w.findEntry(s.GetGuest()) != nil {
		w.oracle.Excuse(s.GetGuest(), oracle.NoRollback)
	}
	return true
}

// beginLongCall counts a backup, a test or a copy of files. Such work lasts only as long as its call. It waits.
func (w *world) beginLongCall() (end func()) {
	w.withLock(func() { w.longCalls++ })
	return func() { w.withLock(func() { w.longCalls-- }) }
}

func (s service) BackUpGuest(req *agentv1.BackUpGuestRequest, stream agentv1.AgentService_BackUpGuestServer) error {
	defer s.w.beginLongCall()()
	return s.AgentServiceServer.BackUpGuest(req, stream)
}
