package podnet

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// attempts is how often a pod tries. The routes to a new Node, and the rules of a Service, arrive a moment late.
const attempts = 3

// probe is a command in a pod, and what its failure means if all probes before it have passed.
type probe struct {
	node  string
	args  []string
	cause string
	fix   remediation.Fix
}

// tryNetwork runs the probes, and stops at the first that fails.
func (k Kubectl) tryNetwork(ctx context.Context, pods []k3s.PodState, dnsNode string) Result {
	out, err := k.runWithRetries(ctx, k3s.ShowPodNetwork(pods[0].Name))
	if err != nil {
		return podUnreachableResult(pods[0].Node, err)
	}
	mtu, service, err := k3s.ParsePodNetwork(out)
	if err != nil {
		return *kubectlFailureResult("read the settings of the pod on "+pods[0].Node, err)
	}

	for _, p := range probes(pods, mtu, service, dnsNode) {
		switch _, err := k.runWithRetries(ctx, p.args); {
		case k3s.FailedInPod(err):
			return Result{Failed, p.cause, p.fix}
		case err != nil:
			return podUnreachableResult(p.node, err)
		}
	}
	return Result{Verdict: Passed, Text: fmt.Sprintf("pods on %d nodes exchange packets of %d bytes, and resolve a Service", len(pods), mtu)}
}

// podUnreachableResult returns the result for a command that did not reach its pod. A command travels from the server to the kubelet,
// over the network of the Nodes.
func podUnreachableResult(node string, err error) Result {
	result := kubectlFailureResult("run a command in the pod on "+node, err)
	result.Fix = remediation.Manual("check that the server can reach that node, including with full-size packets (networks.NAME.mtu)")
	return *result
}

// probes returns all small transfers, then all large ones, then the DNS queries. So each Node sends and receives
// full-size packets.
func probes(pods []k3s.PodState, mtu int, service, dnsNode string) []probe {
	var small, large, dns []probe
	for i, p := range pods {
		next := pods[(i+1)%len(pods)]
		small = append(small, probe{
			p.Node, k3s.FetchInPod(p.Name, next.Address, k3s.SmallFile),
			fmt.Sprintf("the pod on %s cannot reach the pod on %s, even with small packets", p.Node, next.Node),
			remediation.Manual("allow UDP port 8472 (flannel's VXLAN) between the guests, in the firewalls of Proxmox, the guests and your network; " +
				"if a host has QEMU 10.2 or later and qemu-server before 9.1.18 (Proxmox bug 7627), update the host, and stop and start its VMs"),
		})

		large = append(large, probe{
			p.Node, k3s.FetchInPod(p.Name, next.Address, k3s.LargeFile),
			fmt.Sprintf("small packets pass from the pod on %s to the pod on %s, but packets of %d bytes do not\n", next.Node, p.Node, mtu) +
				"the path between these nodes has a smaller MTU than their network interfaces",
			remediation.Edit("networks.NAME.mtu", "", "set networks.NAME.mtu to the smallest MTU between the hosts, or raise that MTU on their bridges and switches"),
		})

		// A DNS query that stays on its Node does not cross the VXLAN.
		fix := remediation.Manual("allow UDP between the pods; if it is allowed, suspect wrong checksums, and try in each guest: ethtool -K flannel.1 tx-checksum-ip-generic off")
		if p.Node == dnsNode {
			fix = remediation.Manual("check that no firewall in the guest's image blocks the networks of pods and Services")
		}
		dns = append(dns, probe{
			p.Node, k3s.ResolveInPod(p.Name, service),
			fmt.Sprintf("pods reach each other, but the pod on %s cannot resolve %s through the DNS Service\nCoreDNS is ready, on %s", p.Node, service, dnsNode),
			fix,
		})
	}
	return slices.Concat(small, large, dns)
}

// runWithRetries runs a command until it succeeds, or its attempts are used up.
func (k Kubectl) runWithRetries(ctx context.Context, args []string) ([]byte, error) {
	for attempt := 1; ; attempt++ {
		out, err := k.run(ctx, nil, args)
		if err == nil || attempt == attempts {
			return out, err
		}
		if !sleep.For(ctx, time.Second) {
			return nil, ctx.Err()
		}
	}
}
