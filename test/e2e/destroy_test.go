//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestDestroyKeepsDataDisksAndOtherVMs(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.applyChanges(withDataDisks("k3s-2"))
	l.writeData("k3s-2")
	l.qm("pve2", "create", "900", "--name", "stranger", "--memory", "512", "--scsi0", "local-zfs:1")
	stranger := l.snapshotVMs("900")

	l.stage("all guests are destroyed", func(l *lab) {
		l.mustResume("stop destroy", "destroy", "--destroy", "homelab")
		expect.Equal(l.t, "a guest has a VM", slices.ContainsFunc(guestNames(2), l.hasVMNamed), false)
	})
	l.stage("orphans deletes no data", orphansKeepsData)
	l.stage("the guests are created again", func(l *lab) {
		l.mustSettleInOneApply(l.spec, guestNames(2)...)
		l.mustHaveData("k3s-2")
		l.mustHaveNoPlaceholder()
	})
	l.stage("a new cluster replaces a dead one", newClusterKeepsTheOldData)
	l.stage("a guest leaves the Spec", deleteNeedsAName)

	l.mustDo(0, "destroy", "--data-disks", "--confirm", "homelab")
	l.mustHaveNoPlaceholder()
	l.mustBeAsBefore(stranger, "destroy", "900")
}

// orphansDoc is what is read of hlctl orphans -o json.
type orphansDoc struct {
	Orphans []struct {
		Host   string `json:"host"`
		Volume string `json:"volume"`
		Ours   *bool  `json:"ours"`
	} `json:"orphans"`
	Holders []struct {
		Guest string `json:"guest"`
		Disks []any  `json:"disks"`
	} `json:"holders"`
}

func orphansKeepsData(l *lab) {
	stray := l.host("pve1", "var/lib/vz/images/777/vm-777-disk-0.raw")
	expect.NoError(l.t, "os.MkdirAll", os.MkdirAll(filepath.Dir(stray), 0o755))
	mustWrite(l.t, stray, "photos")

	o := decode[orphansDoc](l, 0, l.hlctl("orphans", "-o", "json"))
	if len(o.Holders) != 1 || len(o.Orphans) != 1 {
		l.t.Fatalf("orphans = %+v, want one placeholder VM and one volume", o)
	}
	expect.Equal(l.t, "guest of the placeholder", o.Holders[0].Guest, "k3s-2")
	expect.Equal(l.t, "disks of the placeholder", len(o.Holders[0].Disks), 1)
	expect.Equal(l.t, "volume", o.Orphans[0].Volume, "local:777/vm-777-disk-0.raw")
	expect.DeepEqual(l.t, "ours", o.Orphans[0].Ours, new(bool))

	placeholder := l.confOf("hl-holder-k3s-2").vmid
	before := l.snapshotVMs(placeholder, "777")
	l.mustDo(0, "orphans", "--delete")
	l.mustBeAsBefore(before, "orphans --delete", placeholder, "777")
	l.remove(filepath.Dir(stray))
}

func newClusterKeepsTheOldData(l *lab) {
	l.inGuest("k3s-1", "systemctl stop k3s")
	dualStack := doc{"cluster-cidr": "10.42.0.0/16,fd00:42::/56", "service-cidr": "10.43.0.0/16,fd00:43::/112"}
	a := l.runConfirmed("apply", "-f", l.writeEditedSpec(l.spec, withK3sKeys(doc{"config": dualStack})), "--new-cluster", "--confirm", "homelab")
	l.mustReport(a, "no IPv6 address")
	expect.Absent(l.t, fmt.Sprint(a.steps()), "clean/")

	l.mustResume("clean init join", "apply", "-f", l.spec, "--new-cluster", "--destroy", "homelab")
	l.mustBeHealthy(guestNames(2)...)
	l.mustHaveData("k3s-2")
	l.inGuest("k3s-1", "test -d /var/lib/rancher/hl-old-server/db")
}

func deleteNeedsAName(l *lab) {
	l.mustTouchNothing(l.applyChanges(func(d doc) { delete(at(d, "guests"), "k3s-2") }))
	l.awaitFinding("ghost-node", "k3s-2")
	l.mustReport(l.mustDo(1, "guests", "delete", "k3s-2"), "--destroy k3s-2")

	l.mustDo(0, "guests", "delete", "k3s-2", "--destroy", "k3s-2")
	expect.Equal(l.t, "k3s-2 has a VM", l.hasVMNamed("k3s-2"), false)
	l.confOf("hl-holder-k3s-2")
	l.mustBeClean("k3s-1")
}
