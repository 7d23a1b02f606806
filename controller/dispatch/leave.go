package dispatch

import (
	"context"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
)

// mayLeaveTimeout bounds the question to one server: a connection, and two looks at etcd.
const mayLeaveTimeout = 15 * time.Second

// mayLeave asks the running etcd, through another server and right before a server
// is stopped, whether the others keep the quorum. The plan's own arithmetic comes
// from looks into several guests; etcd itself counts. A member that a person wants
// stopped by name is stopped: the plan has told the arithmetic. In a cluster that is destroyed no
// quorum is kept, and a server that leaves etcd first is judged there.
func (d *Dispatcher) mayLeave(ctx context.Context, s *homelabv1.Step, w fleet.State) error {
	op := d.state.Request.Op
	if op != nil && (op.Kind == plan.OpStop || op.Kind == plan.OpDestroy || op.Kind == plan.OpRestore || op.WithoutQuorum) || s.GetLeavesFirst() {
		return nil
	}
	member := plan.MemberOf(d.fleet.Want(d.sp, w), fleet.Seen(d.sp, w), s.GetGuest())
	if member.GetEtcdId() == "" {
		return nil
	}
	var last error
	for _, name := range d.fleet.HealthyServerNames(d.sp, w) {
		if name == s.GetGuest() {
			continue
		}
		allowed, err := d.askMayLeave(ctx, name, w, member)
		switch {
		case fleet.IsUnknownCall(err):
			// An older agent: the plan's arithmetic is all there is.
		case err != nil:
			last = errdefs.Errorf(errdefs.ErrUnavailable, "not stopped: etcd on %s did not say whether the cluster keeps its quorum: %w", name, err)
		case fact.IsYes(allowed):
			return nil
		case allowed.GetTruth() == homelabv1.Truth_TRUTH_NO:
			return errdefs.Errorf(errdefs.ErrRefused, "not stopped, because the cluster would lose its quorum: %s; see: hlctl k3s members", allowed.GetReason())
		default:
			last = errdefs.Errorf(errdefs.ErrUnavailable, "not stopped: %s does not know whether the cluster keeps its quorum: %s", name, allowed.GetReason())
		}
	}
	return last
}

func (d *Dispatcher) askMayLeave(ctx context.Context, server string, w fleet.State, member *homelabv1.MemberRef) (*homelabv1.Fact, error) {
	rec := w.Guests[server]
	through, err := d.fleet.Signer.GuestWant(d.sp, rec)
	if err != nil {
		return nil, err
	}
	client, err := d.fleet.Agents.Client(rec.Host, d.fleet.AddressOf(rec.Host))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, mayLeaveTimeout)
	defer cancel()
	resp, err := client.MayLeave(ctx, &agentv1.MayLeaveRequest{Through: through, Member: member})
	return resp.GetAllowed(), err
}
