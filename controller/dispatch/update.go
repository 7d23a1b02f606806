package dispatch

import (
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/controller/plan/assess"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

// updater prepares the steps that check, update and soak the k3s of a node.
type updater struct {
	run      *run
	guests   *guestRecords
	progress *progress
	cluster  *clusterRecord
	tokens   *tokens
}

// fillUpdate adds the node's k3s settings to an update or a check.
func (u *updater) fillUpdate(ctx context.Context, s *homelabv1.Step, req *agentv1.RunRequest) error {
	want, err := k3sWant(u.run.sp, u.guests.all(), s.GetGuest(), u.cluster.get())
	if err != nil {
		return err
	}
	req.K3S = want

	if action.Of(s.GetAction()).OnlyWaits {
		u.fillCheck(s, req)
		// A restore replaces the cluster that would answer.
		if isForWorker(req) && req.GetReinstalls() && !u.run.state.Request.Op.Is(assess.OpRestore) {
			return u.tokens.checkWorkerCanRejoin(ctx, s.GetGuest())
		}
		return nil
	}
	if !action.LiveOnly(s.GetChanges()) {
		req.Soak = durationpb.New(u.run.sp.Guests[s.GetGuest()].Timeouts.Soak)
	}

	switch {
	case !isForWorker(req):
		u.tokens.addTo(ctx, req)
	case s.GetAction() == homelabv1.Action_ACTION_TAKEOVER, action.RenewsWorkerToken(s.GetChanges()):
		return u.tokens.addToWorkerUpdate(ctx, req)
	}
	return nil
}

// fillCheck tells a check what follows it. Before a restore, the host of the first server fetches the snapshot.
func (u *updater) fillCheck(s *homelabv1.Step, req *agentv1.RunRequest) {
	r := u.run
	req.Reinstalls = !r.isUpgraded(s.GetGuest())
	first := slices.IndexFunc(r.steps, func(o *homelabv1.Step) bool {
		return o.GetAction() == s.GetAction() && r.sp.Guests[o.GetGuest()].IsServer()
	})
	if op := r.state.Request.Op; op != nil && op.Kind == assess.OpRestore && first >= 0 && r.steps[first].GetId() == s.GetId() {
		req.Snapshot = snapshotRef(op.Snapshot)
		req.ImagePeers = r.imagePeers(op.SnapshotOn)
	}
}

// fillSoak adds how long a guest must stay healthy, and its k3s settings if it is a node. A node that soaked
// during its update, and was not started in this run, does not wait again.
func (u *updater) fillSoak(s *homelabv1.Step, req *agentv1.RunRequest) (err error) {
	sp := u.run.sp
	g := sp.Guests[s.GetGuest()]
	if g == nil {
		return errdefs.Errorf(errdefs.ErrInvalid, "guest %s is not in the Spec", s.GetGuest())
	}

	req.Soak = durationpb.New(g.Timeouts.Soak)
	if !g.IsK3sNode() || sp.K3s == nil {
		return nil
	}

	if u.progress.soaked.get(g.Name) && !u.progress.started.get(g.Name) {
		req.Soak = nil
	}
	req.K3S, err = k3sWant(sp, u.guests.all(), g.Name, u.cluster.get())
	if err == nil && u.guests.get(g.Name).Installation != nil && !u.run.isUpgraded(g.Name) {
		req.K3S.Version = "" // the node keeps the version that another tool has installed
	}
	return err
}
