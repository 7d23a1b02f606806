package podnet

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// startTimeout is how long pods may take to become ready, with the pull of their image.
const startTimeout = 3 * time.Minute

// awaitPods waits until the command list prints that many ready pods, and returns those. Otherwise it returns the
// result of the check. what names the pods for people.
func (k Kubectl) awaitPods(ctx context.Context, what string, list []string, want int) ([]k3s.PodState, *Result) {
	var ready, waiting []k3s.PodState
	var unpulled int
	var err error
	wait.Until(ctx, time.Second, startTimeout, func() bool {
		ready, waiting, err = k.listPods(ctx, list)
		unpulled = slices.IndexFunc(waiting, func(p k3s.PodState) bool { return p.Reason == "ImagePullBackOff" })
		return len(ready) >= want || unpulled >= 0
	})

	switch {
	case len(ready) >= want:
		return ready, nil
	case unpulled >= 0:
		return nil, imagePullResult(what, waiting[unpulled].Node, waiting[unpulled].Message)
	case ctx.Err() != nil:
		return nil, kubectlFailureResult("wait for "+what, ctx.Err())
	case err != nil:
		return nil, kubectlFailureResult("look for "+what, err)
	case len(waiting) == 0:
		return nil, &Result{Failed, fmt.Sprintf("%s does not exist after %.0f minutes", what, startTimeout.Minutes()), remediation.Manual("look for the cause in the log of k3s")}
	default:
		return nil, k.notReadyResult(ctx, what, waiting[0])
	}
}

func (k Kubectl) listPods(ctx context.Context, list []string) (ready, waiting []k3s.PodState, err error) {
	out, err := k.run(ctx, nil, list)
	if err != nil {
		return nil, nil, err
	}
	pods, err := k3s.ParsePods(out)
	for _, p := range pods {
		if p.Ready && p.Address.IsValid() {
			ready = append(ready, p)
		} else {
			waiting = append(waiting, p)
		}
	}
	return ready, waiting, err
}

// notReadyResult returns the result for a pod that was not ready before the timeout.
func (k Kubectl) notReadyResult(ctx context.Context, what string, p k3s.PodState) *Result {
	warnings, _ := k.run(ctx, nil, k3s.PodWarnings(p.Namespace, p.Name)) // without them, the pod's state is still a cause
	detail := p.Message + " " + string(warnings)
	// The pull of the sandbox's image shows in no state of the pod.
	if strings.Contains(strings.ToLower(detail), "failed to pull") {
		return imagePullResult(what, p.Node, detail)
	}
	text := fmt.Sprintf("%s is not ready after %.0f minutes: %s\n%s", onNode(what, p.Node), startTimeout.Minutes(), p.Reason, oneLine(detail))
	return &Result{Failed, strings.TrimSpace(text), remediation.Manual("check that the nodes have free memory and disk space, and that no firewall blocks the pod network")}
}

func imagePullResult(what, node, message string) *Result {
	text := fmt.Sprintf("an image for %s cannot be pulled\n%s", onNode(what, node), oneLine(message))
	return &Result{Skipped, strings.TrimSpace(text), remediation.Manual("let the guests reach the registry of that image")}
}

// onNode names a pod with its Node, if it has one.
func onNode(what, node string) string {
	if node == "" {
		return what
	}
	return what + " on " + node
}
