package k3s

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

const (
	evictionRetry = 5 * time.Second // as in kubectl
	deletionPoll  = 200 * time.Millisecond
)

// drainedPod is the progress of a drain with one pod.
type drainedPod struct {
	*pod
	retryAt time.Time
	evicted bool
}

// drain does what kubectl drain does after it has cordoned the Node. It lists the pods once, and does not wait for replacement pods.
// An error ends the attempts for that pod only.
func (k *kube) drain(ctx context.Context, node string) error {
	left, err := k.podsToDrain(ctx, node)
	if err != nil {
		return err
	}

	began := time.Now()
	var failures []error
	for {
		var waiting []*drainedPod
		for _, p := range left {
			gone, err := k.drainPod(ctx, p)
			switch {
			case err != nil:
				failures = append(failures, p.drainError(err.Error()))
			case gone:
				k.c.Printf("pod/%s evicted\n", p.Meta.Name)
			case k.timeout > 0 && time.Since(began) >= k.timeout:
				failures = append(failures, p.drainError("global timeout reached: "+k.timeout.String()))
			default:
				waiting = append(waiting, p)
			}
		}

		left = waiting
		if len(left) == 0 {
			break
		}
		if !sleep.For(ctx, deletionPoll) {
			return ctx.Err()
		}
	}

	if len(failures) > 0 {
		return fmt.Errorf("unable to drain node %q due to error: %w, continuing command", node, errors.Join(failures...))
	}
	k.c.Printf("node/%s drained\n", node)
	return nil
}

// podsToDrain returns the pods of a Node, except mirror pods and those of DaemonSets.
func (k *kube) podsToDrain(ctx context.Context, node string) ([]*drainedPod, error) {
	pods, err := fetchObject[list[*pod]](ctx, k, "/api/v1/pods?fieldSelector="+url.QueryEscape("spec.nodeName="+node))
	var drained []*drainedPod
	for _, p := range pods.Items {
		_, mirror := p.Meta.Annotations["kubernetes.io/config.mirror"]
		daemon := slices.ContainsFunc(p.Meta.Owners, func(o owner) bool { return o.Controller && o.Kind == "DaemonSet" })
		if !mirror && !daemon {
			drained = append(drained, &drainedPod{pod: p})
		}
	}
	return drained, err
}

// drainPod evicts a pod if an attempt is due, and reports whether the pod is gone.
func (k *kube) drainPod(ctx context.Context, p *drainedPod) (gone bool, err error) {
	if time.Now().Before(p.retryAt) {
		return false, nil
	}

	if !p.evicted {
		k.c.Printf("evicting pod %s\n", p.Meta.key())
		_, err := k.call(ctx, http.MethodPost, p.path()+"/eviction", eviction{Meta: meta{Name: p.Meta.Name}})
		if api, ok := errors.AsType[*apiError](err); ok && api.Code == http.StatusTooManyRequests {
			fmt.Fprintf(k.c.Stderr, "error when evicting pods/%q -n %q (will retry after %s): %s\n", p.Meta.Name, p.Meta.Namespace, evictionRetry, api.Message)
			p.retryAt = time.Now().Add(evictionRetry)
			return false, nil
		}
		if err != nil && !hasCode(err, http.StatusNotFound) {
			return false, err
		}
		p.evicted = true
	}

	text, err := k.call(ctx, http.MethodGet, p.path(), nil)
	if hasCode(err, http.StatusNotFound) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	current, err := decode[namedObject](text)
	return current.Meta.UID != p.Meta.UID, err
}

func (p *drainedPod) drainError(cause string) error {
	if p.evicted {
		return fmt.Errorf("error when waiting for pod %q in namespace %q to terminate: %s", p.Meta.Name, p.Meta.Namespace, cause)
	}
	return fmt.Errorf("error when evicting pods/%q -n %q: %s", p.Meta.Name, p.Meta.Namespace, cause)
}
