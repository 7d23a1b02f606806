//go:build e2e

package e2e

import "fmt"

// docs/reference/selftest.md promises that homelab works when the Proxmox API has another certificate or is down.
// All other VMs stay as they were.
func worksWithoutTheProxmoxAPI(l *lab) {
	t := l.t
	ssh := needsProgram(t, "ssh")

	l.mustApply(l.spec, 0)
	l.qm("pve1", "create", "118", "--name", "photos", "--scsi0", "local:4", "--net0", "virtio,bridge=vmbr0")
	r := newReader(l)
	defer removeAll(r.dir)
	r.must(fmt.Sprintf(`mkdir .ssh; cp ../hosts.ssh_config .ssh/config; printf '#!/bin/sh\nexec %s -F "$HOME/.ssh/config" "$@"\n' >path/ssh`, ssh))
	const others = `cat ../pmxcfs/nodes/*/qemu-server/[12]*.conf ../hosts/*/root/run/qemu-server/*.pid`
	before := r.sh(others)

	host := l.net + ".1"
	r.typeAndSee("hlctl import 201 -f none.yaml --from-api https://"+host+":8006 --api-fingerprint $(printf %064d 0)",
		"warning: the certificate of "+host+":8006 does not match --api-fingerprint\nreading over SSH instead\nvmid: 201")
	r.must("rm -f ../hosts/pve1/api-connections") // the lab fails if anything else connects to the API

	r.typeAndSee("ssh root@"+host+" systemctl stop pveproxy", "")
	r.typeAndSee("hlctl plan -f homelab.yaml", "healthy, nothing to do.")
	r.typeAndSee("ssh root@"+host+" systemctl start pveproxy", "")

	after := r.sh(others)
	before.wantExit(t, 0)
	if after.stdout != before.stdout {
		t.Errorf("other VMs = %v, want %v\n%s", after.stdout, before.stdout, before)
	}
}
