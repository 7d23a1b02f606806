//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// Two machines with real systemd and apt. The controller runs on the first, and so reboots in the middle of each command.
func TestRebootOfTheControllersHostUnderSystemd(t *testing.T) {
	runInParallel(t)
	s := newSiteForUpdates(t, 2)
	needsDebian(t)
	first, second := s.machines[0], s.machines[1]
	pack := s.packageFlags("1.0")
	s.mustHlctl("init", "homelab", "--controller", "c1@"+first.address, "--out", s.path("home", "homelab.yaml"))

	for _, m := range s.machines {
		m.serveRepositories()
		m.mustRunAsRoot("cat >/usr/local/bin/uname && chmod 755 /usr/local/bin/uname && echo 6.8.12-9-pve >/run/kernel", unameScript)
		m.publishDebs(m.name, "proxmox-kernel=6.8.12-9 proxmox-kernel-6.8.12-9-pve=1")
		m.mustRunAsRoot("apt-get update && apt-get install -y proxmox-kernel")
		s.add(m, pack...)
	}

	s.mustApply(s.spec, 0)
	const boots = "journalctl --list-boots --no-pager | grep -cE '^ *-?[0-9]'"

	t.Log(s.mustHlctl("hosts", "reboot", first.name, "--yes"))
	first.mustPrint(boots, "2")
	s.mustBeHealthy(guestNames(2)...)

	for _, m := range s.machines {
		m.publishDebs(m.name+"-new", "proxmox-kernel=6.8.12-10 proxmox-kernel-6.8.12-10-pve=1")
	}
	t.Log(s.mustHlctl("update", "--hosts", "--yes"))
	first.mustPrint("uname -r; "+boots, "6.8.12-10-pve\n3")
	second.mustPrint("uname -r; "+boots, "6.8.12-10-pve\n2")
	if got := strings.Fields(s.read("boots.log")); len(got) != 5 || got[3] != "k3s-2" {
		t.Errorf("the guests booted as %q; want one boot for each reboot of a host, and the controller's host last", got)
	}
	s.mustBeHealthy(guestNames(2)...)
	s.mustChangeNothing(s.spec)
}
