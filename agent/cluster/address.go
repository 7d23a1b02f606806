package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/homeiac/homelab/agent/step"
	"github.com/homeiac/homelab/internal/k3s"
)

// follow has a member's k3s use the present token, the guest's present addresses, and the present address
// of the server through which it joined. k3s does not start with an address that the guest no longer has. A
// server then waits until etcd knows its new address (movePeer), also after an attempt that was cut off.
func (j *joining) follow(ctx context.Context, p k3s.Probe) error {
	if err := j.startWithToken(ctx, p); err != nil {
		return err
	}
	used, server := k3s.Uses(p.Config.Value)
	own, lost := j.presentOf(used, p)
	if j.role == k3s.Server && len(own) > 0 {
		j.peer = own[0]
	}
	text := fmt.Sprintf("restarting k3s with its new address (it was %s)", lost)
	if lost == "" {
		own, text = nil, "restarting k3s, so that it uses another server"
	}
	through, err := j.newServer(ctx, server)
	if err != nil || lost == "" && !through.IsValid() {
		return err
	}
	if j.moved = lost != ""; !j.moved { // one that reaches the cluster needs the address at its next start only
		missing, err := j.member(ctx, false)
		j.moved = err != nil || missing != ""
	}
	if err := j.s.ready(); err != nil {
		return err
	}
	if j.moved {
		j.e.Progress(j.phase, text)
		j.k3s.Version = p.Version.Value // which stays
	}
	return j.run(ctx, "config", k3s.AddressScript(j.role, own, through, j.moved))
}

// presentOf gives the addresses that a member's k3s uses. Where the guest no longer has one, the one
// that took its place stands there, and lost is the old one.
func (j *joining) presentOf(used []string, p k3s.Probe) (own []netip.Addr, lost string) {
	for _, text := range used {
		a, err := netip.ParseAddr(text)
		if err != nil {
			continue
		}
		has := j.addresses(p)
		i := slices.IndexFunc(has, func(b netip.Addr) bool { return a.Is4() == b.Is4() && !b.IsLinkLocalUnicast() })
		if i >= 0 && !slices.ContainsFunc(p.Addresses.Value, func(b k3s.Address) bool { return b.Prefix.Addr() == a }) {
			a, lost = has[i], text
		}
		own = append(own, a)
	}
	return own, lost
}

// newServer is the server that an agent is to use when no server has the address that it uses; else
// zero. A server with data does not use it.
func (j *joining) newServer(ctx context.Context, used string) (netip.Addr, error) {
	servers := j.k3s.GetServers()
	if j.role != k3s.Agent || used == "" || len(servers) == 0 || j.k3s.GetServerUrl() == "" || slices.Contains(slices.Concat(servers, j.k3s.GetTlsSans()), used) {
		return netip.Addr{}, nil
	}
	return j.through(ctx)
}

// movePeer tells etcd the new address of this server; zero is none. etcd keeps the old one, and k3s
// waits until both agree. Any server that has a leader is told: this one's own member may know none,
// when the leader has moved too. movePeer returns what is in the way.
func (m *etcdMember) movePeer(ctx context.Context, to netip.Addr, servers []string, e step.Emit) (missing string) {
	if !to.IsValid() || m.name == "" {
		return ""
	}
	all := []*etcdserverpb.Member{{ClientURLs: []string{"https://" + localEtcd}}}
	for i, host := range servers {
		all = append(all, &etcdserverpb.Member{ID: uint64(i) + 1, ClientURLs: []string{"https://" + etcdAt(host)}})
	}
	statuses := m.askAll(ctx, all)
	n := slices.IndexFunc(all, func(one *etcdserverpb.Member) bool { return statuses[one.ID].answers && !statuses[one.ID].leaderless })
	if n < 0 {
		return "" // there is no quorum yet, which is told elsewhere
	}
	m.client.SetEndpoints(all[n].ClientURLs...)
	defer m.client.SetEndpoints(all[0].ClientURLs...)
	list, err := m.members(ctx)
	if err != nil {
		return err.Error()
	}
	i := slices.IndexFunc(list.Members, func(one *etcdserverpb.Member) bool { return one.Name == m.name })
	if i < 0 || slices.Contains(list.Members[i].PeerURLs, k3s.PeerURL(to)) {
		return ""
	}
	err = e.Call(step.CallEtcd, []string{"update-member", m.name, k3s.PeerURL(to)}, func() (int, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*etcdLimit)
		defer cancel()
		_, err := m.client.MemberUpdate(ctx, list.Members[i].ID, []string{k3s.PeerURL(to)})
		return 0, err
	})
	if err != nil {
		return "etcd does not accept its new address yet: " + dialCause(err).Error()
	}
	return ""
}
