//go:build e2e

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestMoveKeepsAGuestsDisks(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{})
	l.fault("other-cpu", "pve2")
	l.changeSpec(withoutCluster)

	l.stage("linked clones, and a teardown", moveLinkedClones)
	l.fault("other-cpu", "pve2", "off")
	l.stage("from a broken pool to ZFS", moveFromABrokenPool)
}

// Linked clones move with their data. A move that fails holds up no other, and leaves its guest running. Then an
// administrator moves a VM, and at last nothing is left.
func moveLinkedClones(l *lab) {
	on := func(host string) string {
		return l.withShortTimeouts(l.spec, sameStorage, func(d doc) {
			d["guests"] = doc{
				"db":  doc{"host": host, "vmid": 201, "networks": []string{"lan"}, "dataDisks": []doc{{"slot": "scsi1", "storage": "disks", "size": "1GiB"}}},
				"web": doc{"host": host, "vmid": 202, "networks": []string{"lan"}, "options": doc{"cpu": "x86-64-v2-AES"}},
			}
		})
	}

	l.mustApply(on("pve1"), 0)
	l.mustHave("db", "base-9000")
	l.hlctl("exec", "db", "--", "sh", "-c", "echo photos >/root/marker")

	// A file of that name on the other node makes Proxmox give up.
	l.qm("pve1", "set", "201", "--scsi30", "local:cloudinit") // as an earlier release left it
	blocker := l.host("pve2", "var/lib/vz/images/201/vm-201-cloudinit.qcow2")
	if err := errors.Join(os.MkdirAll(filepath.Dir(blocker), 0o750), os.WriteFile(blocker, nil, 0o600)); err != nil {
		l.t.Fatal(err)
	}
	l.mustReport(l.mustApply(on("pve2"), 3), "VM 201 was started again on its original host")
	db, web := l.confOf("db").host, l.confOf("web").host
	if db != "pve1" {
		l.t.Fatalf("host of db = %q, want pve1", db)
	}
	if web != "pve2" {
		l.t.Fatalf("host of web = %q, want pve2", web)
	}
	l.mustBeHealthy("db", "web")

	expect.NoError(l.t, "os.Remove", os.Remove(blocker))
	l.mustDo(0, "guests", "stop", "db") // it moves first, and is then started
	l.mustApply(on("pve2"), 0)
	l.mustChangeNothing(on("pve2"))
	if r := l.hlctl("exec", "db", "--", "cat", "/root/marker"); r.stdout != "photos\n" {
		l.t.Errorf("marker = %q, want %q", r.stdout, "photos\n")
	}
	if got, want := l.secretsOf("db"), []string{"pve2"}; !slices.Equal(got, want) {
		l.t.Errorf("hosts with its secrets = %v, want %v", got, want)
	}

	l.qm("pve2", "migrate", "202", "pve1", "--online", "--with-local-disks")
	l.eventually("the snippet follows the VM", func() (bool, string) {
		return slices.Equal(l.secretsOf("web"), []string{"pve1"}), strings.Join(l.secretsOf("web"), ", ")
	})

	l.qm("pve1", "stop", "202")
	l.qm("pve1", "start", "202")
	apart := l.writeEditedSpec(on("pve2"), func(d doc) { at(d, "guests", "web")["host"] = "pve1" })
	l.converge(apart)

	l.mustDo(0, "guests", "recreate", "web", "--destroy", "web")
	l.mustDo(0, "guests", "undo", "web") // its old disk has a host key from another host
	l.mustChangeNothing(apart)

	l.mustApply(l.writeEditedSpec(apart, func(d doc) { delete(at(d, "guests"), "db") }), 0)
	l.mustDo(0, "guests", "delete", "db", "--confirm", "db")
	l.qm("pve1", "migrate", "202", "pve2", "--online", "--with-local-disks")
	l.eventually("the snippet leaves the old host", func() (bool, string) {
		left, _ := filepath.Glob(l.path("hosts", "pve1", "root/var/lib/vz/snippets/hl-homelab-web-*"))
		return len(left) == 0, strings.Join(left, ", ")
	})
	l.hlctl("runs", "follow") // a plan that is made beside that run skips the guest
	l.mustTearDown()

	l.mustApply(apart, 0)
	l.qm("pve2", "stop", "201")
	for _, slot := range []string{"scsi0", "scsi1"} { // only qcow2 has snapshots
		l.qm("pve2", "disk", "move", "201", slot, "local", "--format", "qcow2", "--delete", "1")
	}
	l.qm("pve2", "snapshot", "201", "before")
	l.mustTearDown()
}

// Without lvs the plan knows nothing of the pool, so only the trial stands between the guest and its destruction.
func moveFromABrokenPool(l *lab) {
	on := func(host string) string {
		return l.withShortTimeouts(l.spec, func(d doc) {
			d["guests"] = doc{"db": doc{"host": host, "vmid": 201, "networks": []string{"lan"}}}
		})
	}
	l.mustApply(on("pve3"), 0)
	expect.NoError(l.t, "os.Remove", os.Remove(l.host("pve3", "usr/sbin/lvs")))
	l.fault("metadata-full", "pve3/local-lvm")
	l.mustReport(l.mustDo(3, "guests", "recreate", "db", "--destroy", "db"), "cannot create a test volume on storage local-lvm")
	l.mustBeHealthy("db")

	l.mustApply(on("pve2"), 0)
	l.mustHave("db", "scsi0: local-zfs:vm-201-", "scsi30: none")
	l.mustChangeNothing(on("pve2"))

	// A host without corosync lists the VMs of all hosts. The guest must not count twice.
	l.fault("corosync-down", "pve3")
	l.awaitStatus("corosync")
	l.mustBeHealthy("db")
}

// secretsOf returns the hosts that have a snippet or a private host key of a guest.
func (l *lab) secretsOf(guest string) (hosts []string) {
	for _, pattern := range []string{"root/var/lib/vz/snippets/hl-homelab-" + guest + "-*", "agent/state/hostkeys/homelab_" + guest + "_*"} {
		found, _ := filepath.Glob(l.path("hosts", "*", pattern))
		for _, file := range found {
			host, _, _ := strings.Cut(strings.TrimPrefix(file, l.path("hosts")+"/"), "/")
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

func (l *lab) mustTearDown() {
	l.t.Helper()
	l.mustDo(0, "destroy", "--all", "--confirm", "homelab")
	files, _ := filepath.Glob(l.path("hosts", "*", "root/var/lib/vz/*/*/*"))
	if left := slices.Concat(l.secretsOf("db"), l.secretsOf("web"), files); len(left)+len(l.confs()) > 0 {
		l.t.Errorf("left: %v, %v", left, l.confs())
	}
}
