package spec

import (
	"time"

	"github.com/homeiac/homelab/internal/k3s"
)

// minShutdownTimeout is the time for a node's pods, and a little for k3s and its system.
const minShutdownTimeout = k3s.PodShutdownTime + 10*time.Second

// warnOfShortShutdown warns of a node whose power Proxmox may cut while its pods are still terminating.
func (c *guestChecker) warnOfShortShutdown(e guestEntry) {
	down := e.guest.Startup.Down
	if e.guest.K3s != nil && down != nil && time.Duration(*down)*time.Second < minShutdownTimeout {
		c.warn(e.nodeAt("startup"), joinPath(e.path, "startup"), "Proxmox forces the VM off after %d s, but its pods may need %.0f s to terminate; set down to %.0f or more",
			*down, k3s.PodShutdownTime.Seconds(), minShutdownTimeout.Seconds())
	}
}
