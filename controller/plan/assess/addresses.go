package assess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// UsedAddresses are the addresses that a node's k3s is configured with.
type UsedAddresses struct {
	Server string // the address through which it joined
	Old    string // the guest's earlier address, if k3s or etcd still uses it
	Why    string // why k3s needs another address; empty if it does not
}

// findUsedAddresses sets Uses of all guests. Workers come last, because they depend on the servers' addresses.
func findUsedAddresses(st *State) {
	for _, agents := range []bool{false, true} {
		for _, g := range st.Guests {
			if g.Want.IsWorker() == agents {
				g.Uses = usedAddresses(st, g)
			}
		}
	}
}

func usedAddresses(st *State, g *Guest) (u UsedAddresses) {
	if !g.Record.Lifecycle().InCluster() || g.Situation != Booted || !g.Want.IsK3sNode() || st.Spec.K3s == nil {
		return u
	}
	own, server := k3s.ConfigAddresses(g.Probe.GetK3S().GetConfigYaml())
	u.Server = server
	u.Old, u.Why = earlierAddress(st, g, own)
	if u.Why == "" && g.Want.IsWorker() && server != "" && !mayServeAt(st, server) {
		u.Why = fmt.Sprintf("k3s uses the server at %s, but no server has that address now", server)
	}
	return u
}

// earlierAddress returns an address that the guest no longer has, but that its k3s or etcd still uses.
func earlierAddress(st *State, g *Guest, own []string) (old, why string) {
	var now []string
	for _, a := range g.Probe.GetAddresses() {
		a, _, _ = strings.Cut(a, "/")
		if a != st.Spec.K3s.VIP.String() {
			now = append(now, a)
		}
	}

	for _, used := range own {
		i := slices.IndexFunc(now, func(a string) bool { return strings.Contains(a, ":") == strings.Contains(used, ":") })
		if i >= 0 && !slices.Contains(now, used) {
			return used, fmt.Sprintf("the address changed to %s, but k3s still uses %s", now[i], used)
		}
	}

	if !g.Want.IsServer() || len(now) == 0 {
		return "", ""
	}
	e := st.Cluster.EtcdMember(g.Want.NodeName(), nil)
	if len(e.GetPeerUrls()) > 0 && !e.GetLearner() && !(cluster.Guest{Addresses: now}).HasPeer(e) {
		peer := k3s.AddressIn(e.GetPeerUrls()[0]) // k3s has the new address, but etcd does not yet
		return peer, fmt.Sprintf("the address changed to %s, but etcd still uses %s", now[0], peer)
	}
	return "", ""
}

// mayServeAt reports whether the cluster may be reachable at an address. It is true while any server cannot
// be observed.
func mayServeAt(st *State, address string) bool {
	if slices.ContainsFunc(st.Servers, func(s *Guest) bool { return s.SpecEntry.NICs[0].Address.Addr().String() == address }) {
		return true
	}
	c := k3s.Config{Endpoint: st.Spec.K3s.Endpoint, User: st.Spec.K3s.Config}
	if slices.ContainsFunc(st.Servers, func(s *Guest) bool { return s.Uses.Old == address }) {
		return false
	}

	if st.Spec.K3s.Existing != nil || slices.Contains(c.TLSSAN(), address) || len(st.Servers) == 0 {
		return true
	}
	for _, n := range st.Cluster.Nodes {
		if n.GetServer() && n.GetAddress() == address {
			return true
		}
	}
	return slices.ContainsFunc(st.Servers, func(s *Guest) bool {
		return !fact.IsYes(s.Probe.GetSsh()) || slices.Contains(s.Addresses(), address)
	})
}

// vipOwner names a machine that has k3s.endpoint.vip as its own address, or returns "".
func vipOwner(st *State) (owner string) {
	if st.Spec.K3s == nil || !st.Spec.K3s.VIP.IsValid() {
		return ""
	}

	if IsNewVIP(st.Spec, st.Desired.Guests) {
		owner = st.OtherAddressOwner(st.Spec.K3s.VIP)
	}
	for _, h := range st.Fleet.SortedHosts {
		if h.Want.Address == st.Spec.K3s.VIP {
			owner = "host " + h.Name
		}
	}
	for _, g := range st.Guests {
		if ownsVIP(st, g) {
			owner = "guest " + g.Name
		}
	}
	return owner
}

// ownsVIP reports whether the guest's own address is k3s.endpoint.vip. A server may hold the VIP as a
// second address.
func ownsVIP(st *State, g *Guest) bool {
	if st.Spec.K3s == nil || !st.Spec.K3s.VIP.IsValid() {
		return false
	}
	vip := st.Spec.K3s.VIP.String()
	if node := st.Cluster.Node(g.Want.NodeName()); node != nil {
		return node.GetAddress() == vip
	}
	return !g.Want.IsServer() && slices.Contains(g.VM.GetAddresses(), vip)
}

// RunningAt returns, by address, the guests that have it and are not stopped.
func (st *State) RunningAt() map[string][]string {
	at := map[string][]string{}
	for _, g := range st.Guests {
		if g.VM == nil || !g.NotStopped() {
			continue
		}
		for _, address := range g.Addresses() {
			at[address] = append(at[address], g.Name)
		}
	}
	return at
}
