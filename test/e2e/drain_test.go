//go:build e2e

package e2e

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// A host is drained, switched off and on. Its guest stays off whatever is applied meanwhile, and the
// first apply after the boot brings it back. All programs are killed at every step
// boundary, and the same command goes on. The cluster takes writes all the while.
func TestAHostIsDrainedSwitchedOffAndBack(t *testing.T) {
	begin(t)
	l := newLab(t, options{})
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)
	members := l.openEtcd("k3s-1")
	stop := watchQuorum(members.through(1), members.through(2), members.through(3))

	l.mustResume("drain stop", "hosts", "drain", "pve1")
	l.mustBeOff("pve1")
	l.mustResume("start uncordon", "hosts", "undrain", "pve1")
	l.mustBeHealthy(names(3)...)
	l.mustChangeNothing(spec)

	l.mustDo(0, "hosts", "drain", "pve2")
	l.mustTell(l.mustChangeNothing(spec), "host pve2 is drained", "hlctl hosts undrain pve2")
	l.mustTell(l.mustDo(3, "guests", "start", "k3s-2"), "host pve2 is drained")

	// Two of three servers would be off.
	a := l.mustDo(3, "hosts", "drain", "pve1")
	if got := a.steps(); len(got) != 0 {
		t.Errorf("steps = %v, want none", got)
	}
	expect.Contains(t, a.told(), "--without-quorum")
	l.mustBeOff("pve2")

	l.fault("host-off", "pve2")
	l.awaitState("pve2", "silent")
	l.mustChangeNothing(spec)
	l.fault("host-on", "pve2", "0s", "1h")
	l.eventually("the host is seen to have booted", func() (bool, string) {
		r := l.hlctl("hosts")
		return strings.Contains(r.stdout, "pve2 has booted after it was drained"), r.stdout
	})

	a = l.mustApply(spec, 0)
	if got, want := strings.Join(a.steps(), " "), "start/pve2/k3s-2 boot/pve2/k3s-2 join/pve2/k3s-2 uncordon/pve"; !strings.HasPrefix(got, want) {
		t.Errorf("steps = %s, want them to begin with %s\n%s", got, want, a)
	}
	l.mustBeHealthy(names(3)...)
	l.mustHaveKept(stop())
	l.mustChangeNothing(spec)
}

// mustBeOff wants the guest k3s-N of the host pveN to be stopped.
func (l *lab) mustBeOff(host string) {
	l.t.Helper()
	if out := l.qm(host, "status", "20"+strings.TrimPrefix(host, "pve")); strings.TrimSpace(out) != "status: stopped" {
		l.t.Errorf("the guest of %s, which is drained: %s", host, out)
	}
}

// A budget that keeps a pod on a live Node stops all that would take the guest's disk, and leaves nothing behind.
// A restart goes on, and lifts no cordon of somebody else.
func TestARefusedDrainIsARefusal(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 2})
	spec := l.hasty(l.spec, func(d doc) { at(d, "defaults", "timeouts")["drain"] = "1s" })
	l.mustApply(spec, 0)

	kubectl := func(line string) string {
		t.Helper()
		r := l.hlctl("exec", "k3s-1", "--", "sudo", "sh", "-c", line)
		r.mustExit(t, 0)
		return r.stdout
	}
	cordoned := func() bool { return strings.Contains(kubectl("k3s kubectl get node k3s-2"), "SchedulingDisabled") }

	kubectl("echo '{kind: PodDisruptionBudget, metadata: {name: instance-manager, namespace: longhorn-system}}' | k3s kubectl create -f -")
	for _, command := range []string{"guests recreate k3s-2", "guests delete k3s-2 --destroy k3s-2", "k3s remove k3s-2"} {
		a := l.mustDo(3, strings.Fields(command)...)
		if steps := a.steps(); !strings.HasPrefix(steps[len(steps)-1], "drain/") {
			t.Fatalf("%s: last step = %q, want it to begin with %q\n%s", command, steps[len(steps)-1], "drain/", a)
		}
		if cordoned() {
			t.Fatalf("%s: k3s-2 is cordoned, want it schedulable\n%s", command, a)
		}
		l.mustTell(a, "PodDisruptionBudget longhorn-system/instance-manager", "--ignore-budgets k3s-2")
	}
	l.mustChangeNothing(spec)

	kubectl("k3s kubectl cordon k3s-2")
	l.mustTell(l.mustApply(l.edited(spec, func(d doc) { at(d, "guests", "k3s-2")["memory"] = "5GiB" }), 0), "timeouts.drain", "the node stays cordoned")
	if !cordoned() {
		t.Error("a restart has lifted the cordon of a person")
	}
	l.mustDo(0, "guests", "delete", "k3s-2", "--destroy", "k3s-2", "--ignore-budgets", "k3s-2")
}
