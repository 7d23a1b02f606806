//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// stuckServer is a fault of the server k3s-N, and the word with which a plan names its cause.
type stuckServer struct {
	fault string
	n     int
	cause string
}

// Each host has another type of storage. The hosts' API ports are closed, and the controller has lost its store.
func TestRecreateReplacesAStuckServer(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	apiPortIsWatched(l)
	l.applyChanges(withDataDisks(guestNames(3)...), withTimeout("unwellAfter", "5s"))
	for i, host := range l.hostNames() {
		l.fault("api-close", host)
		l.writeData(guestNames(3)[i])
	}

	l.stage("a lost store changes nothing", func(l *lab) {
		before := l.guestFingerprints(guestNames(3)...)
		l.loseStore()
		l.mustChangeNothing(l.spec)
		l.mustHaveFingerprints(before, guestNames(3)...)
	})

	stuck := []stuckServer{{"guest-crash", 1, "crashed"}, {"guest-pause", 3, "paused"}, {"guest-hang", 1, "SSH"}, {"guest-stop", 2, "qmstop"}, {"kvm-hang", 3, "SSH"}}
	for _, s := range sample(stuck, 2) {
		l.stage(s.fault, s.mustBeReplaced)
	}

	l.stage("not on a host with a wrong clock", func(l *lab) {
		l.fault("guest-stop", "k3s-2")
		l.fault("clock-skew", "pve2", "30s")
		l.mustRefuse(l.spec, "k3s-2", "clock of pve2")
	})
}

func (s stuckServer) mustBeReplaced(l *lab) {
	guest := fmt.Sprintf("k3s-%d", s.n)
	others := slices.DeleteFunc([]int{1, 2, 3}, func(n int) bool { return n == s.n })
	cluster := l.openEtcd("k3s-1")
	witness := cluster.clientFor(others[0])
	uids := cluster.nodeUIDs(witness)
	addresses := l.guests()[guest].Addresses
	checkRecreated := l.expectRecreation(guest, false)

	l.fault(s.fault, guest)
	l.awaitHealthyAfterElection(l.guestsExcept(guest)...)
	checkQuorum := l.watchQuorumOf(others...)
	l.mustSay(l.hlctl("apply", "-f", l.spec, "--yes"), 0, s.cause, guest+" on pve", "1 to recreate")
	checkQuorum()

	checkRecreated(guestNames(3)...)
	expect.DeepEqual(l.t, "addresses", l.guests()[guest].Addresses, addresses)
	for name, uid := range cluster.nodeUIDs(witness) {
		expect.Equal(l.t, name+" has a new Node", uid != uids[name], name == guest)
	}
}

// expectRecreation returns a check that the guest has a new VM with its old identity and data, and that all else is as it is now.
func (l *lab) expectRecreation(guest string, several bool) (check func(servers ...string)) {
	before := l.identityOf(guest)
	others := l.guestsExcept(guest)
	rest := l.guestFingerprints(others...)

	return func(servers ...string) {
		l.t.Helper()
		before.mustBeRecreated(l, guest, several)
		l.mustHaveData(guest)
		l.mustHaveNoPlaceholder()
		l.mustHaveFingerprints(rest, others...)
		l.mustBeHealthy(append(others, guest)...)
		l.mustBeClean(servers...)
		l.mustChangeNothing(l.spec)
	}
}

func TestRecreateKeepsDataDisks(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.applyChanges(withDataDisks("k3s-2"), func(d doc) {
		at(d, "hosts", "pve2", "storage")["bulk"] = "local"
		guest := at(d, "guests", "k3s-2")
		guest["dataDisks"] = append(guest["dataDisks"].([]any), doc{"slot": "scsi2", "storage": "bulk", "size": "1GiB"})
	})
	l.writeData("k3s-2")
	l.fault("guest-stop", "k3s-2")

	l.stage("a storage or pmxcfs is down", recreateNeedsItsStorages)
	l.stage("a volume is missing, and qm fails", recreateStopsAtAFailure)
	l.stage("the store is lost in the middle", recreateFindsThePlaceholder)
	l.stage("the disks leave the Spec", dataDisksOutliveTheirGuest)
}

func recreateNeedsItsStorages(l *lab) {
	before := l.snapshotVMs("202")
	for _, c := range []struct{ fault, target, cause string }{
		{"storage-off", "pve2/local-zfs", "storage local-zfs "},
		{"storage-off", "pve2/local", "storage local "},
		{"pve-cluster-down", "pve2", "/etc/pve"},
	} {
		l.fault(c.fault, c.target)
		l.mustRefuse(l.spec, "k3s-2", c.cause)
		l.fault(c.fault, c.target, "off")
		l.mustBeAsBefore(before, c.fault, "202")
		l.awaitSteps()
	}
}

// A qm disk move that dies after it has renamed a volume leaves a configuration that names a missing volume.
func recreateStopsAtAFailure(l *lab) {
	checkRecreated := l.expectRecreation("k3s-2", false)
	before := l.snapshotVMs("202")
	file := l.dataFile("k3s-2")
	astray := filepath.Join(filepath.Dir(file), "vm-299-disk-0")
	expect.NoError(l.t, "os.Rename", os.Rename(file, astray))

	a := l.mustApply(l.spec, 3)
	expect.Contains(l.t, a.failures(), "detach/pve2/k3s-2", filepath.Base(file))
	expect.Absent(l.t, fmt.Sprint(a.steps()), "destroy/", "create/")
	const config = "configuration pve2/202"
	before[config] = strings.Replace(before[config], "onboot: 1\n", "", 1) // the VM must not start while its disk is missing
	l.mustBeConfiguredAs(before, "pve2/202")
	expect.NoError(l.t, "os.Rename", os.Rename(astray, file))

	l.failAtDestroy("apply", "-f", l.spec)
	l.converge(l.spec)
	checkRecreated("k3s-1")
	l.mustHave("k3s-2", "onboot: 1")
}

// failAtDestroy runs a command that recreates k3s-2, until its data disks are in the placeholder VM.
func (l *lab) failAtDestroy(args ...string) {
	l.t.Helper()
	l.fault("qm-fail", "pve2", "destroy")
	a := l.mustDo(3, args...)
	l.fault("qm-fail", "pve2", "off")

	expect.Contains(l.t, a.failures(), "destroy/pve2/k3s-2")
	expect.Absent(l.t, fmt.Sprint(a.steps()), "create/")
	expect.Equal(l.t, "VMID", l.confOf("k3s-2").vmid, "202")
	l.confOf("hl-holder-k3s-2")
}

func recreateFindsThePlaceholder(l *lab) {
	server := l.guestFingerprints("k3s-1")
	l.failAtDestroy("guests", "recreate", "k3s-2")
	l.destroyByHand("k3s-2")
	l.loseStore()

	l.converge(l.spec)
	expect.Equal(l.t, "VMID", l.confOf("k3s-2").vmid, "202")
	l.mustHaveData("k3s-2")
	l.mustHaveNoPlaceholder()
	l.mustHaveFingerprints(server, "k3s-1")
	l.mustBeClean("k3s-1")
}

func dataDisksOutliveTheirGuest(l *lab) {
	without := l.writeEditedSpec(l.spec, func(d doc) { delete(at(d, "guests", "k3s-2"), "dataDisks") })
	l.mustBegin(l.mustApply(without, 0), "stop/pve2/k3s-2 detach/pve2/k3s-2 start/pve2/k3s-2")
	l.mustChangeNothing(without)

	l.mustDo(0, "guests", "recreate", "k3s-2")
	l.mustDo(0, "guests", "delete", "k3s-2", "--destroy", "k3s-2")
	l.mustApply(without, 0)

	l.mustSettleInOneApply(l.spec, guestNames(2)...)
	l.mustHaveData("k3s-2")
	l.mustHaveNoPlaceholder()
	again, _ := l.plan(without)
	expect.Contains(l.t, fmt.Sprint(again.Steps), "detach/pve2/k3s-2")
}

// The cluster keeps its data throughout, and the worker keeps its k3s.
func TestRecreateKeepsTheClusterOfTheOnlyServer(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.mustApply(l.spec, 0)
	l.putEtcdValue("photos", "3000")
	cloudInit := func(keys doc) func(doc) {
		return func(d doc) { at(d, "defaults")["cloudInit"] = keys }
	}

	l.stage("a failed first boot is undone", func(l *lab) {
		l.applyChanges(cloudInit(doc{"runcmd": []string{"exit 1"}}))
		l.mustReport(l.mustDo(3, "guests", "recreate", "k3s-1", "--destroy", "k3s-1"), "cloud-init failed")
		l.awaitStatus("hlctl guests undo k3s-1")

		l.mustDo(0, "guests", "undo", "k3s-1")
		l.mustHaveNoCordon()
		l.mustHaveEtcdValue("photos", "3000")
	})

	l.stage("by name, with a kill at the destruction", func(l *lab) {
		l.applyChanges(cloudInit(doc{"write_files": []doc{{"path": "/etc/first", "content": "x"}}}))
		l.putEtcdValue("photos", "3001")

		l.finishThroughAKill("destroy/", guestNames(2), "guests", "recreate", "k3s-1", "--destroy", "k3s-1")
		l.mustHaveEtcdValue("photos", "3001")
		l.inGuest("k3s-1", "test -e /etc/first")
		l.inGuest("k3s-2", "test ! -e /etc/first")
	})

	l.stage("all outdated guests, with a kill at the restore", func(l *lab) {
		l.applyChanges(cloudInit(doc{"write_files": []doc{{"path": "/etc/second", "content": "x"}}}))
		l.mustSay(l.hlctl("status"), 0, "recreation: k3s-1 and k3s-2")
		l.putEtcdValue("photos", "3002")

		l.finishThroughAKill("restore/", guestNames(2), "guests", "recreate", "--outdated", "--destroy", "k3s-1")
		l.mustHaveEtcdValue("photos", "3002")
		for _, guest := range guestNames(2) {
			l.inGuest(guest, "test -e /etc/second")
		}
		l.mustChangeNothing(l.spec)
	})
}
