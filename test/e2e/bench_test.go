//go:build e2e && bench

package e2e

import (
	"fmt"
	"testing"
	"time"
)

// The whole of hosts add, on machines with a real systemd, sshd and dpkg; their network
// is this machine's memory. The time depends on the machine, so it has no bound.
func TestBenchHostsAdd(t *testing.T) {
	s := newSite(t, 2)
	pack := s.pack("1.0")
	s.mustHlctl("init", "homelab", "--controller", "c1@"+s.machines[0].address, "--out", s.path("home", "homelab.yaml"))
	for i, what := range []string{"of the first host, with the controller", "of another host"} {
		began := time.Now()
		s.add(s.machines[i], pack...)
		fmt.Printf("%-6s  hosts add %s: %.1f s\n", "", what, time.Since(began).Seconds())
	}
}
