package k3s

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/sys/sleep"
)

// A Node keeps the status that a kubelet gave it last: through a restart of k3s, and in a snapshot.

// kubeletFlags are the flags that the lab's kubelet knows.
var kubeletFlags = []string{
	"max-pods", "protect-kernel-defaults", "eviction-hard", "eviction-soft", "system-reserved", "kube-reserved", "feature-gates", "config", "v",
	"image-gc-high-threshold", "image-gc-low-threshold", "node-status-update-frequency", "allowed-unsafe-sysctls", "cloud-provider", "resolv-conf",
	"container-log-max-size", "container-log-max-files", "streaming-connection-idle-timeout", "tls-cipher-suites", "fail-swap-on",
}

// start simulates the time before the kubelet's first report. k3s tells systemd that it is ready before its kubelet runs, and
// exits when the kubelet does. The delay is skipped if the Node has no old status that could mislead a reader.
// exit is the kubelet's error about its configuration files, or nil.
func (k *kubelet) start(ctx context.Context, ready func(), exit error) error {
	for _, arg := range k.cfg["kubelet-arg"] {
		if name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "="); !slices.Contains(kubeletFlags, name) {
			exit = fmt.Errorf("kubelet exited: failed to parse kubelet flag: unknown flag: --%s", name)
		}
	}
	if _, code, _ := k.call(ctx, http.MethodGet, "/api/v1/nodes/"+k.name, nil); code != http.StatusOK && exit == nil {
		return nil
	}
	ready()
	if !sleep.For(ctx, ms(k.o.Settings().HeartbeatMs)) {
		return ctx.Err()
	}
	return exit
}

// restoreLeases has the Nodes of a snapshot count as Ready for one more grace period.
func (s *store) restoreLeases(ctx context.Context) error {
	leases, err := s.leases(ctx)
	if err != nil {
		return err
	}

	for name, l := range leases {
		l.Restored = time.Now().UTC()
		b, err := json.Marshal(l)
		if err != nil {
			return err
		}
		if _, err := s.c.Put(ctx, leasesKey+name, string(b)); err != nil {
			return err
		}
	}
	return nil
}

func (s *server) getLease(r *http.Request) (any, error) {
	name := r.PathValue("name")
	leases, err := s.store().leases(r.Context())
	if err == nil && leases[name] == nil {
		err = errMissing
	}
	if err != nil {
		return nil, err
	}

	return map[string]any{
		"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": meta{Name: name, Namespace: "kube-node-lease"},
		"spec": map[string]any{"holderIdentity": name, "renewTime": leases[name].Renew},
	}, nil
}
