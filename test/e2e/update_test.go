//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/test/expect"
)

// A client writes throughout, and no acknowledged write may be lost.
func TestHostMaintenanceKeepsTheQuorum(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	l.runTimeout = 10 * time.Minute
	guests := guestNames(3)
	hosts := sample(l.hostNames(), 1)
	machines := slices.Clone(hosts)
	for i, host := range hosts {
		worker := "worker-" + host
		l.changeSpec(withGuestKeys(worker, doc{"host": host, "k3s": doc{"role": "agent"}}), withGuestKeys(worker, l.staticAddress(fmt.Sprint(".", 104+i))))
		guests = append(guests, worker)
		machines = append(machines, worker, strings.Replace(host, "pve", "k3s-", 1))
	}
	l.applyChanges(func(d doc) {
		at(d, "defaults")["verify"] = []string{"true"}
		at(d, "k3s")["verify"] = []string{"k3s kubectl get nodes"}
		at(d, "defaults")["clone"] = "full" // so that openEtcd finds the files
	})

	servers := l.openEtcd("k3s-1")
	ledger := sync.OnceValue(keepWriting(servers.clientFor(1), servers.clientFor(2)))
	defer ledger()
	checkQuorum := l.watchQuorumOf(1, 2, 3)

	l.stage("drain and undrain, despite kills", func(l *lab) {
		l.mustResume("drain stop", "hosts", "drain", "pve1")
		l.mustHavePower("k3s-1", "stopped")
		l.mustResume("start uncordon", "hosts", "undrain", "pve1")
		l.mustBeHealthy(guests...)
	})
	l.stage("a drained host is switched off and on", drainedHostComesBack)
	l.stage("an update reboots the controller's host", func(l *lab) {
		l.publishUpdates("plain,kernel", machines...)
		l.fault("controller-on", "pve2")
		l.awaitStatus("updates pending on")
		boots := l.countBoots()

		l.mustDo(0, "update", "--hosts")
		l.mustHaveBooted(boots(), machines...)
		l.mustBeUpToDate(l.spec, guests...)
	})

	checkQuorum()
	l.mustHaveWrites(servers.clientFor(1), ledger())
}

func drainedHostComesBack(l *lab) {
	l.mustDo(0, "hosts", "drain", "pve3")
	l.mustReport(l.mustChangeNothing(l.spec), "hlctl hosts undrain pve3")
	second := l.mustDo(3, "hosts", "drain", "pve1")
	l.mustTouchNothing(second)
	l.mustReport(second, "--without-quorum")

	l.fault("host-off", "pve3")
	l.fault("host-on", "pve3", "0s", "1h")
	l.eventually("the host is seen to have booted", func() (bool, string) {
		r := l.hlctl("hosts")
		return strings.Contains(r.stdout, "pve3 has booted"), r.stdout
	})
	l.mustBegin(l.mustApply(l.spec, 0), "start/pve3/k3s-3", "uncordon/")
}

func TestUpdateOfTheOnlyHostCoversTwoSpecs(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 1})
	trial := l.writeEditedSpec(l.spec, func(d doc) {
		nic := doc{"network": "lan", "ip": l.net + ".120/24"}
		d["name"] = "trial"
		d["guests"] = doc{"try": doc{"host": "pve1", "vmid": 220, "networks": []doc{nic}, "k3s": doc{"role": "server"}}}
	})

	l.mustApply(trial, 0)
	l.mustReport(l.mustDo(1, "apply", "-f", l.spec), "--new-spec homelab")
	l.mustDo(0, "apply", "-f", l.spec, "--new-spec", "homelab")

	l.stage("an unsuitable host is refused", updateChecksTheHost)
	l.stage("both clusters pause", updatePausesBothClusters)
	l.mustChangeNothing(trial)
	l.stage("one cluster is switched off and on", stopAndStartOneSpec)
	l.stage("a failed installation reboots nothing", updateStopsAtAFailure)
}

func updateChecksTheHost(l *lab) {
	l.publishUpdates("plain,kernel", "pve1", "k3s-1")
	for _, c := range []struct{ fault, value, cause string }{
		{"repo-401", "", "401"}, {"repo-down", "", "not updated"}, {"ceph", "", "Ceph"}, {"updates", "release", "major release"},
	} {
		l.fault(c.fault, "pve1", strings.Fields(c.value)...)
		a := l.runConfirmed("update", "--hosts")
		expect.Equal(l.t, c.fault+" is refused", a.exit != 0, true)
		l.mustTouchNothing(a)
		l.mustReport(a, c.cause)
		l.fault(c.fault, "pve1", "off")
	}
}

func updateStopsAtAFailure(l *lab) {
	boots := l.countBoots()
	l.publishUpdates("plain,kernel,fails", "k3s-1")
	expect.Contains(l.t, l.mustDo(3, "update", "k3s-1").failures(), "install/pve1/k3s-1")
	l.mustHaveBooted(boots())

	l.publishUpdates("plain,kernel", "k3s-1")
	l.mustDo(0, "update", "k3s-1")

	l.publishUpdates("plain,kernel", "pve1")
	l.fault("dkms-fails", "pve1")
	l.mustReport(l.mustDo(3, "update", "pve1"), "DKMS")
	l.mustReport(l.runConfirmed("hosts", "reboot", "pve1"), "DKMS")
	l.mustHaveBooted(boots(), "k3s-1")
}

func updatePausesBothClusters(l *lab) {
	l.publishUpdates("plain,kernel", "pve1", "k3s-1", "try")
	l.fault("controller-on", "pve1")

	boots := l.countBoots()
	l.mustSay(l.hlctl("update", "--hosts"), 1, "k3s-1 is the only server", "try is the only server", "confirm with --yes")
	l.mustHaveBooted(boots())

	server := l.openEtcd("k3s-1")
	ledger := keepWriting(server.clientFor(1))
	l.mustDo(0, "update", "--hosts")
	l.mustHaveWrites(server.clientFor(1), ledger())
	l.mustHaveBooted(boots(), "pve1", "k3s-1", "try")
	l.mustTouchNothing(l.mustDo(0, "update", "--hosts"))
}

func stopAndStartOneSpec(l *lab) {
	boots := l.countBoots()
	if steps := l.mustDo(0, "guests", "stop", "--all", "--spec", "homelab").steps(); len(steps) != 2 || !strings.HasPrefix(steps[0], "snapshot/") {
		l.t.Errorf("steps %q; want a snapshot, then a stop", steps)
	}
	l.mustDo(0, "guests", "start", "--all", "--spec", "homelab")
	l.mustHaveBooted(boots(), "k3s-1")
	l.mustChangeNothing(l.spec)
}

func (l *lab) publishUpdates(kinds string, machines ...string) {
	l.t.Helper()
	for _, name := range machines {
		l.fault("updates", name, kinds)
	}
}

// countBoots returns a function that names the machines that have booted since, once for each boot.
func (l *lab) countBoots() func() []string {
	all := func() []string {
		text, _ := os.ReadFile(l.path("boots.log")) // the first boot creates it
		return strings.Fields(string(text))
	}
	before := len(all())
	return func() []string { return all()[before:] }
}

func (l *lab) mustHaveBooted(got []string, want ...string) {
	l.t.Helper()
	if diff := cmp.Diff(slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got))); diff != "" {
		l.t.Errorf("boots (-want +got):\n%s", diff)
	}
}

// mustBeUpToDate wants nothing to be pending, and no Node to be left cordoned.
func (l *lab) mustBeUpToDate(spec string, guests ...string) {
	l.t.Helper()
	l.mustBeHealthy(guests...)
	l.mustHaveNoCordon()
	l.mustTouchNothing(l.mustDo(0, "update", "--hosts"))
	status := l.hlctl("status").stdout
	expect.Absent(l.t, status, "pending", "reboot")
	l.mustChangeNothing(spec)
}

func (l *lab) mustHaveNoCordon() {
	l.t.Helper()
	expect.Absent(l.t, l.output("k3s-1", "k3s kubectl get nodes"), "SchedulingDisabled")
}
