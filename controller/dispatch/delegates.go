package dispatch

import (
	"context"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
)

// delegates completes the steps that a healthy server carries out for another guest, or for the cluster.
type delegates struct {
	run       *run
	guests    *guestRecords
	snapshots *snapshots
	nodeRefs  lockedMap[*homelabv1.MemberRef] // by step: the guest's Node and etcd member before the first attempt
}

// fillRequest adds the server, and the guest's Node and etcd member. Every attempt names those of the first attempt, which
// may have removed a part of them.
func (d *delegates) fillRequest(ctx context.Context, s *homelabv1.Step, w fleet.State, req *agentv1.RunRequest) error {
	rec, ok := d.guests.lookup(s.GetThrough())
	if !ok || rec.Host != s.GetHost() {
		return errdefs.Errorf(errdefs.ErrRefused, "%s needs server %q on %s, which is unknown", s.GetId(), s.GetThrough(), s.GetHost())
	}
	var err error
	if req.Through, err = d.run.guestWant(rec); err != nil {
		return err
	}

	if action.Of(s.GetAction()).Subject == action.Etcd {
		return d.snapshots.fillRequest(ctx, s, req)
	}
	if s.GetAction() == homelabv1.Action_ACTION_VERIFY_CLUSTER {
		req.Through.Verify = d.run.sp.K3s.Verify
		req.Through.VerifyTimeout = req.GetWant().GetVerifyTimeout()
	}

	req.Member = d.nodeRefs.get(s.GetId())
	if req.GetMember() == nil {
		if req.Member, err = d.nodeRefOf(ctx, s, w); err != nil {
			return err
		}
		d.nodeRefs.set(s.GetId(), req.GetMember())
	}
	if req.GetMember() == nil {
		return errdefs.Errorf(errdefs.ErrRefused, "the Node object and etcd member of %s are unknown; %v", s.GetGuest(), remediation.K3sStatus.See())
	}
	return nil
}

// nodeRefOf returns the Node and etcd member of a step's guest. The Node to uncordon is unknown in w if this run has started
// the cluster.
func (d *delegates) nodeRefOf(ctx context.Context, s *homelabv1.Step, w fleet.State) (*homelabv1.MemberRef, error) {
	nodeRef := d.run.assess(w).MemberRef(s.GetGuest())
	if s.GetAction() != homelabv1.Action_ACTION_UNCORDON || nodeRef.GetNodeUid() != "" {
		return nodeRef, nil
	}
	w, err := d.run.observe(ctx)
	if err != nil {
		return nil, err
	}
	st := d.run.assess(w)
	if !fact.IsYes(st.Cluster.API) {
		return nil, errdefs.Unknownf("the k3s API does not respond")
	}
	return st.MemberRef(s.GetGuest()), nil
}
