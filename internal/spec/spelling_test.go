package spec

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/homeiac/homelab/test/expect"
)

// small is a valid Spec. A test replaces NETWORK, DEFAULT, GUEST, MEMBER or CLUSTER with further keys.
const small = `apiVersion: homelab/v1
name: home
vmids: 200-299
x-size: &size {cpus: 2, memory: 2GiB, disk: 8GiB, networks: [lan], sshKeys: [./me.pub]}
networks:
  lan:
    <<: {subnet: 192.0.2.0/24}
    NETWORK
hosts: {pve1: {bridges: {lan: vmbr0}, storage: {disks: local-lvm, images: local, snippets: local}}}
images: {noble: {url: "https://example.org/a", checksums: "https://example.org/b"}}
defaults:
  <<: *size
  image: noble
  DEFAULT
guests:
  one:
    host: pve1
    GUEST
    k3s:
      <<: {role: server}
      MEMBER
k3s:
  <<: {version: v1.35.0+k3s1}
  CLUSTER
`

// smallWith returns small with further lines. It takes pairs of a placeholder and its line.
func smallWith(lines ...string) []byte {
	return []byte(strings.NewReplacer(append(lines, "NETWORK", "", "DEFAULT", "", "GUEST", "", "MEMBER", "", "CLUSTER", "")...).Replace(small))
}

func mustParse(t *testing.T, text []byte) *Spec {
	t.Helper()
	s, faults := Parse("homelab.yaml", text)
	if len(faults) > 0 {
		t.Fatalf("want no faults, got:\n%s\nin:\n%s", faults, text)
	}
	return s
}

func TestOtherSpellingsMeanTheSame(t *testing.T) {
	schema := compiledSchema(t)
	for _, c := range [][3]string{
		{"GUEST", "memory: 4G", "memory: 4GiB"},
		{"GUEST", "memory: 4Gi", "memory: 4GiB"},
		{"GUEST", "memory: 4096M", "memory: 4GiB"},
		{"GUEST", "ram: 4 gb", "memory: 4GiB"},
		{"GUEST", "memory: 4096", "memory: 4GiB"},
		{"GUEST", "memory: 4", "memory: 4GiB"},
		{"GUEST", "memory: 1.3GiB", "memory: 1332MiB"},
		{"GUEST", "disk_size: 32", "disk: 32GiB"},
		{"GUEST", `cores: "4"`, "cpus: 4"},
		{"GUEST", "<<: {vCPUs: 04}", "cpus: 4"},
		{"GUEST", "on_boot: no", "onboot: false"},
		{"GUEST", "onboot: 0", "onboot: false"},
		{"GUEST", "backup: false", "backup: exclude"},
		{"GUEST", "clone: no", "clone: off"},
		{"GUEST", "bios: UEFI", "firmware: ovmf"},
		{"GUEST", "tags: web;DB;db", "tags: [db, web]"},
		{"GUEST", "startup: 2,up=30", "startup: {order: 2, up: 30}"},
		{"GUEST", "timeouts: {boot: 300, join: 20 min}", "timeouts: {boot: 5m, join: 20m}"},
		{"GUEST", "keep: 2w", "keep: 14d"},
		{"GUEST", "ssh-keys: ./other.pub", "sshKeys: [./other.pub]"},
		{"GUEST", "network: {network: lan, ip: DHCP, macaddr: bc24.1100.0001}", "networks: [{network: lan, mac: 'BC:24:11:00:00:01'}]"},
		{"GUEST", "dataDisks: [{slot: scsi1, storage: local-lvm, size: 1T}]", "dataDisks: [{slot: scsi1, storage: disks, size: 1TiB}]"},
		{"GUEST", "usb: host=0x18D1:0x9302,usb3=yes", `usb: ["18d1:9302,usb3=1"]`},
		{"GUEST", "pci: rombar=off,mapping=GPU", `pci: ["mapping=GPU,rombar=0"]`},
		{"GUEST", "machine: type=q35,viommu=intel", "machine: q35,viommu=intel"},
		{"GUEST", "options: {agent: true, scsihw: virtio-scsi-single, numa: 1}", "options: {numa: 1}"},
		{"NETWORK", "cidr: 192.0.2.7/24", "subnet: 192.0.2.0/24"},
		{"NETWORK", "nameserver: 192.0.2.1 192.0.2.2", "dns: [192.0.2.1, 192.0.2.2]"},
		{"NETWORK", "searchdomain: home.arpa.", "search: [home.arpa]"},
		{"MEMBER", "role: master", "role: server"},
		{"MEMBER", "role: control-plane", "role: server"},
		{"MEMBER", "labels: {gpu: true, v: 1.10, a: }", `labels: {gpu: "true", v: "1.10", a: ""}`},
		{"MEMBER", "node-label: [gpu=yes]", `labels: {gpu: "yes"}`},
		{"MEMBER", "taints: [{key: gpu, value: true, effect: noschedule}]", "taints: [gpu=true:NoSchedule]"},
		{"CLUSTER", "version: 1.34.2-k3s1", "version: v1.34.2+k3s1"},
		{"CLUSTER", `config: {debug: on, selinux: "no"}`, "config: {debug: true, selinux: false}"},
	} {
		text := smallWith(c[0], c[1])
		if diff := cmp.Diff(mustParse(t, smallWith(c[0], c[2])), mustParse(t, text),
			cmpopts.IgnoreUnexported(Spec{}), cmpopts.EquateComparable(netip.Addr{}, netip.Prefix{})); diff != "" {
			t.Errorf("Spec with %s (-want +got):\n%s", c[1], diff)
		}
		if err := schema.Validate(asWritten(text)); err != nil {
			t.Errorf("editors mark %s: %v", c[1], err)
		}
	}
}

func TestAmbiguousValuesAreRefused(t *testing.T) {
	for line, want := range map[string]string{
		"memory: 256":           "needs a unit (e.g. 256MiB or 256GiB)",
		"memory: 4194304":       "needs a unit",
		"disk: 20480":           "needs a unit",
		"keep: 7":               "is not a duration",
		"cpus: 010":             "could be read as octal",
		"sockets: 2":            "unknown key",
		"cpus: 2\n    cores: 4": "duplicate key",
	} {
		if _, faults := Parse("f", smallWith("GUEST", line)); len(faults) != 1 || !strings.Contains(faults[0].Message, want) {
			t.Errorf("%s: want one fault with %q, got:\n%s", line, want, faults)
		}
	}
}

func TestValuesAcceptedByProxmoxAndKubernetesAreValid(t *testing.T) {
	for _, lines := range [][]string{
		{"NETWORK", "mtu: 1"},
		{"NETWORK", "subnet: 192.0.2.8/31", "GUEST", "networks: [{network: lan, ip: 192.0.2.8}]"},
		{"NETWORK", "gateway: 198.51.100.1", "GUEST", "networks: [{network: lan, ip: 192.0.2.8/32}]"},
		{"NETWORK", "subnet: 2001:db8::/64\n    gateway: fe80::1"},
		{"GUEST", "user: jane.doe"},
		{"GUEST", `pci: ["01:00.0;01:00.1,vendor-id=0x10DE", "10000:02:00.0", "00:02.0,mdev=i915-V5_4", "00:02.0,mdev=i915-V5_4"]`},
		{"GUEST", "usb: [spice, spice]"},
		{"MEMBER", "taints: [node-role.kubernetes.io/control-plane:NoSchedule, node.kubernetes.io/x=1:NoExecute]"},
	} {
		mustParse(t, smallWith(lines...))
	}
}

func TestK3sValueThatWorksAsTextStaysText(t *testing.T) {
	got := mustParse(t, smallWith("CLUSTER", `config: {etcd-s3-region: no, debug: 1, selinux: "true", write-kubeconfig-mode: 0644}`)).K3s.Config
	if diff := cmp.Diff(map[string]any{"etcd-s3-region": "no", "debug": "1", "selinux": "true", "write-kubeconfig-mode": "0644"}, got); diff != "" {
		t.Errorf("config (-want +got):\n%s", diff)
	}
}

func TestKeyWithoutValueIsNotInherited(t *testing.T) {
	g := mustParse(t, smallWith("DEFAULT", "options: {balloon: 0, numa: 1}\n  startup: {order: 1, up: 5}", "GUEST", "options: {balloon: }\n    startup: {order: }")).Guests["one"]
	expect.DeepEqual(t, "options and startup", fmt.Sprint(g.Options, g.Startup), "map[numa:1] up=5")
}

func TestEmptyDocumentsAreSkipped(t *testing.T) {
	for _, end := range []string{"---\n", "...\n", "---\n# the end\n...\n"} {
		mustParse(t, []byte("---\n"+string(smallWith())+end))
	}
}

func TestBytesAreCountedAfterExpansion(t *testing.T) {
	long := strings.Repeat("x", 100<<10)
	var guests strings.Builder
	for i := range 200 {
		fmt.Fprintf(&guests, "  g%d: {host: pve1, sshKeys: [./big.pub]}\n", i)
	}
	many := func(text []byte) []byte {
		return []byte(strings.Replace(string(text), "guests:\n", "guests:\n"+guests.String(), 1))
	}

	for want, text := range map[string][]byte{
		"once its aliases": smallWith("GUEST", "verify: [&s "+long+strings.Repeat(", *s", 200)+"]"),
		"entries of lists": smallWith("GUEST", "verify: ["+strings.Repeat("a,", maxEntries)+"]"),
		"once defaults":    many(smallWith("DEFAULT", "verify: ["+long+"]")),
		"the k3s settings": many(smallWith("CLUSTER", "config: {kubelet-arg: "+long+"}")),
	} {
		if _, faults := Parse("f", text); len(faults) != 1 || !strings.Contains(faults[0].Message, want) {
			t.Errorf("want one fault with %q, got:\n%.200s", want, faults)
		}
	}

	keys := []byte(laptop + strings.Repeat("x", 60<<10))
	twice := strings.ReplaceAll(string(many(smallWith())), "[./big.pub]", "[./big.pub, ./big.pub]")
	_, _, _, faults := InlineFiles("f", []byte(twice), func(string) ([]byte, error) { return keys, nil }, noFolder)
	expect.DeepEqual(t, "faults", faults.String(), "f: is larger than the limit of 16 MiB with the files that it names\n1 error.")
}
