package spec

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/text/human"
)

// This file warns of settings that are valid, but seldom meant.

// packagedComponents are the components that k3s's setting disable takes.
var packagedComponents = []string{"coredns", "servicelb", "traefik", "local-storage", "metrics-server", "runtimes", "gateway-api-crd"}

// conflictingAddons has the packaged component that an object of a manifest conflicts with, by KIND/NAME or by KIND.
var conflictingAddons = map[string]string{
	"IPAddressPool": "servicelb", "CiliumLoadBalancerIPPool": "servicelb", "HelmChart/metallb": "servicelb",
	"HelmChart/traefik": "traefik", "Deployment/traefik": "traefik",
	"HelmChart/coredns": "coredns", "Deployment/coredns": "coredns",
	"HelmChart/metrics-server": "metrics-server", "Deployment/metrics-server": "metrics-server",
	"StorageClass/local-path":                                     "local-storage",
	"CustomResourceDefinition/gateways.gateway.networking.k8s.io": "gateway-api-crd",
}

func (c *clusterChecker) warnOfMistakes() {
	if c.spec.K3s == nil {
		return
	}
	c.warnOfPools()
	if c.spec.K3s.Existing != nil { // the Spec has neither all nodes nor all settings
		return
	}

	disabled := c.spec.disabledComponents()
	c.warnOfDisabled(disabled)
	c.warnOfConflictingAddons(disabled)
	c.warnOfTaints()
}

// warnOfCluster adds a warning about a key below k3s. A key that the file lacks gets the position of that section.
func (c *clusterChecker) warnOfCluster(path, format string, args ...any) {
	section, _ := child(c.spec.root, "k3s")
	c.warn(cmp.Or(c.nodes[path], section, c.spec.root), path, format, args...)
}

// warnOfDisabled warns of the names under disable that k3s does not know.
func (c *clusterChecker) warnOfDisabled(disabled []string) {
	for _, name := range disabled {
		if slices.Contains(packagedComponents, name) {
			continue
		}
		meant := nearestWord(name, packagedComponents)
		if strings.HasPrefix(name, "local-path") {
			meant = "local-storage"
		}
		advice := "its components are " + strings.Join(packagedComponents, ", ")
		if meant != "" {
			advice = "write disable: [" + meant + "]"
		}
		c.warnOfCluster("k3s.config.disable", "k3s has no component %s; %s", name, advice)
	}
}

// warnOfConflictingAddons warns of add-ons that conflict with a component of k3s.
func (c *clusterChecker) warnOfConflictingAddons(disabled []string) {
	for _, component := range sortedKeys(c.conflictingAddons) {
		if slices.Contains(disabled, component) {
			continue
		}

		risk := ""
		if component == "traefik" { // k3s keeps the CRDs of gateway-api-crd, and the other components have none
			risk = ". In a running cluster, take an etcd snapshot first: k3s uninstalls the component, which can delete its CRDs and their objects"
		}
		disabled = append(disabled, component)
		c.warnOfCluster("k3s.manifests", "%s conflicts with %s, which k3s installs; write k3s: {config: {disable: [%s]}}%s",
			c.conflictingAddons[component], component, strings.Join(disabled, ", "), risk)
	}
}

// noteConflictingAddons remembers the objects of a manifest that conflict with a component of k3s.
func (r *reader) noteConflictingAddons(m k3s.Manifest) {
	for _, o := range m.Objects {
		if component := cmp.Or(conflictingAddons[o.Kind+"/"+o.Name], conflictingAddons[o.Kind]); component != "" {
			r.conflictingAddons = mergeMaps(map[string]string{component: o.Kind + " " + o.Name}, r.conflictingAddons)
		}
	}
}

// warnOfTaints warns if no Node accepts a pod without tolerations.
func (c *clusterChecker) warnOfTaints() {
	var first string
	for _, e := range c.guests {
		m := e.guest.K3s
		if m == nil {
			continue
		}

		settings := k3s.Comparable(c.spec.K3s.ConfigOf(m))
		taints := append(k3s.ListItems("node-taint", settings["node-taint"]+" "+settings["node-taint+"]), m.Taints...)
		i := slices.IndexFunc(taints, func(taint string) bool {
			repels := strings.HasSuffix(taint, ":NoSchedule") || strings.HasSuffix(taint, ":NoExecute")
			return repels && !strings.HasPrefix(taint, "node.cilium.io/") // Cilium removes its taint when it is ready
		})
		if i < 0 {
			return
		}
		first = cmp.Or(first, taints[i])
	}

	if first != "" {
		c.warnOfCluster("k3s", "every node has a taint, so pods without a toleration cannot run; to taint only the servers, replace it with k3s: {servers: {taints: [%q]}}", first)
	}
}

// warnOfPools warns of the address pools of load balancers that include an address which the Spec uses.
func (c *clusterChecker) warnOfPools() {
	pools := c.spec.LoadBalancerAddresses()
	if addressesAreOpen := c.spec.Open != nil && len(c.spec.Open.Ranges) > 0; len(pools) == 0 || addressesAreOpen { // the complete Spec is checked then
		return
	}

	owners := c.addressOwners()
	used := slices.SortedFunc(maps.Keys(owners), netip.Addr.Compare)
	for _, pool := range pools {
		var covered, free []string
		next := pool.First
		for _, a := range used {
			if !(AddressRange{pool}).Contains(a) {
				continue
			}
			covered = append(covered, fmt.Sprintf("%s (%s)", a, owners[a]))
			if next.Less(a) {
				free = append(free, fmt.Sprintf("%s-%s", next, a.Prev()))
			}
			next = a.Next()
		}
		if !pool.Last.Less(next) {
			free = append(free, fmt.Sprintf("%s-%s", next, pool.Last))
		}

		if len(covered) > 0 {
			c.warnOfCluster("k3s.manifests", "the address pool %s-%s includes %s, which a Service could take; write addresses: [%s]",
				pool.First, pool.Last, human.Abbreviate(covered, 3), cmp.Or(strings.Join(free, ", "), "A FREE RANGE"))
		}
	}
}

// addressOwners says what each address of the Spec belongs to. A DNS server is skipped, because it may be a Service.
func (c *clusterChecker) addressOwners() map[netip.Addr]string {
	owners := map[netip.Addr]string{c.spec.K3s.VIP: "the virtual IP"}
	for _, n := range c.spec.Networks {
		owners[n.Gateway] = "the gateway"
	}
	for _, e := range c.guests {
		for _, nic := range e.guest.NICs {
			owners[nic.Address.Addr()] = e.guest.Name
		}
	}
	return owners
}
