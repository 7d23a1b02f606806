//go:build e2e

package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

// With the k3s API mute nobody knows who is a member, so nothing is changed, not
// even about a guest that is down. With two servers of three down the cluster has no
// quorum: nothing is destroyed, and one apply starts both again.
func TestNothingIsDestroyedWhileTheClusterCannotBearIt(t *testing.T) {
	begin(t)
	l := newLab(t, options{})
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)
	l.mustBeHealthy(names(3)...)
	members := l.members()

	for _, name := range names(3) {
		l.fault("k3s-silent", name)
	}
	a := l.mustApply(spec, 3)
	l.mustTouchNothing(a)
	l.mustTell(a, "the k3s API does not respond")
	if r := l.hlctl("k3s", "members"); r.exit != 3 {
		t.Errorf("members that cannot be asked are exit 3\n%s", r)
	}
	r := l.hlctl("k3s", "status")
	r.wantExit(t, 3)
	expect.Contains(t, r.stdout+r.stderr, "the k3s API does not respond")

	l.qm("pve3", "stop", "203")
	before := l.keep("203")
	a = l.mustApply(spec, 3)
	l.mustTouchNothing(a)
	text := a.notes("skipped", "k3s-3")
	if !strings.Contains(text, "stopped") {
		t.Errorf("text = %q, want it to contain %q\n%s", text, "stopped", a)
	}
	if want := "the k3s API does not respond"; !strings.Contains(text, want) {
		t.Errorf("text = %q, want it to contain %q\n%s", text, want, a)
	}
	l.mustBeAsBefore(before, "with the k3s API silent", "203")

	for _, name := range names(3) {
		l.fault("k3s-silent", name, "off")
	}
	l.mustDo(0, "guests", "start", "k3s-3")
	l.awaitHealthy(20*time.Second, names(3)...)
	l.mustChangeNothing(spec)

	l.qm("pve2", "stop", "202")
	l.qm("pve3", "stop", "203")
	before = l.keep("202", "203")
	l.mustTouchNothing(l.mustDo(3, "guests", "recreate", "k3s-2", "--destroy", "k3s-2"))
	l.mustBeAsBefore(before, "with two servers of three down", "202", "203")

	a = l.mustApply(spec, 0)
	for _, step := range a.steps() {
		if strings.HasPrefix(step, "destroy/") || strings.HasPrefix(step, "stop/") {
			t.Errorf("%s was begun, want no such step without a quorum\n%s", step, a)
		}
	}

	l.awaitHealthy(30*time.Second, names(3)...)
	l.mustBeClean(names(3)...)
	for i, m := range l.members() {
		if m != members[i] {
			t.Errorf("member %+v was %+v", m, members[i])
		}
	}
	l.mustChangeNothing(spec)
}
