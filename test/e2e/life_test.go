//go:build e2e

package e2e

import (
	"slices"
	"strings"
	"testing"
)

// The etcd of test/years is a model, so this life checks the same promise on real members. Each server is taken down in turn.
func TestShortLifeKeepsTheQuorumAndEachWrite(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	l.spec = l.withShortTimeouts(l.spec)
	l.mustApply(l.spec, 0)
	servers := []string{"k3s-1", "k3s-2", "k3s-3"}
	cluster := l.openEtcd("k3s-1")
	checkQuorum := l.watchQuorumOf(1, 2, 3)
	stopWriting := keepWriting(cluster.clientFor(1), cluster.clientFor(2), cluster.clientFor(3))

	for _, event := range []struct{ fault, command, killsAt string }{
		{command: "guests restart k3s-1 k3s-2"},
		{fault: "guest-crash k3s-3", command: "guests start k3s-3"},
		{command: "k3s rejoin k3s-2"},
		{command: "guests restart k3s-3", killsAt: "start/"},
		{command: "guests recreate k3s-1"},
		{command: "hosts reboot pve2"},
	} {
		t.Logf("%+v", event)
		if kind, target, hasFault := strings.Cut(event.fault, " "); hasFault {
			l.fault(kind, target)
		}

		if event.killsAt == "" {
			l.mustDo(0, strings.Fields(event.command)...)
		} else {
			l.killIn(event.killsAt, startOfStep(event.killsAt), l.aimAt("", "controller"), strings.Fields(event.command)...)
		}
		l.awaitEndOfGoal()
		l.awaitHealthyAfterElection(servers...)
	}

	checkQuorum()
	acknowledged := stopWriting()
	for n := range servers {
		l.mustHaveWrites(cluster.clientFor(n+1), slices.Clone(acknowledged))
	}
	l.mustChangeNothing(l.spec)
}
