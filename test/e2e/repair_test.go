//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

func TestRepairFollowsThePolicy(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.applyChanges(withTimeout("unwellAfter", "3s"), withGuestKeys("k3s-2", doc{"onUnhealthy": "repair"}))

	l.stage("k3s of the only server is restarted", repairRestartsK3s)
	l.stage("a VM is started or reset", repairKeepsTheVM)
	l.stage("a fault of SSH is only reported", repairIgnoresSSH)
	l.stage("report waits for the guest's name", repairNeedsAName)
	l.stage("heal repairs after a pause", repairRunsUnattended)
}

func repairRestartsK3s(l *lab) {
	l.inGuest("k3s-1", "systemctl stop k3s")
	a := l.mustSettleInOneApply(l.spec, guestNames(2)...)
	l.mustBegin(a, "restart/pve1/k3s-1")
	l.mustReport(a, "k3s log")
}

func repairKeepsTheVM(l *lab) {
	before := l.identityOf("k3s-2")
	l.fault("guest-stop", "k3s-2")
	l.mustSay(l.hlctl("apply", "-f", l.spec, "--yes"), 0, "k3s-2 started")
	l.mustBeHealthy(guestNames(2)...)

	l.fault("guest-hang", "k3s-2")
	l.mustSay(l.hlctl("exec", "k3s-2", "--", "true"), 255, "ssh at "+l.net+".102", "guest agent")
	l.mustBegin(l.converge(l.spec), "reset/pve2/k3s-2")
	l.mustBeHealthy(guestNames(2)...)
	before.mustBeUnchanged(l, "k3s-2")
}

func repairIgnoresSSH(l *lab) {
	for _, c := range []struct{ fault, advice string }{{"ssh-refuse", "hlctl exec k3s-2"}, {"ssh-wrong", "find the machine"}} {
		l.fault(c.fault, "k3s-2")
		l.awaitHealth("k3s-2", "unwell")
		l.mustRefuse(l.spec, "k3s-2", c.advice)
		l.fault(c.fault, "k3s-2", "off")
		l.mustBeHealthy(guestNames(2)...)
	}
}

func repairNeedsAName(l *lab) {
	before := l.identityOf("k3s-2")
	l.changeSpec(withGuestKeys("k3s-2", doc{"onUnhealthy": "report"}))
	l.fault("guest-stop", "k3s-2")
	l.mustRefuse(l.spec, "k3s-2", "onUnhealthy", "hlctl guests start k3s-2")
	l.mustReport(l.mustDo(1, "guests", "recreate", "k3s-2"), "--destroy k3s-2")

	l.mustDo(0, "apply", "-f", l.spec, "--destroy", "k3s-2")
	before.mustBeRecreated(l, "k3s-2", false)
	l.mustSay(l.hlctl("why", "k3s-2", "-o", "json"), 0, "qmstop by root@pam", "created VM 202")
}

func repairRunsUnattended(l *lab) {
	before := l.identityOf("k3s-2")
	l.applyChanges(withGuestKeys("k3s-2", doc{"onUnhealthy": "recreate"}), func(d doc) { d["heal"] = "auto" })
	l.hlctl("pause", "replacing", "the", "switch").mustExit(l.t, 0)
	l.fault("guest-stop", "k3s-2")
	l.mustRefuse(l.spec, "k3s-2", "replacing the switch", "hlctl resume")
	before.mustBeUnchanged(l, "k3s-2")

	l.hlctl("resume").mustExit(l.t, 0)
	l.eventually("heal starts a run", func() (bool, string) {
		runs := l.hlctl("runs").stdout
		return strings.Contains(runs, "heal"), runs
	})
	l.mustBeHealthy(guestNames(2)...)
	before.mustBeRecreated(l, "k3s-2", false)
	l.mustBeClean("k3s-1")
}
