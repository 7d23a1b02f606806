//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// The only server gets a broken cloudInit, and its old disk back. Then it and its agent get a good one in one command, though
// the controller is killed twice. The cluster keeps its data throughout, and the agent its k3s.
func TestTheOnlyServerGetsANewSystemAndKeepsItsCluster(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 2})
	spec := l.hasty(l.spec, oneServer)
	l.mustApply(spec, 0)
	l.tellEtcd("photos", "3000")
	with := func(cloudInit doc) string {
		return l.edited(spec, func(d doc) { at(d, "defaults")["cloudInit"] = cloudInit })
	}

	l.mustApply(with(doc{"runcmd": []string{"exit 1"}}), 0)
	l.mustTell(l.mustDo(3, "guests", "recreate", "k3s-1", "--destroy", "k3s-1"), "cloud-init failed")
	l.mustSay(l.hlctl("status"), 0, "has not finished", "hlctl guests undo k3s-1")
	l.mustDo(0, "guests", "undo", "k3s-1")
	l.inGuest("k3s-1", "! k3s kubectl get nodes | grep SchedulingDisabled")
	l.mustHaveBeenTold("photos", "3000")

	good := with(doc{"write_files": []doc{{"path": "/etc/marker", "content": "x"}}})
	l.mustApply(good, 0)
	l.tellEtcd("photos", "3001")
	l.finishThroughAKill("destroy/", names(2), "guests", "recreate", "k3s-1", "--destroy", "k3s-1")
	l.mustHaveBeenTold("photos", "3001")
	l.inGuest("k3s-1", "test -e /etc/marker")
	l.inGuest("k3s-2", "test ! -e /etc/marker")

	better := with(doc{"write_files": []doc{{"path": "/etc/better", "content": "x"}}})
	l.mustApply(better, 0)
	l.mustSay(l.hlctl("status"), 0, "2 guests with changes that need a recreation: k3s-1 and k3s-2")
	l.tellEtcd("photos", "3002")
	l.finishThroughAKill("restore/", names(2), "guests", "recreate", "--outdated", "--destroy", "k3s-1")
	l.mustHaveBeenTold("photos", "3002")
	for _, guest := range names(2) {
		l.inGuest(guest, "test -e /etc/better")
	}
	l.mustChangeNothing(better)
}

// finishThroughAKill kills the controller when a step starts, and waits until the next one has finished with no command.
func (l *lab) finishThroughAKill(step string, guests []string, args ...string) {
	l.t.Helper()
	l.killIn("of "+step, func(e eventDoc) bool { return e.Kind == "step-started" && strings.HasPrefix(e.Step, step) }, func(*applying) func(eventDoc) {
		return func(eventDoc) { l.fault("controller-kill", "controller-1") }
	}, args...)
	l.eventually("the command ends by itself", func() (bool, string) {
		status := l.hlctl("status").stdout
		goesOn := strings.Contains(status, "is in progress") || strings.Contains(inOneLine(status), "will resume automatically")
		return !goesOn && l.hlctl("doctor").exit == 0, status
	})
	l.mustBeHealthy(guests...)
}
