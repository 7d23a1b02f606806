//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"testing"
)

// The host's clock skips the minutes between the readings.
func TestASlowDiskUnderEtcdIsAProblemUntilItIsFast(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 1})
	spec := l.hasty(l.spec)
	l.mustApply(spec, 0)

	awaitFsync := func(skew string, least, most float64) {
		t.Helper()
		l.fault("clock-skew", "pve1", skew)
		l.eventually("etcd's disk is measured", func() (bool, string) {
			got := decode[[]struct{ FsyncSeconds float64 }](l, 0, l.hlctl("k3s", "members", "-o", "json"))
			return len(got) == 1 && got[0].FsyncSeconds > least && got[0].FsyncSeconds < most, fmt.Sprint(got)
		})
	}
	mustBeSlow := func(want bool) {
		t.Helper()
		roots := l.roots()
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
