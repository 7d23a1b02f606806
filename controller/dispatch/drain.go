package dispatch

import (
	"context"
	"strings"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/records"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// node is the Node of a guest as it was seen; nil when there is none.
func (d *Dispatcher) node(w fleet.State, guest string) *homelabv1.Node {
	return plan.NodeOf(d.fleet.Want(d.sp, w), fleet.Seen(d.sp, w), guest)
}

// cordonStep fills in what a drain or an uncordon needs. Before the first attempt of a drain, it notes whether
// somebody else has cordoned the Node.
func (d *Dispatcher) cordonStep(s *homelabv1.Step, w fleet.State, req *agentv1.RunRequest) {
	d.mu.Lock()
	defer d.mu.Unlock()
	guest := s.GetGuest()
	rec := d.guests[guest]
	switch s.GetAction() {
	case homelabv1.Action_ACTION_UNCORDON:
		req.OwnCordonOnly = !rec.Cordoned || rec.CordonManaged
	case homelabv1.Action_ACTION_DRAIN:
		if g := d.sp.Guests[guest]; g != nil {
			req.DrainTimeout = durationpb.New(g.Timeouts.Drain)
		}
		if _, again := d.cordons[guest]; !again {
			node := d.node(w, guest)
			d.cordons[guest] = !node.GetCordoned() || node.GetOwnCordon() || rec.Cordoned
		}
	default:
	}
}

// incompleteDrain is how an older agent says, in the result of a step that succeeded, that pods stayed.
const incompleteDrain = "was not drained completely: "

// Drained remembers the cordon of a drain that its agent calls done. It refuses what an older agent lets pass:
// pods that stay on a Node which is Ready, and whose guest is to lose its disk. Of other steps it says nothing.
func (d *Dispatcher) Drained(ctx context.Context, s *homelabv1.Step, result *agentv1.StepResult) error {
	if s.GetAction() != homelabv1.Action_ACTION_DRAIN {
		return nil
	}
	guest, judged := s.GetGuest(), result.GetLearned().GetDrainJudged()
	d.mu.Lock()
	rec, known := d.guests[guest]
	ours := d.cordons[guest]
	d.mu.Unlock()
	if known && ours {
		// A cordon that an older agent left keeps its manager.
		older := rec.Cordoned && !rec.CordonManaged && d.node(d.state, guest).GetCordoned()
		if _, err := d.change(ctx, guest, func(rec *records.Guest) error {
			rec.Cordoned, rec.CordonManaged = true, judged && !older
			return nil
		}); err != nil {
			return err
		}
	}
	_, why, incomplete := strings.Cut(result.GetText(), incompleteDrain)
	if judged || !incomplete || !action.NeedsEmptyNode(s) {
		return nil
	}
	w, err := d.fleet.Observe(ctx, d.sp, d.state.Request, true)
	if err != nil {
		return err
	}
	if node := d.node(w, guest); node != nil && !fact.IsYes(node.GetReady()) {
		return nil
	}
	return errdefs.Errorf(errdefs.ErrRefused, "%s", k3s.DrainRefusal(guest, why))
}

// TakeBack is the step that lifts the cordon of a drain; nil when that drain was never sent, or when somebody
// else had cordoned the Node.
func (d *Dispatcher) TakeBack(drain *homelabv1.Step) *homelabv1.Step {
	d.mu.Lock()
	defer d.mu.Unlock()
	if drain.GetAction() != homelabv1.Action_ACTION_DRAIN || !d.cordons[drain.GetGuest()] {
		return nil
	}
	return &homelabv1.Step{
		Id: "uncordon/" + drain.GetHost() + "/" + drain.GetGuest(), Action: homelabv1.Action_ACTION_UNCORDON, Reason: "its change has failed",
		Guest: drain.GetGuest(), Host: drain.GetHost(), Through: drain.GetThrough(), Vmid: drain.GetVmid(), Uuid: drain.GetUuid(), Generation: drain.GetGeneration(),
	}
}

// TakenBack forgets the cordon of a guest.
func (d *Dispatcher) TakenBack(ctx context.Context, guest string) error {
	d.mu.Lock()
	_, known := d.guests[guest]
	d.mu.Unlock()
	if !known {
		return nil
	}
	_, err := d.change(ctx, guest, func(rec *records.Guest) error {
		rec.Cordoned, rec.CordonManaged = false, false
		return nil
	})
	return err
}
