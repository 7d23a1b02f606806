//go:build e2e

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
)

// recoverController replaces the controller, with the newest backup or with the one that more names.
func (l *life) recoverController(more string) {
	l.concernBoth()
	l.mustInjectFault("controller-kill controller-1")
	l.mustSay(l.ask("recover root@%[1]s.201 --hosts %[1]s.1 --no-ssh --yes --root-key %[2]s %[3]s", l.net, l.path("pki", "ca.key"), more), 0)
	l.mustInjectFault("controller-start controller-1 %s", l.path("pki", "controller-controller-1"))
}

// recoverOlderBackup gives a new controller records that have missed an operation. The files of the Specs are up to date.
func (l *life) recoverOlderBackup() {
	dir := l.t.TempDir()
	l.ask("backup create")
	l.mustSay(l.ask("backup get --dir %s", dir), 0)
	files, _ := filepath.Glob(filepath.Join(dir, "*.age"))
	wish := l.anyOperation()
	l.note("# the backup misses: %s", wish.name)
	wish.happen(l)
	l.settle()
	l.recoverController("--from " + files[0])
	l.awaitOnline(pveNames(4)...)
	l.unapplied = true
	l.trial.unapplied = true
}

// adoptVM adopts a VM that was created by hand, runs an operation, and then deletes the VM.
func (l *life) adoptVM() {
	name := l.newName("found")
	vm := conf{host: "pve1", vmid: fmt.Sprint(700 + l.counted), name: name}
	mustWrite(l.t, l.host(vm.host, "var/lib/vz/snippets", name+".yaml"), byHand)
	image := "/var/lib/vz/" + name + ".raw"
	mustWrite(l.t, l.host(vm.host, image), string(bootableImage(l.random.Uint64(), 1<<20)))

	l.mustSay(l.qmOn(vm, "create", "--name", name, "--memory", "512", "--agent", "enabled=1", "--onboot", "1", "--boot", "order=scsi0",
		"--scsi0", "local:0,import-from="+image, "--scsi30", "local:cloudinit", "--net0", "virtio,bridge=vmbr0"+l.vlanTag,
		"--ipconfig0", "ip="+l.net+".111/24", "--ciuser", "ubuntu", "--cicustom", "user=local:snippets/"+name+".yaml"), 0)
	l.mustSay(run(l.t, "hl-lab", "qm", "--dir", l.dir, vm.host, "disk", "resize", vm.vmid, "scsi0", "4G"), 0)
	l.mustSay(l.qmOn(vm, "start"), 0)
	l.eventually("the guest agent of "+name, func() (bool, string) {
		r := run(l.t, "hl-lab", "qm", "--dir", l.dir, vm.host, "agent", vm.vmid, "ping")
		return r.exit == 0, r.String()
	})

	l.edit(func(doc) {})
	l.mustSay(l.ask("import %s -f %s --write", vm.vmid, l.spec), 0)
	l.do("guests adopt %s -f %s", name, l.spec).mustExit(l.t, 0)
	l.apply()
	l.markDisk(name)

	all := slices.Concat(operations, maintenanceOperations)
	wish := all[l.random.IntN(len(all))]
	l.note("# with the adopted VM: %s", wish.name)
	wish.happen(l)
	l.settle()
	l.mustAnswer(name, "sudo cat /root/marker", "family")

	l.runQM(name, "set", "--protection", "0")
	l.do("guests delete %[1]s --destroy %[1]s", name)
	l.edit(func(d doc) { delete(at(d, "guests"), name) })
}
