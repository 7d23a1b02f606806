package spec

import (
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/xslices"
)

// clusterChecker checks the section k3s and the nodes as a whole.
type clusterChecker struct {
	*reader
	spec   *Spec
	guests []guestEntry // in file order
}

func checkCluster(r *reader, s *Spec, guests []guestEntry) {
	c := &clusterChecker{r, s, guests}
	c.checkNodes()
	c.warnOfOverlap()
	c.warnOfSecrets()
	c.warnOfMistakes()
	c.checkIntegrations()
}

func (c *clusterChecker) checkNodes() {
	var servers, workers []guestEntry // only the first worker matters
	for _, e := range c.guests {
		switch {
		case e.guest.IsServer() && !e.guest.IsStandby() && c.isHostEnabled(e.guest.Host):
			servers = append(servers, e)
		case e.guest.IsWorker() && len(workers) == 0:
			workers = append(workers, e)
		}
	}

	if c.spec.K3s == nil || !slices.ContainsFunc(c.guests, guestEntry.isK3sNode) {
		return
	}
	c.checkPerNodeSettings()
	c.checkVIP()
	if c.spec.K3s.Existing != nil {
		return // an existing cluster may have servers outside the Spec
	}

	if len(servers) == 0 && len(workers) > 0 && !c.hasServer() && !c.hasInvalidRole() {
		c.addFault(workers[0].nodeAt("k3s"), joinPath(workers[0].path, "k3s"), "no running guest has role: server, so the workers have no cluster to join")
	}
	if n := len(servers); n > 0 && n%2 == 0 {
		last := servers[n-1]
		c.warn(last.nodeAt("k3s"), joinPath(last.path, "k3s"), "%d servers tolerate the failure of %s, the same as %d: use an odd number",
			n, countText((n-1)/2), n-1)
	}
	c.checkPlacement(servers)
}

// checkPlacement warns if one host holds a majority of the servers. With a single host, no placement is better.
func (c *clusterChecker) checkPlacement(servers []guestEntry) {
	hostOfServer := map[string]string{}
	for _, e := range servers {
		hostOfServer[e.guest.Name] = e.guest.Host
	}
	host, crowd := k3s.HostWithServerMajority(hostOfServer)
	hosts := slices.DeleteFunc(c.spec.HostNames(), func(name string) bool { return !c.isHostEnabled(name) })
	if len(hosts) < 2 || !slices.Contains(hosts, host) {
		return
	}

	advice := "spread the servers over at least three hosts"
	if len(hosts) == 2 {
		advice = "add a third host to tolerate the failure of any host"
	}
	lastName := crowd[len(crowd)-1]
	last := servers[slices.IndexFunc(servers, func(e guestEntry) bool { return e.guest.Name == lastName })]
	c.warn(last.nodeAt("host"), joinPath(last.path, "host"), "%d of %d servers are on %s (%s), so the cluster stops if that host fails: %s",
		len(crowd), len(servers), host, strings.Join(crowd, ", "), advice)
}

// hasServer reports whether any guest that is meant to run is a server. Disabled hosts count,
// because the cluster may have been created while they were enabled.
func (c *clusterChecker) hasServer() bool {
	return slices.ContainsFunc(c.guests, func(e guestEntry) bool { return e.guest.IsServer() && !e.guest.IsStandby() })
}

// hasInvalidRole reports whether any node has a missing or invalid role, which has been reported
// already.
func (c *clusterChecker) hasInvalidRole() bool {
	return slices.ContainsFunc(c.guests, func(e guestEntry) bool { return e.guest.K3s != nil && e.guest.K3s.Role == "" })
}

func (c *clusterChecker) isHostEnabled(host string) bool {
	h := c.spec.Hosts[host]
	return h == nil || h.Enabled
}

func countText(n int) string {
	if n == 0 {
		return "none"
	}
	return strconv.Itoa(n)
}

// checkPerNodeSettings refuses per-Node settings in a config section that gives them to several nodes.
func (c *clusterChecker) checkPerNodeSettings() {
	k := c.spec.K3s
	for path, section := range map[string]struct {
		config map[string]any
		role   Role // "" for both
	}{"k3s.config": {k.Config, ""}, "k3s.servers.config": {k.Servers.Config, RoleServer}, "k3s.agents.config": {k.Agents.Config, RoleAgent}} {
		for key, value := range section.config {
			gets := xslices.Without(c.guests, func(e guestEntry) bool {
				m := e.guest.K3s
				if m == nil {
					return true
				}
				otherRole := section.role != "" && section.role != m.Role
				return otherRole || k3s.SettingsForRole(m.Role, section.config)[key] == nil
			})
			if n := c.nodes[joinPath(path, key)]; n != nil && k3s.IsPerNode(key, value) && len(gets) > 1 {
				c.addFault(n, joinPath(path, key), "applies to a single node; move it to guests.NAME.k3s.config")
			}
		}
	}
}

// checkVIP refuses a virtual IP that a guest or a gateway already uses.
func (c *clusterChecker) checkVIP() {
	vip := c.spec.K3s.VIP
	n := c.nodes["k3s.endpoint.vip"]
	if !vip.IsValid() {
		return
	}
	if k := c.spec.K3s; k.Source.Images != "" && len(k.Images) == 0 { // air-gapped, and only k3s's own archive is listed
		c.warn(n, "k3s.endpoint.vip", "servers without internet need the image "+k3s.VIPImage+": add an archive with it to k3s.source.images")
	}

	for _, name := range c.spec.GuestNames() {
		for _, nic := range c.spec.Guests[name].NICs {
			if nic.Address.Addr() == vip {
				c.addFault(n, "k3s.endpoint.vip", "%s is the address of guest %s; choose an unused address", vip, name)
			}
		}
	}

	outside := len(c.spec.Networks) > 0
	for _, name := range c.spec.NetworkNames() {
		network := c.spec.Networks[name]
		if network.Gateway == vip {
			c.addFault(n, "k3s.endpoint.vip", "%s is the gateway of network %s; choose an unused address", vip, name)
		}
		sameFamily := network.Subnet.Addr().BitLen() == vip.BitLen()
		outside = outside && sameFamily && !network.Subnet.Contains(vip)
	}
	if outside {
		c.warn(n, "k3s.endpoint.vip", "%s is in no subnet of the Spec: choose a free address in the network of the servers", vip)
	}
}
