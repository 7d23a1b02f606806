package spec

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/k3s"
)

func (s *Spec) serverSettings() map[string]string {
	return k3s.Comparable(s.K3s.ConfigOf(&K3sNode{NodeSettings: s.K3s.Servers}))
}

// LoadBalancerAddresses returns the addresses that the cluster's settings give to load balancers. They are not sorted.
func (s *Spec) LoadBalancerAddresses() (all AddressRange) {
	if s.K3s == nil {
		return nil
	}
	for _, manifest := range s.K3s.Manifests {
		for _, text := range k3s.BalancerPools(manifest) {
			if span, _ := parseSpan(text); span.First.Is4() && span.Last.Is4() {
				all = append(all, span)
			}
		}
	}
	return all
}

// ClusterOverlap says which real network the networks of pods and services overlap, and which line avoids that. It returns
// "" if they overlap none. others are real networks that the Spec does not name.
func (s *Spec) ClusterOverlap(others ...netip.Prefix) string {
	if s.K3s == nil || s.K3s.Existing != nil {
		return ""
	}

	inUse := append(s.realNetworks(), others...)
	settings := s.serverSettings()
	taken := slices.Concat(inUse, k3s.Networks(settings, k3s.PodsKey), k3s.Networks(settings, k3s.ServicesKey))

	var facts, lines []string
	for _, of := range []struct{ key, what string }{{k3s.PodsKey, "pods"}, {k3s.ServicesKey, "services"}} {
		for _, own := range k3s.Networks(settings, of.key) {
			if i := slices.IndexFunc(inUse, own.Overlaps); i >= 0 && own.Addr().Is4() {
				free := freeNetwork(taken)
				taken = append(taken, free)
				lines = append(lines, of.key+": "+free.String())
				facts = append(facts, fmt.Sprintf("the network of %s (%s) overlaps %s", of.what, own, inUse[i]))
			}
		}
	}

	if len(facts) == 0 {
		return ""
	}
	return strings.Join(facts, ", and ") + "; a new cluster needs a different range, such as k3s: {config: {" + strings.Join(lines, ", ") + "}}"
}

// realNetworks returns the networks and addresses that nodes must reach outside of the cluster.
func (s *Spec) realNetworks() (all []netip.Prefix) {
	for _, name := range s.NetworkNames() {
		n := s.Networks[name]
		all = append(all, n.Subnet)
		for _, a := range append([]netip.Addr{s.RangeOf(name).First()}, n.DNS...) {
			all = append(all, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	return all
}

// freeNetwork returns a private /16 that overlaps none of the taken ones.
func freeNetwork(taken []netip.Prefix) (free netip.Prefix) {
	for _, first := range [][2]byte{{10, 52}, {172, 20}, {100, 80}} {
		for i := range byte(10) {
			free = netip.PrefixFrom(netip.AddrFrom4([4]byte{first[0], first[1] + i}), 16)
			if !slices.ContainsFunc(taken, free.Overlaps) {
				return free
			}
		}
	}
	return free
}

// warnOfOverlap only warns, because a cluster that exists cannot change its networks. The planner refuses a new one.
func (c *clusterChecker) warnOfOverlap() {
	hasServer := slices.ContainsFunc(c.guests, func(e guestEntry) bool { return e.guest.IsServer() })
	if key, _ := child(c.spec.root, "networks"); key != nil && hasServer {
		if text := c.spec.ClusterOverlap(); text != "" {
			c.warn(key, "networks", "%s", text)
		}
	}
}
