package guest

import (
	"testing"
)

// switchBinary gives a server another binary, and restarts it. It returns the exit code of the restart.
func (g *testGuest) switchBinary(version string) int {
	g.t.Helper()
	_, code := g.run("echo '#!hl-lab-k3s " + version + "' | sudo tee /usr/local/bin/k3s && sudo systemctl restart k3s")
	return code
}

func TestEtcd37DoesNotRunBesideAnEarly36(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	a := l.newGuest(1, "a").start().waitForBoot().mustInstall("server", "cluster-init: true\ntoken: secret\n")
	b := l.newGuest(2, "b").start().waitForBoot().mustInstall("server", "server: https://"+a.addr+":6443\ntoken: secret\n")

	if code := b.switchBinary("v1.37.1+k3s1"); code == 0 {
		t.Fatal("the upgrade succeeded, want a failure")
	}
	b.wantInOutput("sudo journalctl -u k3s -o cat", 0, "needs 3.6.11 or later on all members, and a runs "+testVersion)
}
