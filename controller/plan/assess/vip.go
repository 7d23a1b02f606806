package assess

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// vipProvider names the user's own program that provides the API at k3s.endpoint.vip, or returns "". Like any address,
// the virtual IP is checked only before its first use.
func vipProvider(st *State) string {
	if !records.IsVIPPending(st.Spec, st.Desired.Guests) {
		return ""
	}

	all := st.Spec.K3s.KubeVIPs()
	maps.Copy(all, st.Cluster.KubeVIPs)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if address, _ := netip.ParseAddr(all[name]); address == st.Spec.K3s.VIP {
			return "your own kube-vip (DaemonSet " + name + ")"
		}
	}

	// This also finds keepalived, a static pod, and a DaemonSet that could not be read.
	if st.Cluster.IsVIPInUse() && st.Spec.K3s.Existing == nil && lacksVIPManifest(st) {
		return "a load balancer that homelab did not deploy"
	}
	return ""
}

// lacksVIPManifest reports whether the servers are known to have no kube-vip manifest of ours.
func lacksVIPManifest(st *State) bool {
	known := false
	for _, g := range st.Servers {
		view := g.Probe.GetK3S().GetManifests()
		placed := slices.ContainsFunc(view.GetFiles(), func(f *homelabv1.Manifest) bool { return f.GetPath() == k3s.VIPPath })
		if placed || g.Record.K3sFiles[k3s.VIPSetting] != "" {
			return false
		}
		known = known || fact.IsYes(view.GetKnown())
	}
	return known
}

// WhyVIPUnusable returns why a kubeconfig must not point at k3s.endpoint.vip, or "".
func (st *State) WhyVIPUnusable() string {
	switch c := st.Cluster; {
	case !st.Spec.K3s.VIP.IsValid():
		return ""
	case !c.IsVIPInUse() && records.IsVIPPending(st.Spec, st.Desired.Guests):
		return "is not deployed on any server yet"
	case fact.IsNo(c.VIPAnswers):
		return "does not respond"
	}
	return ""
}
