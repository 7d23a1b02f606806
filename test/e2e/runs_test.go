//go:build e2e

package e2e

import (
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// A qm that hangs keeps a run inside its step for as long as the test needs.
func TestRunIsExclusiveAndCanBeInterrupted(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1, controllers: 2})
	l.applyChanges(withoutCluster)

	l.stage("no controller starts a second run", runExcludesOthers)
	l.stage("Ctrl-C begins no new step", runStopsAtCtrlC)
}

// startStuckCreation adds a guest, and returns the apply once its qm hangs.
func (l *lab) startStuckCreation(guest string) *activeRun {
	l.t.Helper()
	l.changeSpec(withGuestKeys(guest, doc{"host": "pve1", "networks": []string{"lan"}, "clone": "full"}))
	l.fault("qm-hang", "pve1")

	started := make(chan struct{})
	signal := sync.OnceFunc(func() { close(started) })
	a := l.startApply(l.config, l.spec, func(e eventDoc) {
		if startOfStep("template/")(e) || startOfStep("create/")(e) {
			signal()
		}
	})
	select {
	case <-started:
	case <-a.done:
		l.t.Fatalf("nothing was created\n%s", a.wait())
	}
	return a
}

func runExcludesOthers(l *lab) {
	before := l.snapshotVMs("201")
	second := l.configForController(2)
	first := l.startStuckCreation("web")

	for _, other := range []*activeRun{
		l.startApply(second, l.spec, nil),
		l.startRun(second, nil, "guests", "delete", "k3s-1", "--destroy", "k3s-1"),
		l.startRun(l.config, nil, "guests", "delete", "k3s-1", "--destroy", "k3s-1"),
	} {
		refused := other.wait()
		refused.wantExit(l.t, 1)
		expect.Contains(l.t, refused.stderr, "another run", "admin")
	}

	l.fault("qm-hang", "pve1", "off")
	first.wait().mustExit(l.t, 0)
	l.mustBeConfiguredAs(before, "pve1/201")
}

func runStopsAtCtrlC(l *lab) {
	a := l.startStuckCreation("db")
	expect.NoError(l.t, "Signal", a.cmd.Process.Signal(syscall.SIGINT))
	out := a.wait()
	out.wantExit(l.t, 1)
	expect.Contains(l.t, out.stderr, "interrupted")
	expect.Equal(l.t, "summary", out.summary, nil)

	l.hlctl("runs").mustExit(l.t, 0) // the controller answers this after it has seen the cancellation
	l.fault("qm-hang", "pve1", "off")
	l.eventually("the run ends", func() (bool, string) {
		r := l.hlctl("runs")
		return strings.Contains(r.stdout, "interrupted"), r.String()
	})
	l.mustHave("db", "scsi0")
	l.mustHavePower("db", "stopped")

	l.mustSettleInOneApply(l.spec, "k3s-1", "web", "db")
	l.mustHaveNoIntent("pve1")
}

// exampleValidates checks that the documentation's example is valid except for its missing key file.
// That is a warning for validate, and an error for commands that act.
func exampleValidates(l *lab) {
	t := l.t
	emptyHome := []string{"env", "HOME=" + l.t.TempDir()}
	const example = "../../docs/examples/homelab.yaml"
	r := runIn(t, emptyHome, "hlctl", "validate", "-f", example)
	r.wantExit(t, 0)
	expect.Contains(t, r.stdout+r.stderr, "id_ed25519.pub")
	for _, command := range []string{"plan", "apply"} {
		r := runIn(t, emptyHome, "hlctl", "--config", l.config, command, "-f", example)
		r.wantExit(t, 1)
		r.wantStderr(t, "id_ed25519.pub")
	}
}
