package importer

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/cli/discover"
	"github.com/homeiac/homelab/controller/plan/change"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// home is a Spec with a key after guests.
const home = `apiVersion: homelab/v1
name: home
networks:
  iot: {subnet: 192.0.2.128/25, vlan: 30}
  lan: {subnet: 192.0.2.0/25}
hosts:
  pve1:
    address: 192.0.2.2
    bridges: {lan: vmbr0, iot: vmbr0}
    storage: {disks: local-zfs, images: local, snippets: local, bulk: hdd}
images:
  noble: {url: "https://images.example.org/noble.img"}
defaults:
  image: noble
  sshKeys: [./key.pub]
  tags: [k8s]
  disk: {size: 20GiB, options: {iothread: 1}}
guests:
  k3s-1: {host: pve1, vmid: 201, cpus: 2, memory: 4GiB, networks: [lan]}

# The cluster.
k3s:
  version: v1.35.0+k3s1
`

var yes = &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES}

const gib = 1 << 30

// mediaVM returns a VM with a setting for each key of the Spec.
func mediaVM() *homelabv1.VirtualMachine {
	return &homelabv1.VirtualMachine{
		Vmid: 117, Name: "media", Uuid: "u-117", Readable: yes, Power: homelabv1.Power_POWER_RUNNING, Hardware: &homelabv1.Hardware{
			Name: "media", Cpus: 6, MemoryBytes: 6 * gib, Firmware: homelabv1.Firmware_FIRMWARE_OVMF, Machine: "pc-q35-9.2+pve1",
			SystemDisk: &homelabv1.Disk{Slot: "scsi0", Storage: "local-zfs", SizeBytes: 32 * gib, Options: map[string]string{"ssd": "1", "discard": "on"}},
			DataDisks:  []*homelabv1.Disk{{Slot: "scsi1", Storage: "hdd", SizeBytes: 200*gib + 512, Options: map[string]string{"iothread": "1"}}},
			Nics: []*homelabv1.Nic{
				{Bridge: "vmbr0", Mac: "BC:24:11:00:00:01", Address: "192.0.2.17/25", Options: map[string]string{"firewall": "1"}},
				{Bridge: "vmbr0", Vlan: 30, Mac: "52:54:00:12:34:56", Address: "192.0.2.130/25"},
			},
			Pci: []string{"0000:b3:00.0,pcie=1"}, Usb: []string{"18d1:9302,usb3=1"}, Hookscript: "local:snippets/gpu.sh", Tags: []string{"gpu", "prod"},
			Startup: &homelabv1.Startup{Ordered: true, UpSeconds: 60, DownSeconds: 5}, Onboot: true, ExcludeFromBackup: true,
			Options: map[string]string{"balloon": "0", "cpu": "x86-64-v2-AES,flags=+aes", "tpmstate0": "local-zfs:vm-117-disk-2,size=4M,version=v2.0", "numa": "1"},
		},
	}
}

// boxVM returns a VM with many settings that the Spec has no key for.
func boxVM() *homelabv1.VirtualMachine {
	return &homelabv1.VirtualMachine{
		Vmid: 118, Name: "Old.Box", Uuid: "u-118", Readable: yes, Power: homelabv1.Power_POWER_STOPPED, OtherSettings: []string{"sata0: /dev/sdb"}, Hardware: &homelabv1.Hardware{
			Name: "Old.Box", Cpus: 1, MemoryBytes: 1000 << 20, Firmware: homelabv1.Firmware_FIRMWARE_SEABIOS,
			DataDisks: []*homelabv1.Disk{
				{Slot: "virtio0", Storage: "local-zfs", SizeBytes: 8 * gib, Options: map[string]string{"cache": "writeback"}, Backup: homelabv1.Backup_BACKUP_EXCLUDE},
				{Slot: "sata3", SizeBytes: 2 * gib, Backup: homelabv1.Backup_BACKUP_EXCLUDE},
			},
			Nics: []*homelabv1.Nic{{Bridge: "vmbr0", Mac: "BC:24:11:00:00:02", Address: "198.51.100.9/24"}},
			Usb:  []string{"spice,usb2=1"}, Options: map[string]string{"searchdomain": "home.arpa", "protection": "1"},
		},
	}
}

func status(vms ...*homelabv1.VirtualMachine) *controllerv1.StatusResponse {
	return &controllerv1.StatusResponse{Hosts: []*homelabv1.HostStatus{{
		Name: "pve1", Address: "192.0.2.2:8400", State: homelabv1.HostState_HOST_STATE_ONLINE, Observation: &homelabv1.Observation{
			Bridges:  []*homelabv1.Bridge{{Name: "vmbr0", Networks: []*homelabv1.HostNetwork{{Address: "192.0.2.2/25", Gateway: "192.0.2.1"}}}},
			VmsKnown: yes, Vms: vms, Storages: []*homelabv1.Storage{
				{Name: "local", Type: "dir", Path: "/var/lib/vz", Content: []string{"iso", "snippets"}, Active: yes}, {Name: "local-zfs", Type: "zfspool", Content: []string{"images"}, Active: yes},
				{Name: "hdd", Type: "dir", Path: "/mnt/hdd", Content: []string{"images"}, Active: yes},
			},
		},
	}}}
}

// importVMs imports VMs, and returns the Spec with them, as the file's text and as it is read.
func importVMs(t *testing.T, text string, vms ...*homelabv1.VirtualMachine) (*Import, string, *spec.Spec) {
	t.Helper()
	file := File{Name: "homelab.yaml", Text: []byte(text)}
	if text != "" {
		var faults spec.Faults
		file.Spec, faults = spec.Parse(file.Name, file.Text)
		if len(faults) > 0 {
			t.Fatalf("want a valid Spec, got %s", faults)
		}
	}

	chosen, left, err := ChooseVMs(FleetInventory(status(vms...)), file.Spec, 0, "")
	if err != nil {
		t.Fatalf("Choose: %v", err)
	}
	if len(left) > 0 {
		t.Fatalf("skipped %q, want nothing", left)
	}
	if got, want := len(chosen), len(vms); got != want {
		t.Fatalf("chosen VMs = %v, want %v", got, want)
	}

	im, err := Make(file, FleetInventory(status(vms...)), chosen)
	if err != nil {
		t.Fatal(err)
	}
	all, err := im.Merged()
	if err != nil {
		t.Fatal(err)
	}

	sp, faults := spec.Parse(file.Name, []byte(all))
	if len(faults) > 0 {
		t.Fatalf("want a valid Spec, got %s\n%s", faults, all)
	}
	return im, all, sp
}

// The imported entry has all settings of the VM and no others, whatever the Spec's defaults are.
func TestImportedSpecDoesNotChangeTheVM(t *testing.T) {
	withDefaults := strings.Replace(home, "  tags: [k8s]\n", "  options: {vga: std, numa: 0}\n  startup: {order: 3, up: 9}\n", 1)
	withDefaults = strings.Replace(withDefaults, "vmid: 201,", "vmid: 201, options: {vga: },", 1)
	closed, _, _ := strings.Cut(home, "\n# The cluster.")
	noBackups := strings.Replace(home, "  tags: [k8s]\n", "  backup: exclude\n  state: stopped\n  verify: [test -e /dev/dri]\n", 1)

	odd := mediaVM()
	odd.Hardware.ExcludeFromBackup = false
	odd.Hardware.DataDisks[0].Backup = homelabv1.Backup_BACKUP_EXCLUDE
	odd.Hardware.Startup = &homelabv1.Startup{DownSeconds: 5}
	odd.Hardware.Pci = []string{"pcie=on,host=01:00.0"}
	odd.Hardware.Nics[0].Mtu = 1

	for name, file := range map[string]string{"into a Spec": home, "a new Spec": "", "with defaults": withDefaults, "no backups": noBackups, "closed": "---\n" + closed + "---\n"} {
		for _, vm := range []*homelabv1.VirtualMachine{mediaVM(), boxVM(), odd} {
			im, text, sp := importVMs(t, file, vm)
			if im.HasFaults() {
				t.Errorf("%s: a valid Spec is said to have faults", name)
			}
			g := sp.Guests[im.Guests[0].Name]
			want, err := change.Hardware(sp, sp.Hosts["pve1"], g, nil, 0)
			if err != nil {
				t.Fatal(err)
			}

			have := proto.CloneOf(vm.GetHardware())
			have.SystemDisk = diskslot.SystemDiskOf(have)
			if have.GetSystemDisk().GetSlot() != diskslot.System {
				if all := change.DiffSystemDisk(want, have.GetSystemDisk()); len(all) > 0 {
					t.Errorf("%s: changes of the system disk = %v, want none\n%s", name, all, text)
				}
			}
			for _, c := range change.Diff(change.Target(want, have, nil), have) {
				if g.Own[setting.Parse(c).Key.TopLevel()] { // apply changes only these keys of an adopted guest
					t.Errorf("%s: %s changes %s from %q to %q, want no change\n%s", name, vm.GetName(), c.GetSetting(), c.GetFrom(), c.GetTo(), text)
				}
			}

			if stopped := vm.GetPower() == homelabv1.Power_POWER_STOPPED; g.IsStandby() != stopped {
				t.Errorf("%s: standby of %s = %v, want %v\n%s", name, vm.GetName(), g.IsStandby(), stopped, text)
			}
			if len(g.Verify) > 0 {
				t.Errorf("%s: verify of %s = %v, want none", name, vm.GetName(), g.Verify)
			}
		}
	}
}

func TestImportedVMHasEverySettingUnderItsKey(t *testing.T) {
	im, all, _ := importVMs(t, home, mediaVM())
	text, err := im.Text()
	const want = `  media:
    host: pve1
    vmid: 117
    cpus: 6
    memory: 6GiB
    disk: {size: 32GiB, options: {discard: on, ssd: 1}}
    dataDisks:
      - {slot: scsi1, storage: bulk, size: 201GiB, options: {iothread: 1}}
    networks:
      - {network: lan, ip: 192.0.2.17/25, mac: 'BC:24:11:00:00:01', options: {firewall: 1}}
      - {network: iot, ip: 192.0.2.130/25, mac: '52:54:00:12:34:56'}
    firmware: ovmf
    machine: pc-q35-9.2+pve1
    hookscript: local:snippets/gpu.sh
    pci: ['0000:b3:00.0,pcie=1']
    usb: ['18d1:9302,usb3=1']
    tags: [gpu, prod]
    startup: {order: 0, up: 60, down: 5}
    options: {balloon: 0, cpu: 'x86-64-v2-AES,flags=+aes', numa: 1, tpmstate0: 'local-zfs:1,version=v2.0'}
    onboot: true
    backup: exclude
    onUnhealthy: report
`
	if err != nil {
		t.Fatalf("Text: %v", err)
	}
	if diff := cmp.Diff(want, text); diff != "" {
		t.Errorf("entry (-want +got):\n%s", diff)
	}
	if !strings.Contains(all, "networks: [lan]}\n"+want+"\n# The cluster.\nk3s:") {
		t.Errorf("it stands in the wrong place:\n%s", all)
	}
}

func TestImportExplainsUnsupportedSettingsInComments(t *testing.T) {
	im, text, _ := importVMs(t, "", boxVM())
	for _, part := range []string{
		`# the VM's name in Proxmox is "Old.Box"`,
		"# the system disk stays at virtio0",
		"disk: {size: 8GiB, options: {cache: writeback}, backup: exclude}",
		"# the disk at sata3 (2 GiB, backup=0) is not managed",
		"# skipped: usb: ['spice,usb2=1']: ",
		"# not managed, and lost if the VM is recreated: sata0: /dev/sdb",
		"# skipped: options.searchdomain: home.arpa: ",
		"\n  old-box:\n",
		"options: {protection: 1}",
		"state: stopped",
		"net-198-51-100-0: {subnet: 198.51.100.0/24}",
	} {
		if !strings.Contains(text, part) {
			t.Errorf("%q is not said", part)
		}
	}
	if im.HasFaults() || t.Failed() {
		t.Log(text)
	}
}

func TestImportNamesTheKeysThatTheSpecLacks(t *testing.T) {
	file := File{Name: "homelab.yaml", Text: []byte(home)}
	file.Spec, _ = spec.Parse(file.Name, file.Text)
	vm := mediaVM()
	vm.Hardware.Nics[1].Vlan = 40
	vm.Hardware.Nics[1].Address = "198.51.100.9/24"

	vms, _, err := ChooseVMs(FleetInventory(status(vm)), file.Spec, 117, "")
	if err != nil {
		t.Fatal(err)
	}
	im, err := Make(file, FleetInventory(status(vm)), vms)
	if err != nil {
		t.Fatal(err)
	}

	text, err := im.Text()
	if err != nil {
		t.Fatalf("Text: %v", err)
	}

	const want = `# These guests need keys that homelab.yaml does not have yet. Add them there:
#   networks:
#     vlan-40: {subnet: 198.51.100.0/24, vlan: 40}
#   hosts:
#     pve1:
#       bridges: {vlan-40: vmbr0}
  media:
`
	if !strings.HasPrefix(text, want) {
		t.Errorf("got:\n%s\nwant the prefix:\n%s", text, want)
	}
}

func TestImportSelectsVMs(t *testing.T) {
	sp, _ := spec.Parse("homelab.yaml", []byte(home))
	base := &homelabv1.VirtualMachine{Vmid: 9000, Template: true, Readable: yes}
	resp := status(mediaVM(), base, &homelabv1.VirtualMachine{Vmid: 201, Readable: yes})
	other := proto.CloneOf(resp.GetHosts()[0])
	other.Name = "pve2"
	resp.Hosts = append(resp.Hosts, other, &homelabv1.HostStatus{Name: "pve3", State: homelabv1.HostState_HOST_STATE_SILENT})
	resp.Hosts[0].Observation.Vms[0].Addresses = []string{"192.0.2.17"}
	resp.Cluster = &controllerv1.ClusterStatus{Nodes: []*homelabv1.Node{{Name: "n1", Address: "192.0.2.16"}, {Name: "n2", Address: "192.0.2.17"}}}

	vms, left, err := ChooseVMs(FleetInventory(resp), sp, 0, "pve1")
	if err != nil {
		t.Fatalf("Choose: %v", err)
	}
	if len(vms) != 1 || vms[0].GetVmid() != 117 {
		t.Fatalf("chose %v, want only VM 117", vms)
	}
	if want := "n2"; vms[0].Node != want {
		t.Errorf("node = %q, want %q", vms[0].Node, want)
	}
	if len(left) > 0 {
		t.Errorf("skipped %q, want none", left)
	}

	for _, c := range []struct {
		vmid int32
		host string
		want string
	}{
		{117, "", "choose one with --host"}, {201, "pve1", "guests.k3s-1"}, {9000, "pve1", "is a template"}, {7000, "", "not checked: the VMs on pve3"}, {117, "pve9", "hlctl hosts"},
	} {
		if _, _, err := ChooseVMs(FleetInventory(resp), sp, c.vmid, c.host); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("Choose(%d, %q) = %v, want %q", c.vmid, c.host, err, c.want)
		}
	}
}

func TestVMsOfHostsWithoutAgentsAreImportedAsFarAsTheyAreKnown(t *testing.T) {
	unknown := &homelabv1.VirtualMachine{Vmid: 118, Readable: fact.Unknown("Proxmox does not say whether it runs")}
	host := &discover.Host{Name: "pve1", ClusterAddress: netip.MustParseAddr("192.0.2.11"), Observation: status(mediaVM(), unknown).GetHosts()[0].GetObservation()}
	cluster := &discover.Cluster{Hosts: []*discover.Host{host}, Skipped: []discover.Skipped{{Node: "pve2"}}}

	vms, left, err := ChooseVMs(ClusterInventory(cluster), nil, 0, "")
	if err != nil {
		t.Fatalf("Choose: %v", err)
	}
	if len(left) != 2 {
		t.Fatalf("skipped %q, want a VM and a host", left)
	}
	if want := "VM 118 on pve1: it cannot be read"; !strings.Contains(left[0], want) {
		t.Errorf("skipped VM = %q, want %q in it", left[0], want)
	}
	if want := "the VMs on pve2 cannot be listed right now"; left[1] != want {
		t.Errorf("skipped host = %q, want %q", left[1], want)
	}

	im, err := Make(File{Name: "homelab.yaml"}, ClusterInventory(cluster), vms)
	if err != nil {
		t.Fatal(err)
	}
	text, _ := im.Text()
	for _, want := range []string{"address: 192.0.2.11", "snippets: local", "vmid: 117"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}

	host.VmsKnown = fact.Unknown("hidden")
	cluster.Skipped = nil
	const want = "VM 119 was not found\n  not checked: the VMs on pve1"
	if _, _, err := ChooseVMs(ClusterInventory(cluster), nil, 119, ""); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Choose of a VM that may be hidden = %v, want %q", err, want)
	}
}

// A short Spec keeps all its hosts, and an imported VM gets no address from its range.
func TestVMIsImportedIntoAShortSpec(t *testing.T) {
	const head, guests = "apiVersion: homelab/v1\nname: home\n", "guests:\n  media: {count: 2}\n"
	vm := mediaVM()
	vm.Hardware.Nics = []*homelabv1.Nic{{Bridge: "vmbr0", Mac: "BC:24:11:00:00:01"}, {Bridge: "vmbr0", Mac: "BC:24:11:00:00:02", Address: "192.0.2.17/25", Gateway: "192.0.2.1"}}

	for _, networks := range []string{"networks:\n  lan: {range: 192.0.2.20-192.0.2.49}\n", "networks:\n  lan:\n", ""} {
		im, text, sp := importVMs(t, head+networks+guests, vm)
		g := sp.Guests["vm-117"]
		if g == nil {
			t.Fatalf("want the guest vm-117 in:\n%s", text)
		}
		if im.HasFaults() {
			t.Errorf("Open = true, want a valid Spec:\n%s", text)
		}

		if !sp.Open.AllHosts {
			t.Errorf("want a Spec with all hosts, got:\n%s", text)
		}
		if len(sp.Networks) != 1 {
			t.Errorf("networks = %v, want 1", len(sp.Networks))
		}
		if want := "hdd"; g.DataDisks[0].Storage != want {
			t.Errorf("storage of the data disk = %q, want %q", g.DataDisks[0].Storage, want)
		}
		if want := "{network: lan, ip: dhcp,"; !strings.Contains(text, want) {
			t.Errorf("want %q in:\n%s", want, text)
		}

		if notes := im.Guests[0].Notes; len(notes) != 1 {
			t.Errorf("notes = %q, want only the name in Proxmox", notes)
		}
		if strings.Count(text, "#") != 1 {
			t.Errorf("want one comment in:\n%s", text)
		}
	}
}

func TestHostsSectionForABridgeNamesAllHosts(t *testing.T) {
	vm := boxVM()
	vm.Hardware.Nics[0].Bridge = "vmbr9"
	fleet := FleetInventory(status(vm))
	fleet.Hosts = append(fleet.Hosts, &homelabv1.HostStatus{Name: "pve2"})
	file := File{Name: "homelab.yaml", Text: []byte(short + "guests:\n  web: {}\n")}
	file.Spec, _ = spec.Parse(file.Name, file.Text)

	im, err := Make(file, fleet, []VM{{VirtualMachine: vm, Host: fleet.Hosts[0]}})
	if err != nil {
		t.Fatal(err)
	}

	text, _ := im.Merged()
	sp, faults := spec.Parse(file.Name, []byte(text))
	if len(faults) > 0 {
		t.Fatalf("want a valid Spec, got %s\n%s", faults, text)
	}
	if len(sp.Hosts) != 2 {
		t.Fatalf("hosts = %v, want 2", len(sp.Hosts))
	}
	if want := "vmbr9"; sp.Hosts["pve1"].Bridges["net-198-51-100-0"] != want {
		t.Errorf("bridge = %q, want %q", sp.Hosts["pve1"].Bridges["net-198-51-100-0"], want)
	}
	if sp.Networks["lan"] == nil {
		t.Errorf("want the network lan in:\n%s", text)
	}
}

func TestHiddenSecretIsNotImportedAsItsValue(t *testing.T) {
	vm := boxVM()
	vm.Hardware.Options["args"] = "-spice port=5900,password=***"
	_, text, _ := importVMs(t, "", vm)
	if strings.Contains(text, "***") {
		t.Errorf("want no redacted value in:\n%s", text)
	}
	if want := "skipped: options.args contains a secret"; !strings.Contains(text, want) {
		t.Errorf("want %q in:\n%s", want, text)
	}
}
