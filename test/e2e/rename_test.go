//go:build e2e

package e2e

import "testing"

// A guest outside the cluster keeps its hostname when it is renamed, and gets the new one when it is recreated.
func TestAGuestWithoutK3sIsRenamed(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 2})
	spec := l.hasty(l.spec, func(d doc) { delete(at(d, "guests", "k3s-2"), "k3s") })
	l.mustApply(spec, 0)
	renamed := l.edited(spec, func(d doc) {
		guests := at(d, "guests")
		guests["files"], at(guests, "k3s-2")["was"] = guests["k3s-2"], "k3s-2"
		delete(guests, "k3s-2")
		at(guests, "files")["disk"] = "9GiB" // in the same apply
	})
	named := func(hostname string) {
		t.Helper()
		l.mustBeHealthy("k3s-1", "files")
		l.mustChangeNothing(renamed)
		if r := l.hlctl("exec", "files", "--", "hostname"); r.stdout != hostname+"\n" {
			t.Error(r)
		}
	}
	l.mustApply(renamed, 0)
	named("k3s-2")
	l.mustDo(0, "guests", "restart", "files")
	named("k3s-2")
	l.mustDo(0, "guests", "recreate", "files", "--destroy", "files")
	named("files")
}
