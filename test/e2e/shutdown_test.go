//go:build e2e

package e2e

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// A node's kubelet ends the pods when homelab or Proxmox shuts it down. A node from before the hook gets it with
// its next restart. The hook yields to a setting of the user's, and goes with k3s.
func TestShutdownStopsPodsInOrder(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.mustApply(l.spec, 0)

	const (
		folder = "/var/lib/rancher/k3s/agent/etc/kubelet.conf.d"
		files  = folder + "/50-homelab.conf /etc/systemd/logind.conf.d/zz-homelab.conf"
		hook   = "/var/lib/hl/k3s-shutdown.sh /etc/systemd/system/k3s*.service.d/hl-shutdown.conf"
	)
	mustHave := func(guest, paths string, want int) {
		t.Helper()
		if got := l.output(guest, "ls "+paths+" 2>/dev/null || :"); len(strings.Fields(got)) != want {
			t.Errorf("%s should have %d of our files, and has: %s", guest, want, got)
		}
	}
	inhibits := func(guest string) bool { return strings.Contains(l.output(guest, "systemd-inhibit --list"), "kubelet") }
	ordered := func(guest string) int {
		return strings.Count(l.output(guest, "journalctl -o cat"), "killing pods from priority 1000000000")
	}

	l.inGuest("k3s-2", "rm "+files+" "+hook)
	l.restartK3s("k3s-2", "k3s-agent")
	l.mustBeHealthy(guestNames(2)...)
	l.mustChangeNothing(l.spec)
	if !inhibits("k3s-1") {
		t.Error("the kubelet of the new node does not delay a shutdown")
	}
	if inhibits("k3s-2") {
		t.Error("the kubelet of the old node delays a shutdown before its restart")
	}

	l.mustDo(0, "guests", "restart", "k3s-2")
	l.mustDo(0, "guests", "restart", "k3s-2")
	if n := ordered("k3s-2"); n != 1 {
		t.Errorf("%d of the old member's two restarts ended its pods in order, want the second", n)
	}

	l.qm("pve1", "shutdown", "201")
	l.mustApply(l.spec, 0)
	if n := ordered("k3s-1"); n != 1 {
		t.Errorf("Proxmox's shutdown ended the pods in order %d times", n)
	}

	// The user's own setting comes first in the guest, and then through the Spec. It is longer than ours.
	const own = "mkdir -p /etc/systemd/logind.conf.d; printf '[Login]\\nInhibitDelayMaxSec=90\\n' >/etc/systemd/logind.conf.d/z-own.conf; echo 'shutdownGracePeriod: 90s' >"
	l.inGuest("k3s-2", own+folder+"/60-own.conf")
	l.restartK3s("k3s-2", "k3s-agent")
	mustHave("k3s-2", files, 0)
	l.inGuest("k3s-2", "mv "+folder+"/60-own.conf /etc/own.yaml")
	l.restartK3s("k3s-2", "k3s-agent")
	mustHave("k3s-2", files, 2)

	l.inGuest("k3s-1", own+"/etc/own.yaml")
	l.mustBeHealthy(guestNames(2)...)
	l.mustApply(l.writeEditedSpec(l.spec, func(d doc) {
		at(d, "k3s")["servers"] = doc{"config": doc{"kubelet-arg": []string{"config=/etc/own.yaml"}}}
	}), 0)
	mustHave("k3s-1", files, 0)
	log := l.output("k3s-1", "journalctl -o cat -u k3s")
	if !inhibits("k3s-1") {
		t.Errorf("with the user's setting, the kubelet does not delay a shutdown:\n%s", log)
	}
	expect.Absent(t, log, "Cannot specify both")

	l.mustDo(0, "k3s", "remove", "k3s-2")
	l.mustDo(0, "guests", "restart", "k3s-2")
	mustHave("k3s-2", files+" "+hook, 0)
}
