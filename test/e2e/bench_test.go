//go:build e2e && bench

package e2e

import (
	"testing"
	"time"
)

// Each server is recreated in turn, so one of them is the leader.
func TestBenchWritesDuringRecreations(t *testing.T) {
	const bound = 12 * time.Second
	l := newSteadyLab(t, options{})
	l.applyChanges()
	cluster := l.openEtcd("k3s-1")

	endWatch := watchQuorum(cluster.clientFor(1), cluster.clientFor(2), cluster.clientFor(3))
	for _, server := range guestNames(3) {
		l.mustDo(0, "guests", "recreate", server)
	}
	saw := endWatch()

	l.mustHaveKeptQuorum(saw)
	t.Logf("longest pause between etcd writes: %v (bound %v)", saw.longestPause, bound)
	if saw.longestPause > bound {
		t.Fail()
	}
}
