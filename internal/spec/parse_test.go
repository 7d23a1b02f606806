package spec

import (
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/test/expect"
)

func exampleText(t *testing.T) []byte {
	t.Helper()
	data, err := os.ReadFile("../../docs/examples/homelab.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func exampleSpec(t *testing.T) *Spec {
	t.Helper()
	s, faults := Parse("homelab.yaml", exampleText(t))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestExampleIsParsedCompletely(t *testing.T) {
	s := exampleSpec(t)
	if got, want := s.GuestNames(), []string{"k3s-vm-fun-bedbug", "k3s-vm-pumped-piglet", "k3s-vm-pve", "k3s-vm-still-fawn"}; !cmp.Equal(got, want) {
		t.Errorf("guests = %v, want %v", got, want)
	}
	if got, want := s.HostNames(), []string{"fun-bedbug", "pumped-piglet", "pve", "rapid-civet", "still-fawn"}; !cmp.Equal(got, want) {
		t.Errorf("hosts = %v, want %v", got, want)
	}

	timeouts := Timeouts{Boot: 5 * time.Minute, CloudInit: 10 * time.Minute, Join: 10 * time.Minute, UnwellAfter: time.Minute, Soak: 30 * time.Second, Drain: time.Minute, Verify: 2 * time.Minute}
	order := 3
	up := 60
	want := &Guest{
		Name: "k3s-vm-still-fawn", Host: "still-fawn", VMID: 108, Image: "noble", Clone: CloneAuto, User: "ubuntu",
		KeyFiles: []string{"~/.ssh/id_ed25519.pub"},
		NICs:     []NIC{{Network: "lan", Address: netip.MustParsePrefix("192.0.2.212/24")}},
		CPUs:     4, Memory: Memory{Bytes: 24 * GiB}, Disk: 700 * GiB, Firmware: FirmwareSeaBIOS,
		USB: []string{"18d1:9302,usb3=1"}, HookScript: "local:snippets/gpu-reset.sh",
		Startup: Startup{Order: &order, Up: &up}, Tags: []string{"gpu"}, Verify: []string{"test -e /dev/dri/renderD128"},
		OnBoot: true, Backup: true, State: StateRunning, OnUnhealthy: PolicyRecreate, Timeouts: timeouts, Keep: 7 * 24 * time.Hour,
		K3s: &K3sNode{Role: RoleServer},
		Own: map[string]bool{"host": true, "vmid": true, "cpus": true, "memory": true, "disk": true, "networks": true,
			"usb": true, "hookscript": true, "startup": true, "tags": true, "verify": true, "k3s": true},
	}
	expect.DeepEqual(t, "guest", s.Guests["k3s-vm-still-fawn"], want)

	piglet := s.Guests["k3s-vm-pumped-piglet"]
	expect.DeepEqual(t, "Backup", piglet.Backup, false)
	expect.DeepEqual(t, "OnUnhealthy", piglet.OnUnhealthy, PolicyReport)
	expect.DeepEqual(t, "own onUnhealthy", piglet.Own["onUnhealthy"], true)
	expect.DeepEqual(t, "NodeName", piglet.NodeName(), "k3s-vm-pumped-piglet-gpu")
	expect.DeepEqual(t, "DataDisks", piglet.DataDisks, []DataDisk{{Slot: "scsi1", Storage: "bulk", Size: 200 * GiB, Mount: "/srv/bulk"}})

	pve := s.Guests["k3s-vm-pve"]
	expect.DeepEqual(t, "Standby", pve.IsStandby(), true)
	expect.DeepEqual(t, "IsServer", pve.IsServer(), true)
	expect.DeepEqual(t, "IsK3sNode", pve.IsK3sNode(), false)
	expect.DeepEqual(t, "OnBoot", pve.OnBoot, false)
	expect.DeepEqual(t, "Memory", pve.Memory, Memory{Percent: 30})

	if h := s.Hosts["rapid-civet"]; h.Enabled {
		t.Error("rapid-civet is enabled")
	}
	if bridge, ok := s.Hosts["pve"].Bridge("lan"); !ok || bridge != "vmbr25gbe" {
		t.Errorf("Bridge(lan) = %q, %v, want vmbr25gbe", bridge, ok)
	}
	if storage, ok := s.Hosts["pumped-piglet"].Storage("bulk"); !ok || storage != "local-3TB" {
		t.Errorf("Storage(bulk) = %q, %v, want local-3TB", storage, ok)
	}
	expect.DeepEqual(t, "Protected(102)", s.Protected(102), true)
	expect.DeepEqual(t, "Protected(104)", s.Protected(104), false)
	expect.DeepEqual(t, "Protected(116)", s.Protected(116), true)

	wantK3s := &K3s{Version: "v1.35.0+k3s1", Endpoint: "192.0.2.79", Source: Source{Script: DefaultScript},
		Config: map[string]any{"disable": []string{"servicelb"}, "write-kubeconfig-mode": "0644", "tls-san": []string{"k3s.homelab"}}, Snapshots: DefaultSnapshots}
	expect.DeepEqual(t, "k3s", s.K3s, wantK3s)
	mustBeNone(t, "warnings", s.Warnings)
}

func TestURLSchemesAreLowerCased(t *testing.T) {
	text := strings.Replace(exampleOdd, ", existing: 1", "", 1)
	text = strings.Replace(text, `"https://example.org/a"`, `"HTTPS://example.org/A", mirrors: ["File:/srv/A"]`, 1)
	s, faults := Parse("homelab.yaml", []byte(text))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	expect.DeepEqual(t, "URL", s.Images["1"].URL, "https://example.org/A")
	expect.DeepEqual(t, "mirrors", s.Images["1"].Mirrors, []string{"file:/srv/A"})
}

const exampleOdd = `apiVersion: homelab/v1
name: "123"
vmids: 200-299
networks: {y: {subnet: 10.0.0.0/24}}
hosts: {on: {bridges: {y: vmbr0}, storage: {disks: a1, images: a1, snippets: a1}}, off: {enabled: false}}
images: {1: {url: "https://example.org/a", sha256: 0000000000000000000000000000000000000000000000000000000000000000}}
defaults: {image: "1", networks: [y], sshKeys: [/keys], cpus: 1, memory: 1GiB, disk: 1GiB, onUnhealthy: recreate, timeouts: {boot: 1m, join: 2m}}
x-small: &small {cpus: 3, memory: 25%, onUnhealthy: restart}
guests:
  y: {<<: *small, host: "on", timeouts: {boot: 7m}, networks: [{network: y, ip: 10.0.0.5}, {network: y, mac: 52-54-00-12-34-56}]}
  true: {<<: [{cpus: 5}, *small], host: "off"}
  "0": {host: "on", state: stopped, startup: {order: 0, down: 9}, existing: 1}
`

func TestDefaultPolicyIsRepair(t *testing.T) {
	s, faults := Parse("homelab.yaml", []byte("apiVersion: homelab/v1\nname: home\nguests: {server: {k3s: {role: server}}, nas: {cpus: 1}}\n"))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}

	expect.Equal(t, "the policy of a node", s.Guests["server"].OnUnhealthy, PolicyRepair)
	expect.Equal(t, "the policy of another guest", s.Guests["nas"].OnUnhealthy, PolicyRepair)
}

// The cluster has no copy of such a guest's data, so only the guest's own entry can allow a recreation.
func TestGuestWithoutK3sIsRecreatedOnlyByItsOwnSetting(t *testing.T) {
	text := strings.Replace(exampleOdd, `startup: {order: 0, down: 9}, existing: 1}`, `onUnhealthy: recreate}`, 1)
	s, faults := Parse("homelab.yaml", []byte(text))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	if p := s.Guests["0"].OnUnhealthy; p != PolicyRecreate {
		t.Errorf("its own entry says recreate, its policy is %s", p)
	}
	s, faults = Parse("homelab.yaml", []byte(strings.Replace(text, "state: stopped, onUnhealthy: recreate", "state: stopped", 1)))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}
	if p := s.Guests["0"].OnUnhealthy; p != PolicyRestart {
		t.Errorf("only defaults say recreate, its policy is %s", p)
	}
}

func TestOddNamesAreNamesAndMergeKeysAreTheGuestsOwn(t *testing.T) {
	s, faults := Parse("homelab.yaml", []byte(exampleOdd))
	if got, want := faults.String(), "homelab.yaml:12:67: guests.0.existing: unknown key; docs/reference/spec.md lists all keys\n1 error."; got != want || s != nil {
		t.Fatalf("Parse = %v, %q, want no Spec and %q", s, got, want)
	}

	text := strings.Replace(exampleOdd, ", existing: 1", "", 1)
	s, faults = Parse("homelab.yaml", []byte(text))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}

	y := s.Guests["y"]
	expect.DeepEqual(t, "CPUs", y.CPUs, 3)
	expect.DeepEqual(t, "share of memory", y.Memory.Percent, 25)
	expect.DeepEqual(t, "own onUnhealthy", y.Own["onUnhealthy"], true)
	expect.DeepEqual(t, "OnUnhealthy", y.OnUnhealthy, PolicyRestart)
	expect.DeepEqual(t, "OnBoot", y.OnBoot, true)
	expect.DeepEqual(t, "boot timeout", y.Timeouts.Boot, 7*time.Minute)
	expect.DeepEqual(t, "join timeout", y.Timeouts.Join, 2*time.Minute)
	expect.DeepEqual(t, "soak", y.Timeouts.Soak, 30*time.Second)
	expect.DeepEqual(t, "first address", y.NICs[0].Address.String(), "10.0.0.5/24")
	expect.DeepEqual(t, "second MAC", y.NICs[1].MAC, "52:54:00:12:34:56")
	expect.DeepEqual(t, "second address", y.NICs[1].Address, netip.Prefix{})

	yes := s.Guests["true"]
	expect.DeepEqual(t, "CPUs", yes.CPUs, 5)
	expect.DeepEqual(t, "share of memory", yes.Memory.Percent, 25)

	zero := s.Guests["0"]
	expect.DeepEqual(t, "own onUnhealthy", zero.Own["onUnhealthy"], false)
	expect.DeepEqual(t, "OnUnhealthy", zero.OnUnhealthy, PolicyRestart)
	expect.DeepEqual(t, "OnBoot", zero.OnBoot, false)
	expect.DeepEqual(t, "Startup", zero.Startup.String(), "order=0,down=9")
}

func TestLineFindsItemsAndWhatTheyWereMergedFrom(t *testing.T) {
	text := `apiVersion: homelab/v1
name: a
vmids: 200-299
networks: {lan: {subnet: 10.0.0.0/24}}
hosts:
  pve2:
    bridges: {lan: vmbr0}
    storage: {disks: a1, images: a1, snippets: a1}
images: {noble: {url: "https://example.org/a", checksums: "https://example.org/b"}}
defaults:
  image: noble
  sshKeys: [/keys]
  cpus: 1
guests:
  k3s-2:
    host: pve2
    networks:
      - lan
      - {network: lan, ip: 10.0.0.5}
    memory: 1GiB
    disk: 1GiB
`
	s, faults := Parse("homelab.yaml", []byte(text))
	if err := faults.Err(); err != nil {
		t.Fatal(err)
	}

	for path, want := range map[string][2]int{
		"":                            {0, 0},
		"hosts.pve2.bridges.lan":      {7, 15},
		"guests.k3s-2":                {15, 3},
		"guests.k3s-2.memory":         {20, 5},
		"guests.k3s-2.networks[1]":    {19, 9},
		"guests.k3s-2.networks[1].ip": {19, 24},
		"guests.k3s-2.networks[9].ip": {17, 5},
		"guests.k3s-2.cpus":           {13, 3},
		"guests.k3s-2.vmid":           {15, 3},
		"guests.k3s-2.memory.share":   {20, 5},
		"guests.k3s-9.memory":         {14, 1},
		"k3s.version":                 {1, 1},
		"networks.lan.subnet":         {4, 18},
	} {
		if line, column := s.Line(path); line != want[0] || column != want[1] {
			t.Errorf("%s: %d:%d, want %d:%d", path, line, column, want[0], want[1])
		}
	}

	expect.DeepEqual(t, "SourceKey of an inherited value", s.SourceKey("guests.k3s-2.cpus"), "defaults.cpus")
	expect.DeepEqual(t, "SourceKey of the guest's own value", s.SourceKey("guests.k3s-2.memory"), "guests.k3s-2.memory")
	expect.DeepEqual(t, "SourceKey of a value that is not set", s.SourceKey("guests.k3s-2.pool"), "guests.k3s-2.pool")

	if line, column := (&Spec{}).Line("guests"); line != 0 || column != 0 {
		t.Errorf("Line in an empty Spec = %d:%d, want 0:0", line, column)
	}
}

func TestExistingClusterNeedsNoServerInSpec(t *testing.T) {
	for server, want := range map[string]Existing{
		"ubuntu@192.0.2.210":      {User: "ubuntu", Address: netip.MustParseAddr("192.0.2.210"), HostKey: laptop},
		"ubuntu@192.0.2.210:2222": {User: "ubuntu", Address: netip.MustParseAddr("192.0.2.210"), Port: 2222, HostKey: laptop},
		"me@fd00::1":              {User: "me", Address: netip.MustParseAddr("fd00::1"), HostKey: laptop},
		"me@[fd00::1]:22":         {User: "me", Address: netip.MustParseAddr("fd00::1"), Port: 22, HostKey: laptop},
	} {
		text := strings.Replace(string(exampleText(t)), "k3s:\n  version", "k3s:\n  existing: {server: \""+server+"\", hostKey: \""+laptop+"\"}\n  version", 1)
		text = strings.ReplaceAll(text, "role: server", "role: agent")
		expect.DeepEqual(t, server, mustParse(t, []byte(text)).K3s.Existing, &want)
	}

	for _, server := range []string{"192.0.2.210", "@192.0.2.210", "Me@192.0.2.210", "me@host", "me@192.0.2.210:0", "me@0.0.0.0"} {
		text := strings.Replace(string(exampleText(t)), "k3s:\n  version", "k3s:\n  existing: {server: \""+server+"\", hostKey: \""+laptop+"\"}\n  version", 1)
		if _, faults := Parse("homelab.yaml", []byte(text)); len(faults) != 1 || faults[0].Path != "k3s.existing.server" {
			t.Errorf("%s: want one fault at k3s.existing.server, got:\n%s", server, faults)
		}
	}
}
