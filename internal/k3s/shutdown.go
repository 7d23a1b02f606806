package k3s

import (
	_ "embed"
	"strings"
	"time"

	"github.com/homeiac/homelab/internal/sys/sh"
)

// A kubelet can delay its guest's shutdown through logind, and stop the pods by priority meanwhile. The shutdown hook
// sets that up. It runs before each start of k3s, and not once at the join, because users can add a setting of their
// own at any time, and the kubelet does not start with both.

// The grace period that the shutdown hook sets for applications, and the sum of all.
const (
	ApplicationShutdownTime = 30 * time.Second
	PodShutdownTime         = 50 * time.Second
)

// The lowest priorities of the pods that stop after the applications.
const (
	StoragePriority  = 1_000_000_000 // that of Longhorn
	CriticalPriority = 2_000_000_000
)

// MaxGracePeriod limits the grace period of a pod that a host agent stops without a drain.
const MaxGracePeriod = 5 * time.Minute

// RuntimeUnit runs containerd while a host agent stops pods without k3s.
const RuntimeUnit = "hl-containerd"

// GracefulStopScript stops k3s before its guest shuts down, because a clean stop disturbs the other nodes less. It
// leaves the units enabled.
//
// It leaves k3s running if the kubelet waits for the shutdown, because other Nodes then take its pods at once; see
// KubeletStopsPods. systemd then stops k3s after the pods and before the network, so etcd leaves just as cleanly.
var GracefulStopScript = scriptEnv + FindUnits + sh.WithArgs(gracefulStopSh, "unless-kubelet")

// StopUnitsScript is GracefulStopScript without that exception.
var StopUnitsScript = scriptEnv + FindUnits + sh.WithArgs(gracefulStopSh, "always")

//go:embed scripts/graceful-stop.sh
var gracefulStopSh string

// KubeletStopsPods reports whether the output of GracefulStopScript says that it has left k3s running.
func KubeletStopsPods(out []byte) bool {
	return strings.HasSuffix(strings.TrimSpace(string(out)), "kubelet")
}
