//go:build e2e

package e2e

import (
	"strings"

	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// standIn replaces a command of the guide that needs make, the internet, or a shell on a real host.
type standIn struct {
	command  string // its beginning
	testedBy string
	instead  func()
}

func (g *guideReader) standIns() []standIn {
	l := g.l
	nothing := func() {}
	const overSSH = "TestHostsAreUpgradedAndRemoved, TestInstallationOfAFirstHost"
	return []standIn{
		{"make ", "test.TestDistMakeInstallAndUninstall", nothing},
		{"git clone ", overSSH, g.joinFleetOfLab},
		{"cd home", "the reader, whose commands all run in one folder", nothing},
		{"hlctl notify add --heartbeat ", "a receiver on this machine", func() {
			g.typeAndSee("hlctl notify add --heartbeat 'http://"+l.notificationReceiver()+"'", "")
		}},
		{"hlctl notify add ", "a receiver on this machine", func() {
			g.typeAndSee("hlctl notify add 'ntfy://"+l.notificationReceiver()+"'", "")
		}},
		{"hlctl hosts add root@192.0.2.12 root@192.0.2.13", overSSH, func() {
			l.up("--hosts", "3")
			g.enlargeNAS("pve2", "pve3")
			l.awaitOnline("pve1", "pve2", "pve3")
		}},
		{"hlctl hosts upgrade", overSSH, nothing},
		{"hlctl hosts remove pve", overSSH, nothing},
		{"ssh root@192.0.2.11 'mkdir -p /mnt/usb/homelab && touch /mnt/usb/homelab/.homelab-backups'", "TestBackupsAreCopiedVerifiedAndRestored", func() {
			g.must("mkdir -p ../usb/homelab && touch ../usb/homelab/.homelab-backups")
		}},
		{"hlctl recover root@192.0.2.12", "TestRecoverReplacesALostController", func() {
			g.typeAndSee("hlctl recover root@"+l.net+".201 --hosts "+l.net+".2 --no-ssh", "with the backup of")
			l.fault("controller-start", "controller-1", g.dir+"/.config/homelab/controller-controller-1")
			g.await("hlctl hosts", func(out string) bool { return strings.Count(out, "online") == 3 })
		}},
	}
}

// restoreSavedKeys gives the reader the two keys, and the port of the lab's guests for hlctl ssh.
func (g *guideReader) restoreSavedKeys() {
	g.must(`cp ../pki/fleet.key ../hlctl.ssh_config .config/homelab; cp ../pki/ca.key .config/homelab/root-ca.key`)
}

// scenes returns what must have happened before a section of the guide, by its heading.
func (g *guideReader) scenes() map[string]func() {
	l := g.l
	return map[string]func(){
		"GitOps: plan on a pull request, apply on a merge": g.runWorkflow,
		"Your existing VMs": func() {
			l.qm("pve2", "create", "117", "--name", "media", "--memory", "512", "--scsi0", "local-lvm:4", "--net0", "virtio,bridge=vmbr0")
		},
		"Repair a guest": func() {
			l.fault("guest-crash", "server-2")
			g.await("hlctl status", func(out string) bool { return strings.Contains(out, "hlctl guests start server-2") })
		},
		"Patch guests and hosts in a rolling update": func() {
			l.fault("updates", "worker-1", "kernel")
			l.fault("updates", "pve3", "kernel")
		},
		"Upgrade k3s":          func() { l.fault("k3s-channel", "stable", "v1.37.3+k3s1") },
		"Upgrade the OS image": func() { g.changeAndApply("guests: {worker-1: {image: ubuntu-26.04}}") },
		"Your own machine is lost": func() {
			g.must("rm -r .config/homelab/* .kube")
			g.restoreSavedKeys()
		},
		"The controller is lost": func() { l.fault("controller-kill", "controller-1") },
	}
}

// addNAS does what the quick start has the reader do in Proxmox.
func (g *guideReader) addNAS() {
	g.l.addExportedNAS()
	g.enlargeNAS(g.l.hostNames()...)
}

// enlargeNAS lets the hosts see room for the retention, which the lab's default lacks.
func (g *guideReader) enlargeNAS(hosts ...string) {
	for _, host := range hosts {
		h, err := pve.Open(g.l.path("hosts", host))
		expect.NoError(g.l.t, "Open", err)
		expect.NoError(g.l.t, "Update", h.Update(func(c *node.Config) {
			c.Storages = append(c.Storages, node.StorageConfig{Name: "nas", Type: "nfs", TotalBytes: 1 << 40})
		}))
	}
}

func (g *guideReader) changeAndApply(change string) {
	g.save("# homelab.yaml: add or change\n" + change)
	g.typeAndSee("hlctl apply -f homelab.yaml", "")
}

// await repeats a command until its output is right.
func (g *guideReader) await(command string, right func(out string) bool) {
	g.l.t.Helper()
	g.l.eventually(command, func() (bool, string) {
		r := g.sh(command)
		return right(r.stdout), r.String()
	})
}
