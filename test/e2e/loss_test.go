//go:build e2e

package e2e

import (
	"slices"
	"strings"
	"testing"
)

// A data disk leaves the Spec. Its guest is recreated and then deleted, and the disk still comes back.
func TestADataDiskThatLeftTheSpecSurvivesItsGuest(t *testing.T) {
	begin(t)
	l := newLab(t, options{})
	with := l.hasty(l.impatient("k3s-2"), oneServer)
	without := l.edited(with, func(d doc) { delete(at(d, "guests", "k3s-2"), "dataDisks") })
	l.mustApply(with, 0)
	l.writeData("k3s-2")
	if steps := strings.Join(l.mustApply(without, 0).steps(), " "); !strings.Contains(steps, "stop/pve2/k3s-2 detach/pve2/k3s-2 start/pve2/k3s-2") {
		t.Errorf("the disk must leave a stopped guest: %s", steps)
	}
	l.mustChangeNothing(without)
	l.mustDo(0, "guests", "recreate", "k3s-2")
	l.mustDo(0, "guests", "delete", "k3s-2", "--destroy", "k3s-2")
	l.mustApply(without, 0)
	l.mustApply(with, 0)
	l.mustHaveData("k3s-2")
	l.mustHaveNoPlaceholder()
	l.mustChangeNothing(with)
	if steps := l.mustApply(without, 0).steps(); !slices.Contains(steps, "detach/pve2/k3s-2") {
		t.Errorf("it has left the Spec again: %q", steps)
	}
}

// A guest is stopped for its move to another CPU, where it would die in a live migration. Then a third node
// loses corosync, and the other hosts' guests stay healthy.
func TestAnotherCPUAndANodeWithoutCorosync(t *testing.T) {
	begin(t)
	l := newLab(t, options{})
	l.fault("other-cpu", "pve1")
	spec := l.hasty(l.impatient(), oneServer, sameStorage)
	l.mustApply(spec, 0)
	moved := l.edited(spec, func(d doc) { at(d, "guests", "k3s-2")["host"] = "pve1" })
	if steps := strings.Join(l.mustApply(moved, 0).steps(), " "); !strings.Contains(steps, "stop/pve2/k3s-2 migrate/pve2/k3s-2 start/pve1/k3s-2") {
		t.Errorf("it must stop for the move: %s", steps)
	}
	l.mustChangeNothing(moved)

	l.fault("corosync-down", "pve3")
	var status string
	l.eventually("pve3 is seen without corosync", func() (bool, string) {
		status = l.hlctl("status").stdout
		return strings.Contains(status, "corosync"), status
	})
	if said := status + l.hlctl("plan", "-f", moved).stdout; strings.Contains(inOneLine(said), "so none of them is changed") {
		t.Errorf("a guest is taken for two:\n%s", said)
	}
}
