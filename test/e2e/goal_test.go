//go:build e2e

package e2e

import (
	"slices"
	"strings"
	"testing"
)

// hlctl is killed at the first event of a restore, before any member is touched, and the controller does both parts alone.
// Then the controller is killed in part 1 of another restore, and a server crashes.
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
	out := restore.wait()
	out.mustExit(t, -1)
	if out.summary != nil {
		t.Fatalf("out.summary = %v, want nil\n%s", out.summary, out)
	}

	r := l.hlctl("runs", "follow")
	r.mustExit(t, 0)
	r.wantStdout(t, "run 4 by", ": done in ")
	l.mustBeHealthy(names(3)...)
	l.mustHaveBeenTold("photos", "3000")
	l.mustChangeNothing(spec)

	l.tellEtcd("photos", "none")
	l.restoreThroughAKill(spec, func(e eventDoc) bool { return e.Kind == "step-done" && strings.HasPrefix(e.Step, "clean/") }, func() { l.fault("guest-crash", "k3s-2") })
}

// restoreThroughAKill kills the controller at the first event of a restore for which is returns true, calls meanwhile, and
// waits until the next controller has finished the restore with no command.
func (l *lab) restoreThroughAKill(spec string, is func(eventDoc) bool, meanwhile func()) {
	l.t.Helper()
	l.killIn("of the restore", is, func(*applying) func(eventDoc) {
		return func(eventDoc) {
			l.fault("controller-kill", "controller-1")
			meanwhile()
		}
	}, "k3s", "restore", "before", "-f", spec, "--confirm", "homelab")
	l.mustSay(l.hlctl("status"), 0, "will resume automatically")
	l.eventually("the restore ends by itself", func() (bool, string) {
		r := l.hlctl("doctor")
		return r.exit == 0 && !strings.Contains(l.hlctl("status").stdout, "is in progress"), r.stdout
	})
	l.mustBeHealthy(names(3)...)
	l.mustHaveBeenTold("photos", "3000")
	l.mustChangeNothing(spec)
}

func TestARestoreEndsWhereverTheControllerIsKilled(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 3})
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)
	l.tellEtcd("photos", "3000")
	l.mustDo(0, "k3s", "snapshot", "--name", "before")
	var verbs []string
	for _, step := range l.mustDo(0, "k3s", "restore", "before", "-f", spec, "--confirm", "homelab").steps() {
		if verb, _, _ := strings.Cut(step, "/"); !slices.Contains(verbs, verb) {
			verbs = append(verbs, verb)
		}
	}
	for _, verb := range verbs {
		t.Log("killed at the start of", verb)
		l.tellEtcd("photos", "none")
		l.restoreThroughAKill(spec, func(e eventDoc) bool { return e.Kind == "step-started" && strings.HasPrefix(e.Step, verb+"/") }, func() {})
	}
}
