package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"
)

const fromTemplate = `
-- homelab.yaml --
apiVersion: homelab/v1
name: lab
vmids: 200-299
templates: 9000-9009
networks:
  lan: {subnet: 192.0.2.0/24, gateway: 192.0.2.1, dns: [192.0.2.1]}
hosts:
  pve1: {bridges: {lan: vmbr0}, storage: {disks: local, images: local, snippets: local}}
  pve2: {bridges: {lan: vmbr0}, storage: {disks: local, images: local, snippets: local}}
images:
  golden: {template: 9000, %s}
guests:
  db: {host: pve2, image: golden, sshKeys: ["ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGJhc2U2NGJhc2U2NGJhc2U2NGJhc2U2NGJhc2U2NGJh me"], networks: [lan], cpus: 2, memory: 4GiB, disk: 20GiB}
-- seen/pve1.yaml --
%s
-- seen/pve2.yaml --
%s
`

func TestATemplateIsCopiedOnlyIfItIsTheOneAndFits(t *testing.T) {
	vm := func(keys string) string { return "vms: [{vmid: 9000, name: packer, " + keys + "}]" }
	const good = "template: true, template_disk: {vmid: 9000, build: b1, slot: scsi0}"
	const off = "state: silent"
	for _, c := range []struct{ name, keys, pve1, pve2, want string }{
		{"on another host", "", vm(good), "{}", "pve1 copies disk scsi0 of template 9000"},
		{"beside a plain VM", "", vm(""), vm(good), "pve2 copies disk"},
		{"twice", "", vm(good), vm(good), "both pve1 and pve2 have a template 9000"},
		{"twice, with a host", "host: pve1", vm(good), vm(good), "pve1 copies disk"},
		{"on the wrong host", "host: pve2", vm(good), "{}", "no template 9000 was found on pve2"},
		{"beside a node that is off", "", off, vm(good), "pve2 copies disk"},
		{"on a node that is off", "", off, "observation: {cluster_vmids: [{vmid: 9000, node: pve1, type: qemu, name: packer}]}", "cannot be looked for on pve1"},
		{"nowhere", "", "{}", "{}", "no host of the Spec has a template 9000"},
		{"a plain VM", "", vm(""), "{}", "is not a template"},
		{"ours", "", vm(good + ", guest: template@abababababab"), "{}", "belongs to homelab"},
		{"a container", "", "observation: {cluster_vmids: [{vmid: 9000, node: pve1, type: lxc}]}", "{}", "is a container"},
		{"an older agent", "", vm("template: true"), "{}", "too old to copy a template"},
		{"locked", "", vm(good + ", lock: create"), "{}", "is locked (create)"},
		{"UEFI", "", vm(good + ", hardware: {firmware: ovmf}"), "{}", "write firmware: ovmf"},
		{"too large", "", vm("template: true, template_disk: {build: b1, slot: scsi0, size_bytes: 32GiB}"), "{}", "has a disk of 32 GiB"},
		{"no boot order", "", vm("template: true, template_disk: {build: b1, other_slots: [scsi0, scsi1]}"), "{}", "--boot order=SLOT"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := tell(t, txtar.Parse(fmt.Appendf(nil, fromTemplate, c.keys, c.pve1, c.pve2))).plan()
			copies := strings.Contains(c.want, "copies")
			if got := prose(p); !strings.Contains(got, c.want) || copies != (len(p.GetSteps()) > 0) {
				t.Errorf("want %q:\n%s", c.want, got)
			}
		})
	}
}
