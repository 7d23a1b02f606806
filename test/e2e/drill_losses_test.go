//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/test/expect"
)

// losses are the disasters in which VMs are gone.
var losses = []disaster{
	{name: "dead SSD without our backup", hasMoreData: true, commands: 2, strike: func(d *drill) {
		damaged := d.addDamagedArchive(210)
		d.replaceSSD("lvm")
		d.mustSay(d.recoverOverSSH("--no-backup"), 0, "hlctl apply -f homelab.yaml")
		d.mustSay(d.typeCommand("apply", "-f", "homelab.yaml"), 0, "3 guests to restore", "scsi2 is excluded", "if that is damaged",
			filepath.Base(damaged)+" is damaged")
		expect.None(d.t, "protected archives", d.protectedArchives())

		d.mustAnswer("docker", "cat "+dockerFile, "secrets")
		expect.Absent(d.t, d.shellOutput("worker-1", "ls /srv/media"), "film")
		d.eventually("the archive counts as the claim's backup", func() (bool, string) {
			r := d.hlctl("volumes", "-o", "json")
			return strings.Contains(r.stdout, "backed-up"), r.String()
		})
	}},
	{name: "dead SSD, and one VM restored before apply", commands: 2, strike: func(d *drill) {
		d.replaceSSD("lvm")
		d.restoreVM(200, "100")
		d.recoverOverSSH("--no-backup")
		d.mustSay(d.typeCommand("apply", "-f", "homelab.yaml"), 0, "1 guest to restore")
	}},
	{name: "dead SSD, and one VM restored after apply", commands: 3, strike: func(d *drill) {
		d.replaceSSD("lvm")
		d.restoreVM(200, "100")
		d.recoverOverSSH("--no-backup")
		d.withoutArchives(func() {
			d.typed = append(d.typed, "apply")
			r := d.hlctl("apply", "-f", d.spec, "--yes")
			if r.exit == 0 || d.guests()["worker-1"].Health == "healthy" {
				d.t.Fatalf("apply has created an empty worker: %v", r)
			}
		})
		d.restoreVM(201, "101")
		d.typeCommand("apply", "-f", "homelab.yaml")
	}},
	{name: "dead SSD, and all VMs restored after apply", commands: 3, strike: func(d *drill) {
		d.replaceSSD("lvm")
		d.recoverOverSSH("--no-backup")
		d.withoutArchives(func() { d.mustSay(d.typeCommand("apply", "-f", "homelab.yaml"), 0, "no storage has a backup") })
		for _, vmid := range []int{200, 201} {
			d.qm("pve1", "stop", fmt.Sprint(vmid))
			d.restoreVM(vmid, fmt.Sprint(vmid, " --force 1"))
		}
		d.typeCommand("apply", "-f", "homelab.yaml")
	}},
	{name: "dead SSD without our backup, and new VMIDs", commands: 2, strike: func(d *drill) {
		d.replaceSSD("lvm")
		d.restoreVM(200, "100")
		d.restoreVM(201, "101")
		d.mustSay(d.recoverOverSSH("--no-backup"), 0, "hlctl apply -f homelab.yaml")
		d.typeCommand("apply", "-f", "homelab.yaml")
	}},
	{name: "dead SSD without our backup, and VMs restored after recover", commands: 2, strike: func(d *drill) {
		d.replaceSSD("lvm")
		d.mustSay(d.recoverOverSSH("--no-backup"), 0, "hlctl apply -f homelab.yaml")
		d.restoreVM(200, "200")
		d.restoreVM(201, "201")
		d.typeCommand("apply", "-f", "homelab.yaml")
	}},
	{name: "dead SSD, and Proxmox alone", commands: 0, strike: func(d *drill) {
		inGuest := d.saveSSHAccess()
		const read = "hostname; sudo cat " + drillFolder + "/data"
		_, before := inGuest("worker-1", read)
		inGuest("server-1", "true")
		expect.Contains(d.t, before, "worker-1", "rows")

		offSite := d.copyOwnBackups()
		d.replaceSSD("lvm")
		d.restoreVM(200, "100")
		d.restoreVM(201, "101")
		d.typeOnHost("pve1", "qm start 100")
		d.typeOnHost("pve1", "qm start 101")
		d.eventually("the volume is back", func() (bool, string) {
			_, after := inGuest("worker-1", read)
			return after == before, after
		})
		d.eventually("Kubernetes is back", func() (bool, string) { return inGuest("server-1", "sudo k3s kubectl get pv -o json | grep pvc-photos") })

		// The disaster is over. Some day, the user returns to homelab.
		d.recoverOverSSH("--from", offSite)
		d.typeCommand("apply", "-f", "homelab.yaml")
		d.typed = nil
	}},
	{name: "dead SSD with our backup", commands: 3, strike: func(d *drill) {
		offSite := d.copyOwnBackups()
		d.replaceSSD("lvm")
		d.recoverOverSSH("--from", offSite)

		var status string
		d.eventually("status offers to restore the VMs", func() (bool, string) {
			status = d.hlctl("status").stdout
			return strings.Contains(status, "to restore the VM"), status
		})
		expect.Absent(d.t, status, "k3s restore")
	}},
	{name: "dead SSD with our backup, and swapped VMIDs", commands: 3, strike: func(d *drill) {
		offSite := d.copyOwnBackups()
		d.replaceSSD("lvm")
		d.restoreVM(200, "201")
		d.restoreVM(201, "200")
		d.recoverOverSSH("--from", offSite)
	}},
	{name: "dead SSD replaced by ZFS", commands: 3, strike: func(d *drill) {
		offSite := d.copyOwnBackups()
		d.replaceSSD("zfs")
		d.recoverOverSSH("--from", offSite)
	}},
	{name: "lost server with a backup", commands: 2, strike: func(d *drill) {
		d.qm("pve1", "stop", "200")
		d.qm("pve1", "destroy", "200")
	}},
	{name: "lost worker that was recreated after its backup", commands: 2, strike: func(d *drill) {
		d.mustDo(0, "guests", "recreate", "worker-1")
		d.qm("pve1", "stop", "201")
		d.qm("pve1", "destroy", "201")
	}},
	{name: "lost server without a backup", commands: 3, strike: func(d *drill) {
		expect.NoError(d.t, "RemoveAll", os.RemoveAll(filepath.Join(d.nas, "dump")))
		d.qm("pve1", "stop", "200")
		d.qm("pve1", "destroy", "200")
	}},
}

// copyOwnBackups returns a folder with a new backup of the controller.
func (d *drill) copyOwnBackups() string {
	d.mustSay(d.hlctl("backup", "create"), 0)
	folder := d.t.TempDir()
	expect.NoError(d.t, "CopyFS", os.CopyFS(folder, os.DirFS(d.path("controllers/controller-1/state/backups"))))
	return folder
}

// replaceSSD installs Proxmox again, and adds the NAS. Only the two keys and the Spec are left of homelab.
func (d *drill) replaceSSD(layout string) {
	d.config = d.savedKeys()
	d.mustSay(run(d.t, "hl-lab", "down", "--dir", d.dir), 0)
	expect.NoError(d.t, "RemoveAll", os.RemoveAll(d.dir))

	d.up("--hosts", "1", "--pve", "standalone", "--layout", layout, realNodeGrace[0], realNodeGrace[1])
	d.fault("controller-kill", "controller-1")
	d.fault("agent-kill", "pve1")
	d.addNAS()
}

// withoutArchives does something while the NAS shows no backups of VMs, as if the user had added the wrong share.
func (d *drill) withoutArchives(do func()) {
	dump := filepath.Join(d.nas, "dump")
	expect.NoError(d.t, "Rename", os.Rename(dump, dump+".aside"))
	do()
	expect.NoError(d.t, "RemoveAll", os.RemoveAll(dump))
	expect.NoError(d.t, "Rename", os.Rename(dump+".aside", dump))
}

// restoreVM restores the newest backup of a VM.
func (d *drill) restoreVM(saved int, vmid string) {
	archives, err := filepath.Glob(fmt.Sprintf("%s/dump/vzdump-qemu-%d-*.vma", d.nas, saved))
	expect.NoError(d.t, "Glob", err)
	d.typeOnHost("pve1", "qmrestore nas:backup/"+filepath.Base(slices.Max(archives))+" "+vmid)
}

// recoverOverSSH sets up the controller and the host agent on the new installation.
func (d *drill) recoverOverSSH(flags ...string) result {
	h := newSSHHost(d.lab, "pve1", d.net+".1")
	args := slices.Concat([]string{"recover", "--yes", "--package", d.path("dist"), "--checksum", h.buildPackage()}, h.loginArgs())
	d.mustSay(d.hlctl(args...), 1, "nothing was done", "--no-backup, which gives up")
	return d.typeCommand(append(args, flags...)...)
}
