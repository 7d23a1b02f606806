package cluster

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/homeiac/homelab/agent/step"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// updateAddresses updates a node's k3s with the current token, the guest's current addresses, and the
// current address of the server it joined through. k3s does not start with an address that the
// guest no longer has. A server then waits until etcd knows its new address (updatePeerAddress), even after
// an interrupted attempt.
func (j *joiner) updateAddresses(ctx context.Context, p k3s.Probe) error {
	if err := j.startWithToken(ctx, p); err != nil {
		return err
	}

	used, server := k3s.ConfigAddresses(p.Config.Value)
	own, lost := currentAddresses(used, ownAddresses(j.want, j.k3s.GetVip(), p), p)
	if j.role == k3s.Server && len(own) > 0 {
		j.health.peer = own[0]
	}
	text := fmt.Sprintf("restarting k3s with its new address (it was %s)", lost)
	if lost == "" {
		own = nil
		text = "restarting k3s to use another server"
	}

	through, err := j.replacementServerAddress(ctx, server)
	upToDate := lost == "" && !through.IsValid()
	if err != nil || upToDate {
		return err
	}

	j.moved = lost != ""
	if !j.moved { // a connected node needs the new server address only at its next start
		missing, err := j.health.whyNotReady(ctx, false)
		if errdefs.IsUnknown(err) {
			return err
		}
		j.moved = err != nil || missing != ""
	}
	if err := j.hostReady(); err != nil {
		return err
	}

	if j.moved {
		j.progress(text)
		j.k3s.Version = p.Version.Value // keep the installed version
	}
	return j.run(ctx, "config", k3s.AddressScript(j.role, own, through, j.moved))
}

// currentAddresses returns the addresses in used, with each address that the guest no longer has replaced
// by its new one in has. lost is the address that was replaced.
func currentAddresses(used []string, has []netip.Addr, p k3s.Probe) (own []netip.Addr, lost string) {
	for _, text := range used {
		a, err := netip.ParseAddr(text)
		if err != nil {
			continue
		}
		i := slices.IndexFunc(has, func(b netip.Addr) bool { return a.Is4() == b.Is4() && !b.IsLinkLocalUnicast() })
		if i >= 0 && !slices.ContainsFunc(p.Addresses.Value, func(b k3s.Address) bool { return b.Prefix.Addr() == a }) {
			a = has[i]
			lost = text
		}
		own = append(own, a)
	}
	return own, lost
}

// replacementServerAddress returns another server address for a worker whose configured address no longer
// belongs to any server. Otherwise it returns the zero Addr. A server with etcd data does not use
// this address.
func (j *joiner) replacementServerAddress(ctx context.Context, used string) (netip.Addr, error) {
	servers := j.k3s.GetServers()
	serversKnown := len(servers) > 0 && j.k3s.GetServerUrl() != ""
	outdated := used != "" && !slices.Contains(slices.Concat(servers, j.k3s.GetTlsSans()), used)
	if j.role != k3s.Agent || !serversKnown || !outdated {
		return netip.Addr{}, nil
	}
	return joinAddress(ctx, j.sh, j.k3s)
}

// updatePeerAddress sets this server's peer address in etcd; a zero address does nothing. etcd keeps the old
// address, and k3s waits until both agree. The update goes to any server that knows a leader: this
// member may know none if the leader has moved too. updatePeerAddress returns what still blocks the update.
func (m *etcdMember) updatePeerAddress(ctx context.Context, to netip.Addr, servers []string, e step.Emit) (missing string) {
	if !to.IsValid() || m.name == "" {
		return ""
	}

	all := []*etcdserverpb.Member{{ClientURLs: []string{"https://" + localEtcd}}}
	for i, host := range servers {
		all = append(all, &etcdserverpb.Member{ID: uint64(i) + 1, ClientURLs: []string{"https://" + etcdClientAddress(host)}})
	}
	statuses := m.readMemberStatuses(ctx, all)
	n := slices.IndexFunc(all, func(one *etcdserverpb.Member) bool { return statuses[one.ID].answers && !statuses[one.ID].leaderless })
	if n < 0 {
		return "" // no quorum yet; another check reports that
	}

	m.client.SetEndpoints(all[n].ClientURLs...)
	defer m.client.SetEndpoints(all[0].ClientURLs...)
	list, err := m.listMembers(ctx)
	if err != nil {
		return err.Error()
	}
	i := slices.IndexFunc(list.Members, func(one *etcdserverpb.Member) bool { return one.Name == m.name })
	if i < 0 || slices.Contains(list.Members[i].PeerURLs, k3s.PeerURL(to)) {
		return ""
	}

	err = e.Call(step.CallEtcd, []string{"update-member", m.name, k3s.PeerURL(to)}, func() (int, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*etcdTimeout)
		defer cancel()
		_, err := m.client.MemberUpdate(ctx, list.Members[i].ID, []string{k3s.PeerURL(to)})
		return 0, err
	})
	if err != nil {
		return "etcd has not accepted the new address yet: " + dialCause(err).Error()
	}
	return ""
}
