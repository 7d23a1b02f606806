//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// hlctl is killed at the first event of a restore, before any member is touched. The controller does both parts alone.
func TestARestoreEndsWithoutHlctl(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)
	l.tellEtcd("photos", "3000")
	l.mustDo(0, "k3s", "snapshot", "--name", "before")
	l.tellEtcd("photos", "none")

	started := make(chan struct{})
	restore := l.startRun(l.config, func(e eventDoc) {
		if e.Kind == "run-started" && strings.HasPrefix(e.Text, "run 3 ") {
			close(started)
		}
	}, "k3s", "restore", "before", "-f", spec, "--confirm", "homelab")
	select {
	case <-started:
	case <-restore.done:
	}
	restore.kill()
	if out := restore.wait(); out.exit != -1 || out.summary != nil {
		t.Fatalf("hlctl was not killed during part 1\n%s", out)
	}

	if r := l.hlctl("runs", "follow"); r.exit != 0 || !strings.Contains(r.stdout, "run 4 by") || !strings.Contains(r.stdout, ": done in ") {
		t.Fatal(r)
	}
	l.mustBeHealthy(names(3)...)
	l.mustHaveBeenTold("photos", "3000")
	l.mustChangeNothing(spec)
}
