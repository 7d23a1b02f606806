//go:build bench

package gossip

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/link/pki"
)

// TestBenchDetection measures gossip's share of the time until a dead host is shown as unreachable. With five hosts and a
// controller, one host loses power, and the time runs until all other peers know. The result helps to choose the timings.
// make bench measures the whole time in a lab instead.
func TestBenchDetection(t *testing.T) {
	const rounds = 20
	n := newSubnet(t)
	all := []*process{n.start(10, pki.RoleController, "controller-1")}
	for i := 1; i <= 5; i++ {
		all = append(all, n.start(i, pki.RoleAgent, fmt.Sprintf("pve%d", i)))
	}
	for _, p := range all {
		p.waitForPeers(t, "all", allAlive(5))
	}

	var took []time.Duration
	for range rounds {
		off := all[5]
		start := time.Now()
		off.cable.cut.Store(true)
		for _, p := range all[:5] {
			p.waitForPeers(t, "pve5 silent", peerIsDead("pve5"))
		}
		took = append(took, time.Since(start))

		off.stopGracefully(t)
		all[5] = n.start(5, pki.RoleAgent, "pve5")
		for _, p := range all {
			p.waitForPeers(t, "all again", allAlive(5))
		}
	}

	slices.Sort(took)
	median, worst := took[rounds/2], took[rounds-1]
	fmt.Printf("gossip: host off -> known to all, 5 hosts, %d times: median %.1f s (bound 3), worst %.1f s (bound 5)\n",
		rounds, median.Seconds(), worst.Seconds())
	if median > 3*time.Second {
		t.Errorf("median = %v, want at most 3s", median)
	}
	if worst > 5*time.Second {
		t.Errorf("worst = %v, want at most 5s", worst)
	}
}

func TestBenchUnnoticedRestart(t *testing.T) {
	took := restartUnnoticed(t)
	fmt.Printf("gossip: a controller that has restarted unnoticed knows the agents after %.1f s (bound 5)\n", took.Seconds())
	if took > 5*time.Second {
		t.Errorf("duration = %v, want at most 5s", took)
	}
}
