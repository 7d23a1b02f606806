// Package onboot says how long Proxmox may take to start the VMs and containers that start with their host. The package is pure.
package onboot

import (
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	// Grace is how long after its boot a host gets to start VMs by itself, apart from their delays.
	Grace = 5 * time.Minute
	// timePerStart is added for each VM, because Proxmox starts the VMs one after the other.
	timePerStart = 10 * time.Second
)

// Timeout returns how long after its boot a host should have started them all. delays has the start delay (startup: up=) of each.
func Timeout(o *homelabv1.Observation, delays []time.Duration) time.Duration {
	timeout := Grace + time.Duration(o.GetOnbootDelaySeconds())*time.Second
	for _, delay := range delays {
		timeout += delay + timePerStart
	}
	return timeout
}
