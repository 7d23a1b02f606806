package k3s

import (
	"net/netip"
	"strings"

	"go.yaml.in/yaml/v3"
)

// The settings with the networks of pods and of services.
const (
	PodsKey     = "cluster-cidr"
	ServicesKey = "service-cidr"
)

// Networks returns the networks of PodsKey or ServicesKey, or k3s's default. settings comes from Comparable.
func Networks(settings map[string]string, key string) (all []netip.Prefix) {
	for text := range strings.SplitSeq(criticalValue(settings, key), ",") {
		if network, err := netip.ParsePrefix(text); err == nil {
			all = append(all, network)
		}
	}
	return all
}

// BalancerPools returns the addresses that a manifest gives to MetalLB or to Cilium's load balancer, each as a CIDR or as
// FIRST-LAST. Nothing answers there until a Service gets one.
func BalancerPools(manifest string) (all []string) {
	const metalLB, cilium = "IPAddressPool", "CiliumLoadBalancerIPPool"
	if !strings.Contains(manifest, metalLB) && !strings.Contains(manifest, cilium) {
		return nil
	}

	objects, _ := ObjectsIn(manifest) // the Spec's parser reports a broken one
	for _, o := range objects {
		items := func(key string) []*yaml.Node {
			if list := valueOf(valueOf(o.node, "spec"), key); list != nil {
				return list.Content
			}
			return nil
		}

		switch o.Kind {
		case metalLB:
			for _, item := range items("addresses") {
				all = append(all, resolveAlias(item).Value)
			}
		case cilium:
			for _, item := range items("blocks") {
				pool := textOf(item, "cidr") + textOf(item, "start") + "-" + textOf(item, "stop")
				all = append(all, strings.TrimSuffix(pool, "-"))
			}
		}
	}
	return all
}
