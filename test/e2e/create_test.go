//go:build e2e

package e2e

import (
	"fmt"
	"io/fs"
	"os"
	"testing"

	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// The worker on pve2 meets one obstacle after another. The server on pve1 is created at once.
func TestCreateWaitsForASuitableHost(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{}) // the third host keeps Proxmox's quorum
	l.spec = l.firstGuests(2, 1)

	l.stage("the host is off", createSkipsAnUnreachableHost)
	l.stage("the host agent is down", createSkipsAHostWithoutAgent)
	l.stage("the host lacks something", createChecksTheHost)
	l.stage("another VM has the name or the VMID", createLeavesOtherVMsAlone)
	l.stage("VMIDs are in use", createAssignsFreeVMIDs)
	l.stage("the address is outside the subnet", createStopsAtAWrongAddress)
}

func createSkipsAnUnreachableHost(l *lab) {
	l.fault("host-off", "pve2")
	expect.Equal(l.t, "has a time", l.awaitState("pve2", "silent").Since != nil, true)
	l.mustTimeOut(l.net + ".2:8400")
	l.mustTimeOut(l.net + ".2:8006")

	l.hlctl("plan", "-f", l.spec).wantExit(l.t, 2)
	expect.Contains(l.t, l.mustApply(l.spec, 3).notes("skipped", "k3s-2"), "unreachable since")
	l.mustBeHealthy("k3s-1")
	l.mustTouchNothing(l.mustApply(l.spec, 3))

	l.fault("host-on", "pve2", "20m", "0s")
	l.awaitOnline("pve2")
}

func createSkipsAHostWithoutAgent(l *lab) {
	l.fault("agent-kill", "pve2")
	expect.Equal(l.t, "has a time", l.awaitState("pve2", "agent-gone").Since != nil, true)
	l.mustRefuse(l.spec, "k3s-2", "skipped", "host agent not responding")

	l.fault("agent-start", "pve2")
	expect.Equal(l.t, "since", l.awaitState("pve2", "online").Since, nil)
}

func createChecksTheHost(l *lab) {
	l.fault("bridge-down", "pve2/vmbr0")
	l.mustRefuse(l.spec, "k3s-2", "vmbr0", "down")
	l.fault("bridge-down", "pve2/vmbr0", "off")

	l.fault("storage-full", "pve2/local-zfs")
	l.mustRefuse(l.spec, "k3s-2", "local-zfs", "0 B free")
	l.fault("storage-full", "pve2/local-zfs", "off")

	hooked := l.writeEditedSpec(l.spec, withGuestKeys("k3s-2", doc{"clone": "linked", "hookscript": "local:snippets/not-there.sh"}))
	l.mustRefuse(hooked, "k3s-2", "not-there.sh")
	expect.None(l.t, "volumes on pve2", l.volumes("pve2"))
}

func createLeavesOtherVMsAlone(l *lab) {
	for _, vm := range []conf{{vmid: "901", name: "k3s-2"}, {vmid: "202", name: "other"}} {
		l.qm("pve2", "create", vm.vmid, "--name", vm.name, "--memory", "512", "--scsi0", "local-zfs:1")
		before := l.snapshotVMs(vm.vmid)

		l.mustRefuse(l.spec, "k3s-2", "VM "+vm.vmid, "hlctl guests adopt")
		l.mustBeAsBefore(before, "a refused apply", vm.vmid)
		l.qm("pve2", "destroy", vm.vmid)
	}
}

func createAssignsFreeVMIDs(l *lab) {
	const container = "pmxcfs/nodes/pve2/lxc/203.conf"
	mustWrite(l.t, l.path(container), "arch: amd64\nhostname: dns\nmemory: 256\n")
	expect.NoError(l.t, "node.Refresh", node.Refresh(l.path("pmxcfs")))
	l.qm("pve1", "create", "204", "--name", "mine", "--memory", "512", "--scsi0", "local:1")
	l.qm("pve1", "start", "204")
	before := l.snapshotVMs("204")

	l.awaitSteps()
	l.changeSpec(func(d doc) { at(d, "defaults")["clone"] = "full" }) // so that guestFiles finds the files
	l.applyChanges(withGuestKeys("spare", doc{"host": "pve2", "networks": []string{"lan"}, "state": "stopped"}))
	l.mustBeHealthy(guestNames(2)...)
	l.mustBeClean("k3s-1")

	expect.Equal(l.t, "VMID", l.confOf("spare").vmid, "205")
	expect.Contains(l.t, l.read(container), "hostname: dns")
	l.mustBeConfiguredAs(before, "pve1/204")
	l.mustHavePower("mine", "running")
	l.mustChangeNothing(l.spec)
}

func createStopsAtAWrongAddress(l *lab) {
	l.changeSpec(func(d doc) {
		at(d, "networks")["other"] = doc{"subnet": loopbacktest.Network(l.t) + ".0/24"}
		at(d, "hosts", "pve2", "bridges")["other"] = "vmbr0" // its DHCP server gives out the lab's addresses
		at(d, "guests")["astray"] = doc{"host": "pve2", "networks": []string{"other"}, "k3s": doc{"role": "agent"}}
	})

	a := l.mustApply(l.spec, 3)
	expect.Contains(l.t, a.failures(), "boot/pve2/astray", ".0/24", l.net+".")
	expect.Absent(l.t, fmt.Sprint(a.steps()), "join/")
	_, err := os.Stat(l.guestFiles("astray") + "/etc/rancher")
	expect.Error(l.t, err, fs.ErrNotExist)
}
