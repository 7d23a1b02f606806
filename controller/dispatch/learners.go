package dispatch

import (
	"context"
	"errors"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// learnerTimeout bounds the removal of a learner.
const learnerTimeout = 30 * time.Second

// Learners removes the etcd members that unfinished joins leave behind. etcd allows one learner at a time, so such a
// member blocks the next join.
type Learners struct {
	run      *run
	guests   *guestRecords
	progress *progress
	servers  *servers
	handled  lockedMap[bool] // guests for which removeStale has sent a removal
}

// RemoveAfterFailedJoin removes the member that the failed join of a server left. It tries each healthy server once,
// and ignores other steps.
func (l *Learners) RemoveAfterFailedJoin(ctx context.Context, s *homelabv1.Step) error {
	if g := l.run.sp.Guests[s.GetGuest()]; !isJoinStep(s) || g == nil || !g.IsServer() {
		return nil
	}
	var errs []error
	for _, sv := range l.servers.healthyExcept(s.GetGuest()) {
		err := l.removeLearner(ctx, s.GetGuest(), sv)
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// removeStale removes the member that a join in an earlier run left. It does so at most once in a run.
func (l *Learners) removeStale(ctx context.Context, s *homelabv1.Step, through fleet.Server) error {
	if l.handled.get(s.GetGuest()) || !l.hasStale(s.GetGuest()) {
		return nil
	}
	l.handled.set(s.GetGuest(), true)
	return l.removeLearner(ctx, s.GetGuest(), through)
}

// hasStale reports whether a guest has a learner, or a member that never started, without a running k3s behind it.
// A learner whose k3s runs must stay, because it will be promoted.
func (l *Learners) hasStale(guest string) bool {
	r := l.run
	rec := l.guests.get(guest)
	g := rec.AsCreated(r.sp.Guests[guest])
	member := r.cluster.EtcdMember(g.NodeName(), fleet.Addresses(r.sp, g, rec))
	startedVoter := !member.GetLearner() && member.GetName() != ""
	if member == nil || startedVoter {
		return false
	}
	probe := fleet.Observed(r.sp, r.state).Hosts[rec.Host].Probes[guest]
	return l.progress.created.get(guest) || probe.GetK3S().GetServerActive().GetTruth() == homelabv1.Truth_TRUTH_NO
}

// removeLearner has the host of a healthy server remove the guest's learner, or its member that never started. The agent
// never removes a voter.
func (l *Learners) removeLearner(ctx context.Context, guest string, through fleet.Server) error {
	r := l.run
	rec := l.guests.get(guest)
	host := through.Record.Host
	address, known := fleet.GuestAddress(r.sp, rec.AsCreated(r.sp.Guests[guest]), rec.Addresses)
	if !known {
		return nil // a guest without an address has never joined
	}

	want, err := r.guestWant(through.Record)
	if err != nil {
		return err
	}
	client, err := r.fleet.Agents.Client(host, through.AgentAddress)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, learnerTimeout)
	defer cancel()
	_, err = fleet.RunStep(ctx, client, &agentv1.RunRequest{
		Fence: r.fence, Want: want,
		Step: &homelabv1.Step{
			Id: "takeback/" + host + "/" + guest, Action: homelabv1.Action_ACTION_ROLLBACK,
			Guest: guest, Host: host, Reason: "the etcd member of an unfinished join", Generation: rec.Generation,
		},
		K3S: &homelabv1.K3SWant{Role: homelabv1.Role_ROLE_SERVER, Version: r.sp.K3s.Version, ServerUrl: k3s.ServerURL(address)},
	}, r.emit)
	return err
}
