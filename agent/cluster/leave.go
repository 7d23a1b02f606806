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
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// Limits of what is asked of the cluster.
const (
	// The Node of the server that held the lease kube-system/k3s goes only when another
	// server has the lease: up to 46 s were seen.
	deleteNodeLimit = 2 * time.Minute
)

// runOnNode runs a script that changes something of a Node.
func runOnNode(ctx context.Context, sh *guest.Shell, e step.Emit, verb, name, script string) error {
	return e.Call(step.CallNode, []string{verb, name}, func() (int, error) {
		res, err := sh.Run(ctx, script, nil)
		if err != nil {
			return 0, err
		}
		if err := res.Check(verb + " " + name); err != nil {
			return res.Exit, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
		}
		return 0, nil
	})
}

// nodeOf finds the planned Node, nil when it is not there. It is Refused when another Node
// of that name was registered since.
func nodeOf(ctx context.Context, sh *guest.Shell, ref *homelabv1.MemberRef) (*k3s.Node, error) {
	res, err := sh.Run(ctx, k3s.NodesScript, nil)
	if err != nil {
		return nil, err
	}
	if res.Exit != 0 {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the k3s API does not answer: %s", guest.Tail(res.Stderr, 1))
	}
	nodes, err := k3s.ParseNodes(res.Stdout)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the k3s API does not answer: %w", err)
	}
	for _, n := range nodes {
		switch {
		case n.Name != ref.GetNode():
			continue
		case n.UID != ref.GetNodeUid():
			return nil, errdefs.Errorf(errdefs.ErrRefused, "Node %s is not the one in the plan (uid %s, not %s), so it is not changed; see hlctl k3s status, then: hlctl plan",
				n.Name, n.UID, cmp.Or(ref.GetNodeUid(), "none"))
		}
		return &n, nil
	}
	return nil, nil
}

// secretOf returns whether the cluster remembers the Node's password.
func secretOf(ctx context.Context, sh *guest.Shell, node string) (bool, error) {
	res, err := sh.Run(ctx, k3s.SecretScript(node), nil)
	if err != nil {
		return false, err
	}
	if res.Exit != 0 {
		return false, errdefs.Errorf(errdefs.ErrUnavailable, "the k3s API does not answer: %s", guest.Tail(res.Stderr, 1))
	}
	return strings.TrimSpace(string(res.Stdout)) != "", nil
}

// peersAt says whether a member's peer address is one of these.
func peersAt(m *homelabv1.EtcdMember, addresses []string) bool {
	return slices.ContainsFunc(m.GetPeerUrls(), func(raw string) bool {
		u, err := url.Parse(raw)
		return err == nil && slices.Contains(addresses, u.Hostname())
	})
}

// membership is a guest's etcd member, and how many voters there are.
type membership struct {
	goes            *homelabv1.EtcdMember // nil: it is no member
	voters, healthy int                   // with it
}

// count finds the guest's member and counts the voters. The member must have the guest's
// id, peer address and name, all three. A member that may be the guest's but was not
// planned with is a reason to plan again.
func count(v *homelabv1.EtcdView, ref *homelabv1.MemberRef) (b membership, err error) {
	if !fact.IsYes(v.GetKnown()) {
		return b, errdefs.Errorf(errdefs.ErrUnavailable, "the members of etcd are unknown, so none is removed: %s", v.GetKnown().GetReason())
	}
	for _, m := range v.GetMembers() {
		name, at := k3s.EtcdMemberOf(m.GetName(), ref.GetNode()), peersAt(m, ref.GetAddresses())
		switch {
		case ref.GetEtcdId() != "" && m.GetId() == strings.ToLower(ref.GetEtcdId()):
			b.goes = m
			if !at || m.GetName() != "" && !name || ref.GetEtcdName() != "" && m.GetName() != ref.GetEtcdName() {
				return b, errdefs.Errorf(errdefs.ErrRefused, "etcd member %s is %s at %s, not that of Node %s at %s, so it is not removed; see hlctl k3s members",
					m.GetId(), orUnnamed(m), strings.Join(m.GetPeerUrls(), ", "), ref.GetNode(), strings.Join(ref.GetAddresses(), ", "))
			}
		case name || at && m.GetName() == "":
			return b, errdefs.Errorf(errdefs.ErrRefused, "etcd has another member of Node %s since the plan was made: %s, %s; see hlctl k3s members, then: hlctl plan",
				ref.GetNode(), m.GetId(), orUnnamed(m))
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

// mayStop decides, on values alone, whether the guest's server may be stopped so that it
// can leave the cluster.
func mayStop(v *homelabv1.EtcdView, ref *homelabv1.MemberRef) *homelabv1.Fact {
	b, err := count(v, ref)
	switch {
	case errors.Is(err, errdefs.ErrUnavailable):
		return fact.Unknown(err.Error())
	case err != nil:
		return fact.No(err.Error())
	case b.goes == nil || b.goes.GetLearner():
		return fact.Yes("it has no vote")
	}
	ok, why := k3s.CanStop(b.voters, b.healthy, fact.IsYes(b.goes.GetHealthy()))
	if !ok {
		return fact.No(why)
	}
	return fact.Yes(why)
}

// MayStop asks the running etcd, through a healthy server here, whether another server may
// be stopped so that it can leave the cluster.
func (s *Steps) MayStop(ctx context.Context, through *homelabv1.GuestWant, member *homelabv1.MemberRef) (*homelabv1.Fact, error) {
	sh, err := s.Guests.Open(ctx, through)
	if err != nil {
		return nil, err
	}
	defer sh.Close()
	return mayStop(etcdView(ctx, sh), member), nil
}

// judgeLeave decides, on values alone, which member leaves etcd (nil: none is there) and
// whether the others can do without it. reason holds the arithmetic.
func judgeLeave(v *homelabv1.EtcdView, ref *homelabv1.MemberRef) (goes *homelabv1.EtcdMember, reason string, err error) {
	b, err := count(v, ref)
	if err != nil {
		return nil, "", err
	}
	goes, voters, healthy := b.goes, b.voters, b.healthy
	switch {
	case goes != nil && goes.GetId() == v.GetSelfId():
		return nil, "", errdefs.Errorf(errdefs.ErrRefused, "etcd member %s is the server that runs this step, which cannot remove itself", goes.GetId())
	case goes != nil && fact.IsYes(goes.GetHealthy()):
		return nil, "", errdefs.Errorf(errdefs.ErrRefused, "etcd member %s (%s) still runs and would join again; stop its k3s first (see hlctl k3s members)", goes.GetId(), orUnnamed(goes))
	case goes != nil && !goes.GetLearner():
		ok, why := k3s.CanLose(voters, healthy, false)
		if !ok {
			return nil, "", errdefs.Errorf(errdefs.ErrRefused, "%s; see hlctl k3s members", why)
		}
		reason = why
	case k3s.Tolerance(voters, healthy) < 0:
		return nil, "", errdefs.Errorf(errdefs.ErrRefused, "%d voters, %d healthy: quorum needs %d; see hlctl k3s members", voters, healthy, k3s.Quorum(voters))
	}
	if healthy < int(ref.GetNeeded()) {
		return nil, "", errdefs.Errorf(errdefs.ErrRefused, "without Node %[2]s, the number of healthy voters is %[1]d, and %[3]d are needed; see hlctl k3s members", healthy, ref.GetNode(), ref.GetNeeded())
	}
	return goes, reason, nil
}

func orUnnamed(m *homelabv1.EtcdMember) string {
	if m.GetName() == "" {
		return "a member that never started"
	}
	return m.GetName()
}

// leave takes a guest out of the cluster through a healthy server: its etcd member, then
// its Node, then the Node's password. It checks that all three are gone. The guest's k3s
// was stopped before, or it would join again by itself.
func (s *Steps) leave(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	ref := req.GetMember()
	sh, err := s.Guests.Open(ctx, req.GetThrough())
	if err != nil {
		return nil, err
	}
	defer sh.Close()
	m, err := openEtcd(ctx, sh)
	if err != nil {
		return nil, err
	}
	defer m.close()
	// All of it is looked at before anything is done: half a leave is worse than none.
	node, err := nodeOf(ctx, sh, ref)
	if err != nil {
		return nil, err
	}
	secret, err := secretOf(ctx, sh, ref.GetNode())
	if err != nil {
		return nil, err
	}
	// Judged by removeMember, immediately before.
	var removed []string
	what, err := m.removeMember(ctx, ref, e)
	if err != nil {
		return nil, err
	}
	if what != "" {
		removed = append(removed, what)
	}
	if node != nil {
		e.Progress("leaving", "deleting Node "+node.Name)
		// kubectl has its own limit; the finalizer may still end after it, so that
		// only looking tells.
		err := runOnNode(ctx, sh, e, "delete", node.Name, k3s.DeleteNodeScript(node.Name, deleteNodeLimit))
		if now, lookErr := nodeOf(ctx, sh, ref); lookErr != nil || now != nil {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "it is unknown whether Node %s was removed (%v); see hlctl k3s status", node.Name, cmp.Or(err, lookErr, errStillThere))
		}
		removed = append(removed, "Node "+node.Name)
		// The Node's end usually takes its password along.
		if secret, err = secretOf(ctx, sh, ref.GetNode()); err != nil {
			return nil, err
		}
	}
	if secret {
		e.Progress("leaving", "deleting the Node's password")
		if err := runOnNode(ctx, sh, e, "delete-password", ref.GetNode(), k3s.DeleteSecretScript(ref.GetNode())); err != nil {
			return nil, err
		}
		removed = append(removed, "its password")
	}
	if err := m.checkLeft(ctx, sh, req.GetThrough().GetIdentity().GetGuest(), ref); err != nil {
		return nil, err
	}
	if len(removed) == 0 {
		return step.Done(false, "the cluster has nothing of Node %s", ref.GetNode()), nil
	}
	return step.Done(true, "removed %s", strings.Join(removed, ", ")), nil
}

var errStillThere = errors.New("it is still there")

// removeMember removes the member that leaves, after a last check. what names it, "" when
// there is none.
func (m *etcdMember) removeMember(ctx context.Context, ref *homelabv1.MemberRef, e step.Emit) (what string, err error) {
	goes, reason, err := judgeLeave(m.view(ctx), ref)
	if err != nil || goes == nil {
		return "", err
	}
	if reason != "" {
		reason = " (" + reason + ")"
	}
	return m.remove(ctx, goes, reason, e)
}

// judgeLeaveFirst decides, on values alone, whether the server that is asked may remove its own member:
// it is one of two healthy voters. Nil means that it is a member no more.
func judgeLeaveFirst(v *homelabv1.EtcdView) (self, other *homelabv1.EtcdMember, err error) {
	if !fact.IsYes(v.GetKnown()) {
		return nil, nil, errdefs.Errorf(errdefs.ErrUnavailable, "the members of etcd are unknown, so none is removed: %s", v.GetKnown().GetReason())
	}
	for _, m := range v.GetMembers() {
		switch {
		case m.GetId() == v.GetSelfId():
			self = m
		case other != nil || m.GetLearner() || !fact.IsYes(m.GetHealthy()):
			return nil, nil, errdefs.Errorf(errdefs.ErrRefused, "the cluster no longer has two healthy servers; see hlctl k3s members, then run it again")
		default:
			other = m
		}
	}
	if self != nil && other == nil {
		return nil, nil, errdefs.Errorf(errdefs.ErrRefused, "it is the only server of its cluster, so it cannot leave; see hlctl k3s members")
	}
	return self, other, nil
}

// leaveFirst removes the member of one of two servers while both run: the other one
// alone has no quorum for that. k3s is stopped right after. Left running, it hangs until it is restarted.
func leaveFirst(ctx context.Context, sh *guest.Shell, e step.Emit) error {
	m, err := openEtcd(ctx, sh)
	if err != nil {
		return err
	}
	defer m.close()
	self, other, err := judgeLeaveFirst(m.view(ctx))
	if err != nil || self == nil {
		return err
	}
	// A leader that hands over saves the other one an election. One that is none is refused.
	if id, err := strconv.ParseUint(other.GetId(), 16, 64); err == nil {
		ctx, cancel := context.WithTimeout(ctx, 2*etcdLimit)
		_, _ = m.client.MoveLeader(ctx, id)
		cancel()
	}
	// A member that removes itself ends before it answers, now and then.
	for _, peer := range other.GetPeerUrls() {
		if u, err := url.Parse(peer); err == nil {
			m.client.SetEndpoints("https://" + etcdAt(u.Hostname()))
		}
	}
	_, err = m.remove(ctx, self, " (2 voters -> 1)", e)
	return err
}

// remove removes a member; reason is the arithmetic, in brackets.
func (m *etcdMember) remove(ctx context.Context, goes *homelabv1.EtcdMember, reason string, e step.Emit) (what string, err error) {
	id, err := strconv.ParseUint(goes.GetId(), 16, 64)
	if err != nil {
		return "", errdefs.Errorf(errdefs.ErrInvalid, "etcd member %q: %w", goes.GetId(), err)
	}
	e.Progress("leaving", fmt.Sprintf("removing etcd member %s%s", orUnnamed(goes), reason))
	err = e.Call(step.CallEtcd, []string{"remove-member", orUnnamed(goes), goes.GetId()}, func() (int, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*etcdLimit)
		defer cancel()
		_, err := m.client.MemberRemove(ctx, id)
		return 0, err
	})
	if err != nil {
		// It may be gone all the same: the answer can be lost.
		v := m.view(ctx)
		there := slices.ContainsFunc(v.GetMembers(), func(one *homelabv1.EtcdMember) bool { return one.GetId() == goes.GetId() })
		if !fact.IsYes(v.GetKnown()) || there {
			return "", errdefs.Errorf(errdefs.ErrUnavailable, "etcd did not remove member %s: %w; see hlctl k3s members", orUnnamed(goes), err)
		}
	}
	return fmt.Sprintf("etcd member %s%s", orUnnamed(goes), reason), nil
}

// checkLeft returns an error when anything of the guest is still in the cluster.
func (m *etcdMember) checkLeft(ctx context.Context, sh *guest.Shell, server string, ref *homelabv1.MemberRef) error {
	list, err := m.members(ctx)
	if err != nil {
		return err
	}
	for _, one := range list.Members {
		if fmt.Sprintf("%x", one.ID) == strings.ToLower(ref.GetEtcdId()) || k3s.EtcdMemberOf(one.Name, ref.GetNode()) {
			return errdefs.Errorf(errdefs.ErrUnavailable, "etcd member %s still exists; see hlctl k3s members", one.Name)
		}
	}
	node, err := nodeOf(ctx, sh, ref)
	if err != nil {
		return err
	}
	if node != nil {
		return errdefs.Errorf(errdefs.ErrUnavailable, "Node %s still exists; see hlctl k3s status", node.Name)
	}
	secret, err := secretOf(ctx, sh, ref.GetNode())
	if err != nil {
		return err
	}
	if secret {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the password of Node %s is still there: hlctl exec %s -- sudo k3s kubectl -n kube-system get secret %s",
			ref.GetNode(), server, k3s.NodePasswordSecret(ref.GetNode()))
	}
	return nil
}
