package spec

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/internal/k3s"
)

// This file derives what other programs in and around the cluster need: a CNI, a proxy, and those
// that read a Node's topology.

// OwnCNI reports whether k3s runs without flannel, so that people install a CNI themselves.
func (s *Spec) OwnCNI() bool {
	return s.K3s != nil && s.K3s.ConfigOf(&K3sNode{NodeSettings: s.K3s.Servers})["flannel-backend"] == "none"
}

// ProxyOf returns the proxy for the downloads in a guest. Only nodes of the cluster have one.
func (s *Spec) ProxyOf(g *Guest) k3s.Proxy {
	if s.K3s == nil || g.K3s == nil {
		return nil
	}
	return s.K3s.Proxy()
}

// LabelsOn is LabelList with the guest's zone, if it gets one. node is the name that Proxmox has for
// the host on which the guest runs.
func (m *K3sNode) LabelsOn(node string) []string {
	if !m.Zoned {
		return m.LabelList()
	}
	return slices.Sorted(slices.Values(append(m.LabelList(), k3s.ZoneLabel+"="+node)))
}

// checkIntegrations completes the cluster's settings, after all networks and guests are read.
func (c *clusterChecker) checkIntegrations() {
	k := c.spec.K3s
	if k == nil {
		return
	}
	if k.Proxy() != nil {
		k.Direct = c.spec.ownAddresses()
	}

	for _, e := range c.guests {
		if m := e.guest.K3s; m != nil && k.Region != "" {
			m.Labels = mergeMaps(map[string]string{k3s.RegionLabel: k.Region}, m.Labels)
			_, explicit := m.Labels[k3s.ZoneLabel]
			m.Zoned = !explicit
		}
	}

	for _, path := range []string{"k3s.servers.config.flannel-backend", "k3s.config.flannel-backend"} {
		if n := c.nodes[path]; n != nil && c.spec.OwnCNI() {
			c.warn(n, path, "nodes can join without a CNI, but pods need one, such as Cilium")
			return
		}
	}
}

// ownAddresses returns the subnets of the Spec's networks and the addresses of the API, sorted.
func (s *Spec) ownAddresses() []string {
	all := map[string]bool{s.K3s.Endpoint: true}
	for _, n := range s.Networks {
		if n.Subnet.IsValid() {
			all[n.Subnet.String()] = true
		}
	}
	if x := s.K3s.Existing; x != nil {
		all[x.Address.String()] = true
	}
	delete(all, "")
	return slices.Sorted(maps.Keys(all))
}
