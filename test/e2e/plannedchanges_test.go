//go:build e2e

package e2e

import (
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// plannedCommandsInLab puts what the lab offers in place of a second network and a shell on a host.
func plannedCommandsInLab(l *lab) *strings.Replacer {
	fault := "hl-lab fault --dir " + l.dir
	restartController := fault + " controller-kill controller-1; " + fault + " controller-start controller-1 " + l.path("pki/controller-controller-1") +
		`; for i in $(seq 180); do [ "$(hlctl hosts | grep -c online)" = 2 ] && break; sleep 1; done`
	return strings.NewReplacer(
		// The new subnet is the upper half of the lab's own, which no other lab uses.
		"198.51.100.0/24", l.net+".128/25",
		"198.51.100.20-198.51.100.49", l.net+".130-"+l.net+".149",
		"198.51.100.1", l.net+".253",

		"hosts remove pve3", "hosts remove pve3 --no-ssh --yes",
		"ssh root@192.0.2.11 qm", "ssh -F .ssh/config root@192.0.2.11 qm",
		"recover root@192.0.2.12 --replace", "recover root@192.0.2.201 --hosts 192.0.2.12 --replace --no-ssh --yes",
		"ssh root@192.0.2.11 systemctl disable --now hl-controller", restartController,
		"hlctl hosts remove pve1", restartController+"; hlctl hosts remove pve1 --no-ssh --yes",
	)
}

// plannedChangesInLab returns the page, without the section that has a test of its own.
func plannedChangesInLab(l *lab) []guidePart {
	inLab := plannedCommandsInLab(l)
	_, parts := splitSection(partsOfPage(l.t, "planned-changes.md"), replaceHostHeading)
	for i := range parts {
		parts[i].code = inLab.Replace(parts[i].code)
	}
	return parts
}

// Each scene checks the result of the procedure before it. The lab cannot upgrade Proxmox, so the last host is only drained.
func TestPlannedChangesGuideWorks(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{more: []string{"--layout", "lvm", "--node-grace", "15s"}})
	l.shareStorage()
	g := newGuideReader(l)
	g.must("mkdir -p .config/homelab; cp ../hlctl.yaml .config/homelab; cp ../pki/ca.pem .config/homelab/root-ca.pem")
	g.restoreSavedKeys()
	l.spec = g.dir + "/homelab.yaml"

	g.save(`# homelab.yaml
apiVersion: homelab/v1
name: home
networks: {lan: {range: 192.0.2.20-192.0.2.49}}
guests:
  server-1: {host: pve2, vmid: 200, k3s: {role: server}}
  worker-1: {vmid: 201, k3s: {role: agent}}
`)
	g.changeAndApply("defaults: {hosts: [pve3]}")
	expect.Equal(t, "first host of worker-1", l.guests()["worker-1"].Host, "pve3")
	l.inGuest("worker-1", "echo photos >/home/ubuntu/file")

	g.followParts(plannedChangesInLab(l), map[string]func(){
		"Move to another storage": func() {
			expect.Equal(t, "host of worker-1", l.guests()["worker-1"].Host, "pve1")
			expect.Absent(t, l.hlctl("hosts").stdout, "pve3")
		},
		"Change the subnet": func() {
			config := l.qm("pve1", "config", "201")
			expect.Contains(t, config, "scsi0: nas:201/", "scsi30: none")
			expect.Absent(t, config, "cloudinit")
			expect.Absent(t, config, "local-lvm")
		},
		"Move the controller": func() {
			l.mustHave("server-1", "ip="+l.net+".130/25,gw="+l.net+".253")
			l.mustHave("worker-1", "ip="+l.net+".131/25,gw="+l.net+".253")
			expect.Contains(t, l.output("worker-1", "cat /etc/resolv.conf"), "nameserver "+l.net+".253")
		},
		"Upgrade Proxmox from 8 to 9": func() {
			l.mustBeHealthy("server-1", "worker-1")

			// A second laptop finds the controller on its new host.
			g.must("rm -r .config/homelab/* .kube")
			g.restoreSavedKeys()
			g.follow("hlctl recover root@192.0.2.11 --name laptop2", "")
			g.typeAndSee("hlctl trust", "admin laptop2")

			g.changeAndApply(`defaults: {sshKeys: ["ssh-ed25519 AAAA... you@laptop", "ssh-ed25519 AAAA... anna@laptop"]}`)
			secondKey := strings.Fields(l.read("anna.pub"))[1]
			expect.Contains(t, l.output("worker-1", "cat /home/ubuntu/.ssh/authorized_keys"), secondKey)
		},
	})

	l.mustBeHealthy("server-1", "worker-1")
	expect.Contains(t, l.output("worker-1", "cat /home/ubuntu/file"), "photos")
	l.mustChangeNothing(l.spec)
}
