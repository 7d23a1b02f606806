//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// The worker k3s-2 is stopped, so every apply would recreate it.
func TestProtectionKeepsAVMFromBeingDestroyed(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	standby := doc{"host": "pve1", "vmid": 204, "networks": []string{"lan"}, "state": "stopped", "onboot": false, "k3s": doc{"role": "agent"}}
	l.applyChanges(sameStorage, withGuestKeys("standby", standby), func(d doc) {
		at(d, "defaults")["clone"] = "full"
		delete(at(d, "guests", "k3s-2"), "vmid") // a Spec cannot protect a VMID that it sets
	})
	l.mustChangeNothing(l.spec)
	before := l.snapshotVMs("204")
	boots := l.countBoots()
	l.fault("guest-stop", "k3s-2")

	l.stage("protect list, flag and HA", protectionRefusesEveryChange)
	l.stage("snapshots and namesakes", protectionAllowsOnlyAStart)
	l.stage("linked clones", protectionCoversTemplates)
	l.stage("another VM at the VMID", protectionCoversOtherVMs)

	l.mustHaveBooted(boots())
	l.mustBeAsBefore(before, "the standby", "204")
	expect.Absent(t, l.read("boots.log"), "standby")
	expect.Equal(t, "power of the standby", *l.awaitHealth("standby", "standby").Power, "stopped")
}

// mustProtectWorker wants k3s-2 to survive an apply, and the commands that name it.
func (l *lab) mustProtectWorker(spec string, cause ...string) {
	l.t.Helper()
	before := l.snapshotVMs("202", "952")
	l.mustRefuse(spec, "k3s-2", cause...)
	for _, command := range []string{"recreate", "delete"} {
		l.mustTouchNothing(l.mustDo(3, "guests", command, "k3s-2", "--destroy", "k3s-2"))
	}
	l.mustBeAsBefore(before, cause[0], "202", "952")
}

func protectionRefusesEveryChange(l *lab) {
	l.mustProtectWorker(l.writeEditedSpec(l.spec, func(d doc) { d["protect"] = []int{202} }), "protect list")

	l.qm("pve2", "set", "202", "--protection", "1")
	l.mustProtectWorker(l.spec, "qm set 202 --protection 0")
	l.qm("pve2", "set", "202", "--protection", "0")

	l.manageByHA("202")
	l.mustProtectWorker(l.spec, "ha-manager remove vm:202")
	l.manageByHA("")

	l.qm("pve2", "set", "202", "--lock", "backup")
	l.awaitNote(l.spec, "k3s-2", "locked (backup)")
	l.qm("pve2", "unlock", "202")
}

func protectionAllowsOnlyAStart(l *lab) {
	l.qm("pve2", "disk", "move", "202", "scsi0", "local", "--format", "qcow2", "--delete", "1") // only qcow2 has snapshots
	for _, c := range []struct{ host, do, undo, cause string }{
		{"pve2", "snapshot 202 before-upgrade", "delsnapshot 202 before-upgrade", "before-upgrade"},
		{"pve2", "clone 202 950 --name k3s-2 --full 1", "destroy 950", "VM 950"},
		{"pve1", "create 951 --name k3s-2 --scsi0 local:1", "destroy 951", "VM 951"},
	} {
		l.qm(c.host, strings.Fields(c.do)...)
		steps := fmt.Sprint(l.awaitSteps())
		expect.Contains(l.t, steps, "start/pve2/k3s-2", c.cause)
		expect.Absent(l.t, steps, "destroy/")
		l.qm(c.host, strings.Fields(c.undo)...)
	}
}

func protectionCoversTemplates(l *lab) {
	l.qm("pve2", "template", "202")
	l.qm("pve2", "clone", "202", "952", "--name", "copy")
	l.mustProtectWorker(l.spec, "template")

	l.qm("pve2", "set", "202", "--template", "0") // the clone still needs the disk
	l.mustProtectWorker(l.spec, "linked clones", "952")
}

func protectionCoversOtherVMs(l *lab) {
	l.destroyByHand("copy", "k3s-2")
	l.qm("pve2", "create", "202", "--name", "k3s-2", "--memory", "512", "--scsi0", "local-zfs:1", "--ide2", "none,media=cdrom")
	before := l.snapshotVMs("202")

	l.mustProtectWorker(l.spec, "VM 202")
	for _, command := range []string{"guests stop", "k3s rejoin", "k3s remove", "apply -f " + l.spec + " --destroy"} {
		a := l.mustDo(3, strings.Fields(command+" k3s-2")...)
		l.mustTouchNothing(a)
		l.mustReport(a, "VM 202")
	}
	l.mustDo(0, "orphans", "--delete", "--destroy", "k3s-2")
	l.mustBeAsBefore(before, "all commands", "202")
}

// manageByHA puts a VM under Proxmox HA, or takes it out with VMID "".
func (l *lab) manageByHA(vmid string) {
	l.t.Helper()
	file := l.path("pmxcfs/ha/resources.cfg")
	text := ""
	if vmid != "" {
		text = "vm: " + vmid + "\n\tstate stopped\n"
	}
	expect.NoError(l.t, "os.MkdirAll", os.MkdirAll(filepath.Dir(file), 0o755))
	expect.NoError(l.t, "os.WriteFile", os.WriteFile(file, []byte(text), 0o640))
	if err := node.Refresh(l.path("pmxcfs")); err != nil {
		l.t.Fatal(err)
	}
}
