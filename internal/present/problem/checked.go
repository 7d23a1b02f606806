package problem

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/text/human"
)

// CheckedParts names the parts of the reachable hosts that have given a verdict, good or bad. It returns "" if there is none.
func CheckedParts(hosts ...*homelabv1.HostStatus) string {
	counts := map[string]int{}
	for _, h := range hosts {
		if !IsReachable(h) {
			continue
		}

		health := h.GetObservation().GetHealth()
		for _, pool := range health.GetPools() {
			switch {
			case pool.GetMd():
				counts["md array"]++
			case !pool.GetUnchecked() || pool.GetSuspended():
				counts["ZFS pool"]++
			}
		}
		counts["disk"] += len(health.GetDisks())
		if health.GetCpu() != nil {
			counts["CPU sensor"]++
		}
		if health.GetKernelLogRead() {
			counts["kernel log"]++
		}
	}

	var parts []string
	for _, noun := range []string{"ZFS pool", "md array", "disk", "CPU sensor", "kernel log"} {
		if counts[noun] > 0 {
			parts = append(parts, countWithNoun(counts[noun], noun))
		}
	}
	return human.Enumerate(parts)
}
