package plan

import (
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/block"
	"github.com/homeiac/homelab/controller/plan/cluster"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// healthyServer is a healthy server other than g, through which the cluster can be changed: a
// voter with a Ready Node that answers over SSH, on a host that may do etcd work. The reason
// says why there is none.
func (m *model) healthyServer(g *guestView) (*guestView, block.Reason) {
	if m.cluster.Lost != "" {
		return nil, block.Skipped(m.cluster.Lost)
	}
	var f block.Reasons
	for _, s := range m.servers {
		if s == g || s.vm == nil || s.host.Obs == nil {
			continue
		}
		switch {
		case s.host == s.target: // this plan migrates it
			f.Add(block.Skipped(s.name + " moves to " + s.target.Name + " first; then run hlctl apply again"))
		case m.want.Operation.maintains(s.host.Name):
			f.Add(block.Skipped(s.name + " is on that host too"))
		case s.host.Blocked.Blocks():
			f.Add(s.host.Blocked)
		case s.host.ClockOff().Blocks():
			f.Add(s.host.ClockOff())
		case !fact.IsYes(s.look.GetSsh()) || !fact.IsYes(s.look.GetBooted()):
			f.Unknown("%s cannot be checked%s", s.name, block.Because(s.look.GetSsh()))
		case !fact.IsYes(s.look.GetK3S().GetEtcd().GetKnown()) || !fact.IsYes(s.look.GetK3S().GetNodes().GetKnown()):
			f.Unknown("k3s on %s does not answer%s", s.name, block.Because(s.look.GetK3S().GetNodes().GetKnown()))
		case m.healthyVoter(s) == nil:
			f.Unknown("%s is not a healthy voter", s.name)
		default:
			return s, block.Reason{}
		}
	}
	v := f.Reason()
	if v.Text != "" {
		v.Text = ": " + strings.ReplaceAll(v.Text, "\n", "; ")
	}
	return nil, block.Skipped("no other server can remove it from the cluster" + v.Text)
}

// healthyVoter is the guest's etcd member if it is a healthy voter and the Node is Ready; nil
// otherwise.
func (m *model) healthyVoter(g *guestView) *homelabv1.EtcdMember {
	e := m.cluster.Member(g.want.NodeName(), g.addresses())
	if e == nil || e.GetLearner() || !fact.IsYes(e.GetHealthy()) || !fact.IsYes(m.cluster.Node(g.want.NodeName()).GetReady()) {
		return nil
	}
	return e
}

// leave judges whether a guest may leave the cluster. One of two servers may only when a person wants
// one server to be left.
func (m *model) leave(g *guestView) (cluster.Leaving, block.Reason) {
	if m.spec.K3s == nil {
		return cluster.Leaving{}, block.Reason{}
	}
	l, v := m.cluster.MayLeave(g.member(), m.guestsMember)
	if m.demoted != nil && m.demoted != g && l.Votes() && !v.Blocks() {
		return l, block.Skipped(m.demoted.name + " stops being a server in this plan, which changes the quorum; run it again afterwards")
	}
	if op := m.want.Operation; l.First && op.Names(g.name) && (op.Kind == OpRemove || op.Kind == OpDelete) {
		return l, block.Reason{}
	}
	l.First = false
	return l, v
}

// halt plans to stop k3s in a guest. One of two servers leaves etcd right before.
func (m *model) halt(g *guestView, l cluster.Leaving, reason string) {
	if l.First {
		reason = "its etcd member is removed first, because the other server alone has no quorum for that (" + l.Arithmetic + ")"
	}
	m.step(g, homelabv1.Action_ACTION_HALT, nil, reason).LeavesFirst = l.First
}

// membership tells what the guest is to the cluster, and why.
func (m *model) membership(g *guestView) (cluster.Membership, string) {
	return m.cluster.Membership(g.member())
}

// member is what the cluster package needs to know of the guest.
func (g *guestView) member() cluster.Guest {
	return cluster.Guest{
		Node: g.want.NodeName(), Server: g.want.IsServer(), Addresses: g.addresses(), HoldsK3s: g.holdsK3s(), Joining: g.joining(),
		MachineID: g.look.GetMachineId(), Down: fact.IsNo(g.k3sActive()),
	}
}

// joining says that no join of this VM has ended. Without a complete record that is not known.
func (g *guestView) joining() bool { return g.fullyRecorded() && !g.record.Joined }

// fullyRecorded says that the record covers this very VM from its creation on.
func (g *guestView) fullyRecorded() bool {
	return g.vm != nil && g.record.Made && g.record.UUID == g.vm.GetUuid() && g.record.Generation == g.owner.Generation
}

// holdsK3s says whether the guest's VM may be the one that the cluster knows by its name. A VM
// that does not exist yet, or that holds no k3s data, cannot be.
func (g *guestView) holdsK3s() bool {
	if g.vm == nil {
		return false
	}
	k := g.look.GetK3S()
	if g.neverBooted() && !fact.IsYes(k.GetServerData()) && !fact.IsYes(k.GetAgentData()) {
		return false
	}
	if g.want.IsServer() {
		return !fact.IsNo(k.GetServerData())
	}
	return !fact.IsNo(k.GetAgentData())
}

// addresses are all known addresses of the guest, without prefix length.
func (g *guestView) addresses() []string {
	var all []string
	for _, nic := range g.want.NICs {
		if nic.Address.IsValid() {
			all = append(all, nic.Address.Addr().String())
		}
	}
	all = append(all, g.record.Addresses...)
	all = append(all, g.vm.GetAddresses()...)
	for _, a := range g.look.GetAddresses() {
		a, _, _ = strings.Cut(a, "/")
		all = append(all, a)
	}
	return all
}

// neverBooted says whether the record proves that the VM has not booted yet. Then it holds no
// k3s, which is installed after BOOT.
func (g *guestView) neverBooted() bool {
	return g.fullyRecorded() && g.record.MachineID == "" && !g.record.Joined
}

// guestsMember says whether a member has the name of a guest of the Spec.
func (m *model) guestsMember(e *homelabv1.EtcdMember) bool {
	return slices.ContainsFunc(m.guests, func(g *guestView) bool { return k3s.EtcdMemberOf(e.GetName(), g.want.NodeName()) })
}

// planLeave plans to remove the guest's Node and etcd member from the cluster, through another
// server.
func (m *model) planLeave(g *guestView, l cluster.Leaving, server *guestView, after []string, reason string) {
	if l.Arithmetic != "" {
		reason += " (" + l.Arithmetic + ")"
	}
	s := m.stepOn(server.host, g, homelabv1.Action_ACTION_LEAVE, after, reason)
	s.Through, s.MemberId, s.Quorum = server.name, l.Member.GetId(), l.Arithmetic
}

// planSnapshot plans an etcd snapshot before a server leaves.
func (m *model) planSnapshot(g, server *guestView, after []string) {
	s := m.stepOn(server.host, g, homelabv1.Action_ACTION_SNAPSHOT, after, "of etcd, taken from "+server.name)
	s.Through = server.name
}

// mayRemoveStale judges whether to remove the Node and etcd member of an earlier VM, which block
// the join of the new one. If they still answer, another machine may have the guest's name, and
// nothing is removed.
func (m *model) mayRemoveStale(g *guestView, why string) (cluster.Leaving, block.Reason) {
	l, v := m.leave(g)
	if v.Blocks() {
		return l, v.After(why + "\n")
	}
	if !l.Dead() {
		return l, block.Skipped(why + ", and it is still running: an old VM or another machine may have its name\nlook at it: hlctl k3s status; then run it again")
	}
	if _, v := m.healthyServer(g); v.Blocks() {
		return l, v.After(why + "\n")
	}
	return l, m.cluster.OtherLearner(g.member())
}

// MemberOf is what the cluster holds of a guest, for its removal.
func MemberOf(want Want, seen Seen, guest string) *homelabv1.MemberRef {
	m := newModel(want, seen, maxTime)
	g := m.view(guest)
	if g == nil {
		return &homelabv1.MemberRef{}
	}
	l, _ := m.leave(g)
	addresses := g.addresses()
	slices.Sort(addresses)
	return &homelabv1.MemberRef{
		Node: g.want.NodeName(), NodeUid: l.Node.GetUid(), EtcdId: l.Member.GetId(), EtcdName: l.Member.GetName(),
		Addresses: slices.Compact(addresses), Needed: int32(l.Needed), //nolint:gosec // a count of members
	}
}

// planSnapshotAlone takes an etcd snapshot through the first healthy server.
func (m *model) planSnapshotAlone() {
	server, v := m.healthyServer(nil)
	if v.Blocks() {
		m.note(v.Kind, "", "", strings.Replace(v.Text, "no other server can remove it from the cluster", "no server can take a snapshot", 1))
		return
	}
	m.add(&homelabv1.Step{
		Id: "snapshot/" + server.host.Name + "/" + server.name, Action: homelabv1.Action_ACTION_SNAPSHOT, Host: server.host.Name,
		Through: server.name, Reason: "of etcd, taken from " + server.name,
	})
}
