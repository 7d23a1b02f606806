// Package podnet is the row "pod network" of hlctl selftest. Nodes can be Ready while their pods cannot reach each other,
// so it starts a pod on each Node and tests small packets, full-size packets, and DNS.
//
// It only runs kubectl commands. The caller provides the cluster, and access to one of its servers.
package podnet

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
)

// Kubectl runs `k3s kubectl ARGS` as root on a server, and returns stdout. A non-zero exit is an error that has stderr's text.
type Kubectl func(ctx context.Context, stdin []byte, args ...string) ([]byte, error)

// Verdict is how a check ended.
type Verdict int

// The verdicts.
const (
	Passed Verdict = iota
	Failed
	Skipped
)

// Result is the outcome of Check.
type Result struct {
	Verdict Verdict
	// Text is one or two plain lines: what was shown, the cause, or the reason for a skip.
	Text string
	Fix  remediation.Fix
}

// callTimeout bounds one kubectl command.
const callTimeout = 30 * time.Second

// Check tries the pod network between nodes. Each pod talks to that of the next Node, and the last to the first. Check
// deletes its pods, also when ctx has ended.
func Check(ctx context.Context, kubectl Kubectl, nodes []string) Result {
	if len(nodes) < 2 {
		return Result{Verdict: Skipped, Text: "requires two nodes"}
	}
	return kubectl.withTestPods(ctx, func(image, dnsNode string) Result { return kubectl.startPodsAndProbe(ctx, nodes, image, dnsNode) })
}

// CheckClaim starts a pod that writes into the test claim, and deletes that pod again.
func CheckClaim(ctx context.Context, kubectl Kubectl, node string) Result {
	return kubectl.withTestPods(ctx, func(image, _ string) Result {
		manifest, args := k3s.CreateClaimPod(node, image)
		if _, err := kubectl.run(ctx, manifest, args); err != nil {
			return *kubectlFailureResult("create a pod on "+node, err)
		}
		_, stop := kubectl.awaitPods(ctx, "the pod with a claim", k3s.ListTestPods(), 1)
		return *cmp.Or(stop, &Result{Verdict: Passed})
	})
}

// withTestPods calls test once the cluster can run test pods, and deletes those afterwards.
func (k Kubectl) withTestPods(ctx context.Context, test func(image, dnsNode string) Result) Result {
	dns, stop := k.awaitPods(ctx, "CoreDNS", k3s.ListDNSPods(), 1)
	if stop != nil {
		return *stop
	}

	helper, err := k.run(ctx, nil, k3s.GetHelperPod())
	if err != nil {
		return *kubectlFailureResult("look for k3s's busybox", err)
	}
	image := k3s.ParseBusybox(helper)
	if image == "" {
		return Result{Verdict: Skipped, Text: "cannot determine k3s's busybox image, because the cluster has no local-storage"}
	}

	result := test(image, dns[0].Node)
	if _, err := k.run(context.WithoutCancel(ctx), nil, k3s.DeleteTestPods()); err != nil && result.Verdict == Passed {
		return *kubectlFailureResult("delete the test pods", err)
	}
	return result
}

// startPodsAndProbe starts the pods, and tries the network between them.
func (k Kubectl) startPodsAndProbe(ctx context.Context, nodes []string, image, dnsNode string) Result {
	for i, node := range nodes {
		// The API lists by name, so the pods come back in the order of nodes.
		manifest, args := k3s.CreateTestPod(fmt.Sprintf("hl-selftest-%03d", i+1), node, image)
		if _, err := k.run(ctx, manifest, args); err != nil {
			return *kubectlFailureResult("create a pod on "+node, err)
		}
	}
	pods, stop := k.awaitPods(ctx, "the test pod", k3s.ListTestPods(), len(nodes))
	if stop != nil {
		return *stop
	}
	return k.tryNetwork(ctx, pods, dnsNode)
}

func (k Kubectl) run(ctx context.Context, stdin []byte, args []string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return k(ctx, stdin, args...)
}

// kubectlFailureResult returns the result for a kubectl command that failed. The result says nothing about the pod network.
func kubectlFailureResult(what string, err error) *Result {
	return &Result{Failed, "cannot " + what + ": " + oneLine(err.Error()), remediation.Manual("look for that error in the log of k3s, and run the test again")}
}

// oneLine shortens a message of the cluster.
func oneLine(text string) string {
	return fmt.Sprintf("%.300s", strings.Join(strings.Fields(text), " "))
}
