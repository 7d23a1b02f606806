//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// All hosts lose their power and come back in another order, long before anybody looks.
// Proxmox starts none of the guests. One apply starts all of them as they were.
func TestOneApplyAfterAPowerCut(t *testing.T) {
	begin(t)
	l := newLab(t, options{})
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)
	l.mustBeHealthy(names(3)...)
	members := l.members()

	for _, host := range []string{"pve1", "pve2", "pve3"} {
		l.fault("host-off", host)
	}
	for _, host := range []string{"pve3", "pve1", "pve2"} {
		l.fault("host-on", host, "2h", "1h")
	}
	l.eventually("all hosts are online", func() (bool, string) {
		r := l.hlctl("hosts")
		return strings.Count(r.stdout, "online") == 3, r.stdout
	})

	a := l.mustApply(spec, 0)
	for _, step := range a.steps() {
		if strings.HasPrefix(step, "destroy/") || strings.HasPrefix(step, "create/") {
			t.Errorf("%s was begun, want the guests only started\n%s", step, a)
		}
	}

	l.mustBeHealthy(names(3)...)
	for i, m := range l.members() {
		if m != members[i] {
			t.Errorf("member %+v was %+v", m, members[i])
		}
	}
	l.mustChangeNothing(spec)
}
