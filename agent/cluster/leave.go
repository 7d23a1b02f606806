package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// runOnNode runs a script that changes a Node.
func runOnNode(ctx context.Context, sh *guest.Shell, e step.Emit, verb, name, script string) error {
	return e.Call(step.CallNode, []string{verb, name}, func() (int, error) {
		return runChecked(ctx, sh, verb+" "+name, script, nil)
	})
}

// readK3sNode returns the Node that the plan names, or nil if it does not exist. It returns ErrRefused
// if a different Node has since registered under that name.
func readK3sNode(ctx context.Context, sh *guest.Shell, ref *homelabv1.MemberRef) (*k3s.Node, error) {
	res, err := sh.Run(ctx, k3s.NodesScript, nil)
	if err != nil {
		return nil, err
	}
	if res.Exit != 0 {
		return nil, errNoAnswer(errors.New(guest.Tail(res.Stderr, 1)))
	}
	nodes, err := k3s.ParseNodes(res.Stdout)
	if err != nil {
		return nil, errNoAnswer(err)
	}

	for _, n := range nodes {
		switch {
		case n.Name != ref.GetNode():
			continue
		case n.UID != ref.GetNodeUid():
			return nil, errdefs.Errorf(errdefs.ErrRefused, "node %s is not the one in the plan (uid %s, not %s), so it is not changed; %v",
				n.Name, n.UID, cmp.Or(ref.GetNodeUid(), "none"), remediation.K3sStatus.See().Then(remediation.Plan))
		}
		return &n, nil
	}
	return nil, nil
}

// hasPeerAddress reports whether any of a member's peer URLs uses one of the addresses.
func hasPeerAddress(peerURLs []string, addresses ...string) bool {
	return slices.ContainsFunc(peerURLs, func(raw string) bool {
		u, err := url.Parse(raw)
		return err == nil && slices.Contains(addresses, u.Hostname())
	})
}

// membership holds a guest's etcd member and the cluster's voter counts.
type membership struct {
	leaving         *homelabv1.EtcdMember // nil if the guest is not a member
	voters, healthy int                   // both include the guest's member
}

// findMembership finds the guest's etcd member and counts the voters. The member's id, peer address and name
// must all match the guest. If a member looks like the guest's but is not in the plan, findMembership
// returns ErrRefused, so that the controller plans again.
func findMembership(v *homelabv1.EtcdView, ref *homelabv1.MemberRef) (b membership, err error) {
	if !fact.IsYes(v.GetKnown()) {
		return b, errdefs.Unknownf("cannot list the etcd members, so none was removed: %s", v.GetKnown().GetReason())
	}

	for _, m := range v.GetMembers() {
		name := k3s.IsEtcdMemberOf(m.GetName(), ref.GetNode())
		at := hasPeerAddress(m.GetPeerUrls(), ref.GetAddresses()...)
		switch {
		case ref.GetEtcdId() != "" && m.GetId() == strings.ToLower(ref.GetEtcdId()):
			b.leaving = m
			ofOtherNode := m.GetName() != "" && !name
			notAsPlanned := ref.GetEtcdName() != "" && m.GetName() != ref.GetEtcdName()
			if !at || ofOtherNode || notAsPlanned {
				return b, errdefs.Errorf(errdefs.ErrRefused, "etcd member %s (%s at %s) does not belong to node %s at %s, so it is not removed; %v",
					m.GetId(), etcdMemberName(m), strings.Join(m.GetPeerUrls(), ", "), ref.GetNode(), strings.Join(ref.GetAddresses(), ", "), remediation.K3sMembers.See())
			}
		case name, at && m.GetName() == "":
			return b, errdefs.Errorf(errdefs.ErrRefused, "node %s has an etcd member that is not in the plan: %s, %s; %v",
				ref.GetNode(), m.GetId(), etcdMemberName(m), remediation.K3sMembers.See().Then(remediation.Plan))
		}

		if !m.GetLearner() {
			b.voters++
			if fact.IsYes(m.GetHealthy()) {
				b.healthy++
			}
		}
	}
	return b, nil
}

// unknownIfUnreachable returns a refusal for a lack of votes, or unknown while a member that stays has not answered in time. The
// member that leaves is not waited for, because its vote does not count either way.
func unknownIfUnreachable(v *homelabv1.EtcdView, leaving *homelabv1.EtcdMember, refusal error) error {
	for _, m := range v.GetMembers() {
		if m != leaving && m.GetHealthy().GetCause() == homelabv1.Cause_CAUSE_NO_ANSWER {
			return errdefs.Unknownf("%s: %s; %v", m.GetName(), m.GetHealthy().GetReason(), remediation.K3sMembers.See())
		}
	}
	return refusal
}

// checkStop decides whether a server may be stopped to remove it from the cluster. It does no I/O.
func checkStop(v *homelabv1.EtcdView, ref *homelabv1.MemberRef) *homelabv1.Fact {
	b, err := findMembership(v, ref)
	switch {
	case errors.Is(err, errdefs.ErrUnavailable):
		return fact.Unknown(remediation.TextOf(err).WithoutFixes())
	case err != nil:
		return fact.No(remediation.TextOf(err).WithoutFixes())
	case b.leaving == nil || b.leaving.GetLearner():
		return fact.Yes("the node does not count towards the etcd quorum")
	}

	ok, why := k3s.CanStop(b.voters, b.healthy, fact.IsYes(b.leaving.GetHealthy()))
	if ok {
		return fact.Yes(why)
	}
	if doubt := unknownIfUnreachable(v, b.leaving, nil); doubt != nil {
		return fact.Unknown(remediation.TextOf(doubt).WithoutFixes())
	}
	return fact.No(why)
}

// MayStop reports whether a server may be stopped to remove it from the cluster. It reads etcd's
// current state through a healthy server on this host.
func (s *Steps) MayStop(ctx context.Context, through *homelabv1.GuestWant, member *homelabv1.MemberRef) (*homelabv1.Fact, error) {
	sh, err := s.Guests.Open(ctx, through)
	if err != nil {
		return nil, err
	}
	defer sh.Close()

	m, err := openEtcd(ctx, sh)
	if err != nil {
		return fact.Unknown(err.Error()), nil
	}
	defer m.close()

	v := m.readViewForDecision(ctx, func(v *homelabv1.EtcdView) bool { return fact.IsUnknown(checkStop(v, member)) })
	return checkStop(v, member), nil
}

// judgeLeave returns the member to remove from etcd (nil if there is none), or an error if the
// cluster cannot spare it. reason shows the quorum calculation. It does no I/O.
func judgeLeave(v *homelabv1.EtcdView, ref *homelabv1.MemberRef) (goes *homelabv1.EtcdMember, reason string, err error) {
	b, err := findMembership(v, ref)
	if err != nil {
		return nil, "", err
	}

	goes = b.leaving
	voters := b.voters
	healthy := b.healthy
	lacksVotes := func(why string) error {
		return unknownIfUnreachable(v, goes, errdefs.Errorf(errdefs.ErrRefused, "%s; %v", why, remediation.K3sMembers.See()))
	}

	switch {
	case goes != nil && goes.GetId() == v.GetSelfId():
		return nil, "", errdefs.Errorf(errdefs.ErrRefused, "etcd member %s is the server that runs this step, which cannot remove itself", goes.GetId())
	case goes != nil && fact.IsYes(goes.GetHealthy()):
		return nil, "", errdefs.Errorf(errdefs.ErrRefused, "etcd member %s (%s) is still running and would rejoin, so stop k3s on that server first; %v",
			goes.GetId(), etcdMemberName(goes), remediation.K3sMembers.See())
	case goes != nil && !goes.GetLearner():
		ok, why := k3s.CanLose(voters, healthy, false)
		if !ok {
			return nil, "", lacksVotes(why)
		}
		reason = why
	case k3s.Tolerance(voters, healthy) < 0:
		return nil, "", lacksVotes(fmt.Sprintf("etcd has no quorum (%d members, %d healthy, %d needed)", voters, healthy, k3s.Quorum(voters)))
	}

	if healthy < int(ref.GetNeeded()) {
		return nil, "", lacksVotes(fmt.Sprintf("without node %s, too few etcd members are healthy (%d healthy, %d needed)", ref.GetNode(), healthy, ref.GetNeeded()))
	}
	return goes, reason, nil
}

func etcdMemberName(m *homelabv1.EtcdMember) string {
	return cmp.Or(m.GetName(), "a member that never started")
}

// leave removes a guest from the cluster through a healthy server: first its etcd member, then its
// Node, then the password of a Node that does not come back. It verifies that they are gone. The guest's k3s must already
// be stopped, or it would rejoin by itself.
func (s *Steps) leave(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	ref := req.GetMember()
	sh, err := s.Guests.Open(ctx, req.GetThrough())
	if err != nil {
		return nil, err
	}
	defer sh.Close()

	m, err := openEtcd(ctx, sh)
	switch {
	case err == nil:
		defer m.close()
	case !errors.Is(err, k3s.ErrSQLite) || ref.GetEtcdId() != "": // a worker needs no etcd to leave
		return nil, err
	}

	// Read everything before changing anything: a partial removal is worse than none.
	node, err := readK3sNode(ctx, sh, ref)
	if err != nil {
		return nil, err
	}
	secret, err := readPasswordSecret(ctx, sh, ref.GetNode())
	if err != nil {
		return nil, err
	}

	// removeMember checks the quorum immediately before it removes the member.
	var removed []string
	what, err := m.removeMember(ctx, ref, e)
	if err != nil {
		return nil, err
	}
	if what != "" {
		removed = append(removed, what)
	}

	if node != nil {
		e.Progress("leaving", "deleting Node object "+node.Name)
		// If the server held the lease kube-system/k3s, its Node is deleted only after another server takes the lease. That was
		// seen to take up to 46 s. The finalizer may finish after kubectl's timeout, so check the Node instead of the exit code.
		err := runOnNode(ctx, sh, e, "delete", node.Name, k3s.DeleteNodeScript(node.Name, wait.UnreachableTimeout))
		if now, readErr := readK3sNode(ctx, sh, ref); readErr != nil || now != nil {
			return nil, errdefs.Unknownf("cannot confirm that Node object %s was deleted (%v); %v",
				node.Name, cmp.Or(err, readErr, errStillExists), remediation.K3sStatus.See())
		}
		removed = append(removed, "Node object "+node.Name)
		// Deleting the Node usually deletes its password too.
		if secret, err = readPasswordSecret(ctx, sh, ref.GetNode()); err != nil {
			return nil, err
		}
	}

	if secret != nil && !req.GetKeepsPasswords() {
		e.Progress("leaving", "deleting the node password")
		if err := deletePassword(ctx, sh, req, e); err != nil {
			return nil, err
		}
		removed = append(removed, "the node password")
	}

	if err := m.checkRemoved(ctx, sh, req); err != nil {
		return nil, err
	}
	if len(removed) == 0 {
		return step.Done(false, "node %s is not in the cluster", ref.GetNode()), nil
	}
	return step.Done(true, "removed %s", strings.Join(removed, ", ")), nil
}

var errStillExists = errors.New("it still exists")

// removeMember checks the quorum once more and removes the guest's etcd member. what describes the
// removed member, or is "" if there was none. m is nil on SQLite.
func (m *etcdMember) removeMember(ctx context.Context, ref *homelabv1.MemberRef, e step.Emit) (what string, err error) {
	if m == nil {
		return "", nil
	}

	isOpen := func(v *homelabv1.EtcdView) bool {
		_, _, err := judgeLeave(v, ref)
		return errdefs.IsUnknown(err)
	}
	err = retryWhileUnhealthy(ctx, e, func() error {
		goes, reason, err := judgeLeave(m.readViewForDecision(ctx, isOpen), ref)
		if err != nil || goes == nil {
			return err
		}
		if reason != "" {
			reason = " (" + reason + ")"
		}
		what, err = m.remove(ctx, goes, reason, e)
		return err
	})
	return what, err
}

// retryWhileUnhealthy repeats a removal that etcd refuses as unhealthy. It does so for 5 s after a server has connected,
// although all servers answer.
func retryWhileUnhealthy(ctx context.Context, e step.Emit, remove func() error) error {
	var err error
	return e.Wait(ctx, step.Condition{
		Phase: "leaving", Timeout: wait.UnreachableTimeout,
		Check: func(context.Context) (bool, string, error) {
			if err = remove(); errors.Is(err, rpctypes.ErrUnhealthy) {
				return false, "waiting for etcd to allow the removal (a server may have just started)", nil
			}
			return true, "", err
		},
		OnTimeout: func(string) error { return err },
	})
}

// judgeLeaveBeforeStop checks that the server may remove its own member, which requires exactly two
// healthy voters. self is nil if the server is no longer a member. It does no I/O.
func judgeLeaveBeforeStop(v *homelabv1.EtcdView) (self, other *homelabv1.EtcdMember, err error) {
	if !fact.IsYes(v.GetKnown()) {
		return nil, nil, errdefs.Unknownf("cannot list the etcd members, so none was removed: %s", v.GetKnown().GetReason())
	}

	for _, m := range v.GetMembers() {
		switch {
		case m.GetId() == v.GetSelfId():
			self = m
		case other != nil || m.GetLearner() || !fact.IsYes(m.GetHealthy()):
			advice := remediation.K3sMembers.See().FollowedBy(remediation.Manual("then run the same command again"))
			return nil, nil, unknownIfUnreachable(v, nil, errdefs.Errorf(errdefs.ErrRefused, "the cluster no longer has two healthy servers; %v", advice))
		default:
			other = m
		}
	}

	if self != nil && other == nil {
		return nil, nil, errdefs.Errorf(errdefs.ErrRefused, "the only server cannot leave its cluster; %v", remediation.K3sMembers.See())
	}
	return self, other, nil
}

// leaveEtcdBeforeStop removes one of two servers from etcd while both still run, because the other server
// alone would have no quorum to do it. The caller must stop k3s right afterwards; otherwise k3s
// hangs until it is restarted.
func leaveEtcdBeforeStop(ctx context.Context, sh *guest.Shell, e step.Emit) error {
	// After an earlier attempt, this server's etcd no longer answers.
	if res, err := sh.Run(ctx, k3s.WasRemovedScript, nil); err != nil || res.Exit == 0 {
		return err
	}

	m, err := openEtcd(ctx, sh)
	if err != nil {
		return err
	}
	defer m.close()

	m.extraTime = slowMemberTime // both votes are needed
	self, other, err := judgeLeaveBeforeStop(m.readView(ctx))
	if err != nil || self == nil {
		return err
	}

	// Hand over the leadership to avoid an election. etcd refuses this if the member is not the
	// leader.
	if id, err := strconv.ParseUint(other.GetId(), 16, 64); err == nil {
		ctx, cancel := context.WithTimeout(ctx, 2*etcdTimeout)
		_, _ = m.client.MoveLeader(ctx, id)
		cancel()
	}

	// Send the removal to the other member: a member that removes itself sometimes exits before it
	// answers.
	for _, peer := range other.GetPeerUrls() {
		if u, err := url.Parse(peer); err == nil {
			m.client.SetEndpoints("https://" + etcdClientAddress(u.Hostname()))
		}
	}
	return retryWhileUnhealthy(ctx, e, func() error {
		_, err := m.remove(ctx, self, " (2 etcd members -> 1)", e)
		return err
	})
}

// remove removes an etcd member. reason is the quorum calculation, in parentheses.
func (m *etcdMember) remove(ctx context.Context, goes *homelabv1.EtcdMember, reason string, e step.Emit) (what string, err error) {
	id, err := strconv.ParseUint(goes.GetId(), 16, 64)
	if err != nil {
		return "", errdefs.Errorf(errdefs.ErrInvalid, "etcd member %q: %w", goes.GetId(), err)
	}

	e.Progress("leaving", fmt.Sprintf("removing etcd member %s%s", etcdMemberName(goes), reason))
	err = e.Call(step.CallEtcd, []string{"remove-member", etcdMemberName(goes), goes.GetId()}, func() (int, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*etcdTimeout)
		defer cancel()
		_, err := m.client.MemberRemove(ctx, id)
		return 0, err
	})
	if err != nil {
		// The response may have been lost, so check whether the member is gone anyway.
		v := m.readView(ctx)
		there := slices.ContainsFunc(v.GetMembers(), func(one *homelabv1.EtcdMember) bool { return one.GetId() == goes.GetId() })
		if !fact.IsYes(v.GetKnown()) || there {
			return "", errdefs.Unknownf("etcd did not remove member %s: %w; %v", etcdMemberName(goes), err, remediation.K3sMembers.See())
		}
	}
	return fmt.Sprintf("etcd member %s%s", etcdMemberName(goes), reason), nil
}

// checkRemoved returns an error if the guest's etcd member, Node or Node password still exists.
func (m *etcdMember) checkRemoved(ctx context.Context, sh *guest.Shell, req *agentv1.RunRequest) error {
	ref := req.GetMember()
	if m != nil {
		list, err := m.listMembers(ctx)
		if err != nil {
			return err
		}
		for _, one := range list.Members {
			if fmt.Sprintf("%x", one.ID) == strings.ToLower(ref.GetEtcdId()) || k3s.IsEtcdMemberOf(one.Name, ref.GetNode()) {
				return errdefs.Errorf(errdefs.ErrUnavailable, "etcd member %s still exists; %v", one.Name, remediation.K3sMembers.See())
			}
		}
	}

	node, err := readK3sNode(ctx, sh, ref)
	if err != nil {
		return err
	}
	if node != nil {
		return errdefs.Errorf(errdefs.ErrUnavailable, "Node %s still exists; %v", node.Name, remediation.K3sStatus.See())
	}

	secret, err := readPasswordSecret(ctx, sh, ref.GetNode())
	if err != nil {
		return err
	}
	if secret != nil && !req.GetKeepsPasswords() {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the password of node %s still exists; %v",
			ref.GetNode(), remediation.InGuest(req.GetThrough().GetIdentity().GetGuest(), "to see it", "sudo k3s kubectl -n kube-system get secret "+k3s.NodePasswordSecret(ref.GetNode())))
	}
	return nil
}
