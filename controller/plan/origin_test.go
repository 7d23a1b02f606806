package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/test/expect"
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

func TestTemplateIsCopiedOnlyIfUniqueAndCompatible(t *testing.T) {
	vm := func(keys string) string { return "vms: [{vmid: 9000, name: packer, " + keys + "}]" }
	const good = "template: true, template_disk: {vmid: 9000, build: b1, slot: scsi0}"
	const off = "state: silent"

	for _, c := range []struct{ name, keys, pve1, pve2, want string }{
		{name: "on another host", keys: "", pve1: vm(good), pve2: "{}", want: "pve1/golden: copies disk scsi0 of template 9000"},
		{name: "beside a plain VM", keys: "", pve1: vm(""), pve2: vm(good), want: "pve2/golden: copies disk"},
		{name: "twice", keys: "", pve1: vm(good), pve2: vm(good), want: "both pve1 and pve2 have a template 9000"},
		{name: "twice, with a host", keys: "host: pve1", pve1: vm(good), pve2: vm(good), want: "pve1/golden: copies disk"},
		{name: "on the wrong host", keys: "host: pve2", pve1: vm(good), pve2: "{}", want: "no template 9000 was found on pve2"},
		{name: "beside a node that is off", keys: "", pve1: off, pve2: vm(good), want: "pve2/golden: copies disk"},
		{
			name: "on a node that is off", keys: "", pve1: off,
			pve2: "observation: {cluster_vmids: [{vmid: 9000, node: pve1, type: qemu, name: packer}]}",
			want: "cannot check for template 9000 on pve1",
		},
		{name: "nowhere", keys: "", pve1: "{}", pve2: "{}", want: "no host of the Spec has a template 9000"},
		{name: "a plain VM", keys: "", pve1: vm(""), pve2: "{}", want: "is not a template"},
		{name: "ours", keys: "", pve1: vm(good + ", guest: template@abababababab"), pve2: "{}", want: "belongs to homelab"},
		{
			name: "a container", keys: "",
			pve1: "observation: {cluster_vmids: [{vmid: 9000, node: pve1, type: lxc}]}", pve2: "{}",
			want: "is a container",
		},
		{name: "a driver that cannot copy", keys: "", pve1: vm("template: true"), pve2: "{}", want: "cannot copy a template"},
		{name: "locked", keys: "", pve1: vm(good + ", lock: create"), pve2: "{}", want: "is locked (create)"},
		{name: "UEFI", keys: "", pve1: vm(good + ", hardware: {firmware: ovmf}"), pve2: "{}", want: "set firmware: ovmf"},
		{
			name: "too large", keys: "",
			pve1: vm("template: true, template_disk: {build: b1, slot: scsi0, size_bytes: 32GiB}"), pve2: "{}",
			want: "has a disk of 32 GiB",
		},
		{
			name: "no boot order", keys: "",
			pve1: vm("template: true, template_disk: {build: b1, other_slots: [scsi0, scsi1]}"), pve2: "{}",
			want: "--boot order=SLOT",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := parseStory(t, txtar.Parse(fmt.Appendf(nil, fromTemplate, c.keys, c.pve1, c.pve2))).plan()
			copies := strings.Contains(c.want, "copies")
			expect.Contains(t, renderProse(p), c.want)
			expect.Equal(t, "has steps", len(p.GetSteps()) > 0, copies)
		})
	}
}
