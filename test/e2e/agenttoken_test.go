//go:build e2e

package e2e

import "testing"

func TestAgentTokenSurvivesJoinRotationAndRestore(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 4})
	all := l.withShortTimeouts(l.spec)
	all = l.writeEditedSpec(all, func(d doc) {
		own := doc{"path": "/etc/rancher/k3s/config.yaml.d/own.yaml", "content": "agent-token: zebra\n"}
		at(d, "guests", "k3s-1")["cloudInit"] = doc{"write_files": []doc{own}}
	})
	l.mustApply(l.writeEditedSpec(all, func(d doc) { d["guests"] = doc{"k3s-1": at(d, "guests", "k3s-1")} }), 0)
	mustHaveIt := func() {
		t.Helper()
		l.restartTwice(guestNames(3)...)
		l.mustBeHealthy(guestNames(4)...)
		l.inGuest("k3s-2", "grep -q ::node:zebra /var/lib/rancher/k3s/server/agent-token")
		l.inGuest("k3s-4", "grep -q ::node:zebra /etc/rancher/k3s/token")
		l.mustChangeNothing(all)
	}
	l.mustApply(all, 0)
	mustHaveIt()

	// k3s-2 restarts before it has the new token.
	l.inGuest("k3s-1", "k3s token rotate --new-token=other")
	l.inGuest("k3s-2", "! systemctl restart k3s")
	l.eventually("apply repairs k3s-2", func() (bool, string) {
		r := l.hlctl("apply", "-f", all, "--yes")
		return r.exit == 0, r.String()
	})
	mustHaveIt()

	l.mustDo(0, "k3s", "snapshot", "--name", "before")
	l.mustDo(0, restoreBefore...)
	mustHaveIt()
}
