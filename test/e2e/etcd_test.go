//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// A defragmentation frees an etcd that is full of history. One that is full of data needs a larger quota.
func TestEtcdThatIsFullTakesWritesAgain(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 3})

	withQuota := func(bytes string) string {
		return l.writeEditedSpec(l.spec, func(d doc) { at(d, "k3s", "config")["etcd-arg"] = []string{"quota-backend-bytes=" + bytes} })
	}
	mustTakeWrites := func(label string) {
		t.Helper()
		l.mustBeHealthy(guestNames(3)...)
		l.inGuest("k3s-2", "k3s kubectl label node k3s-1 "+label+"=yes")
	}

	small := withQuota("4194304")
	l.mustApply(small, 0)

	l.fault("etcd-full", "k3s-1")
	a := l.apply(small)
	if got := a.steps(); len(got) > 0 {
		t.Errorf("steps = %v, want none\n%v", got, a)
	}
	if got := strings.Count(a.allText(), "hlctl k3s defrag"); got != 1 {
		t.Errorf("mentions of the defrag command = %v, want 1\n%v", got, a)
	}
	expect.Absent(t, a.allText(), "quorum")
	l.mustDo(0, "k3s", "defrag")
	mustTakeWrites("defragmented")

	l.fault("etcd-full", "k3s-1", "data")
	l.mustDo(0, "guests", "stop", "k3s-3")
	l.mustDo(0, "guests", "start", "k3s-3")
	// While etcd is full, a start waits only for the boot.
	l.awaitHealthyNodes()
	if a := l.runConfirmed("k3s", "defrag"); !strings.Contains(a.allText(), "quota-backend-bytes=8388608 into k3s.config.etcd-arg") {
		t.Errorf("defrag should say how to raise the quota:\n%s", a)
	}

	l.fault("etcd-full", "k3s-1") // the defragmentation may have left a little room
	large := withQuota("67108864")
	l.mustApply(large, 0)
	mustTakeWrites("raised")
	l.mustChangeNothing(large)
}

// The host's clock skips the minutes between the readings.
func TestEtcdOnASlowDiskIsAProblem(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1})
	spec := l.withShortTimeouts(l.spec)
	l.mustApply(spec, 0)

	awaitFsync := func(skew string, least, most float64) {
		t.Helper()
		l.fault("clock-skew", "pve1", skew)
		l.eventually("etcd's disk is measured", func() (bool, string) {
			r := l.hlctl("k3s", "members", "-o", "json")
			if r.exit != 0 {
				return false, r.String()
			}
			got := decode[[]struct{ FsyncSeconds float64 }](l, 0, r)
			return len(got) == 1 && got[0].FsyncSeconds > least && got[0].FsyncSeconds < most, fmt.Sprint(got)
		})
	}
	mustBeSlow := func(want bool) {
		t.Helper()
		roots := l.rootProblems()
		if slices.ContainsFunc(roots, func(p problemDoc) bool { return p.ID == "etcd-slow:k3s-1" }) != want {
			t.Fatalf("slow should be %t: %+v", want, roots)
		}
	}

	awaitFsync("30s", 0, 0.01) // an attempt during the join may have failed
	l.fault("etcd-slow", "k3s-1", "800ms")
	awaitFsync("3m", 0.5, 1.1)
	mustBeSlow(false)

	l.inGuest("k3s-1", "systemctl restart k3s") // its counts begin again
	l.fault("etcd-slow", "k3s-1")
	l.awaitHeartbeat("k3s-1")
	awaitFsync("15m", 1.1, 2.1)
	l.fault("clock-skew", "pve1", "off")
	l.awaitRoot("etcd-slow:k3s-1")
	l.mustSay(l.hlctl("doctor"), 3, "Storage local on pve1 is too slow for etcd", "qm disk move 201 scsi0")
	l.mustChangeNothing(spec)

	l.inGuest("k3s-1", "systemctl stop k3s")
	l.eventually("the disk explains that k3s is down", func() (bool, string) {
		doc := decode[struct{ Problems []problemDoc }](l, 0, l.hlctl("status", "-o", "json"))
		return slices.ContainsFunc(doc.Problems, func(p problemDoc) bool { return p.ID == "k3s-down:k3s-1" && p.Cause == "etcd-slow:k3s-1" }), fmt.Sprintf("%+v", doc)
	})

	l.fault("etcd-slow", "k3s-1", "off")
	l.inGuest("k3s-1", "systemctl start k3s")
	awaitFsync("30m", 0.002, 0.01)
	mustBeSlow(true)
	l.fault("etcd-slow", "k3s-1", "1ms")
	awaitFsync("45m", 0, 0.002)
	l.fault("clock-skew", "pve1", "off")
	l.awaitRoot("")
}
