package change_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const ceilGiB = 1 << 30

func hardware() *homelabv1.Hardware {
	return &homelabv1.Hardware{
		Cpus: 2, MemoryBytes: 4 * ceilGiB, Firmware: homelabv1.Firmware_FIRMWARE_SEABIOS, Machine: "q35",
		SystemDisk: &homelabv1.Disk{Slot: "scsi0", Storage: "local", SizeBytes: 8 * ceilGiB},
		DataDisks:  []*homelabv1.Disk{{Slot: "scsi1", Storage: "bulk", SizeBytes: 20 * ceilGiB}},
		Nics:       []*homelabv1.Nic{{Bridge: "vmbr0", Mac: "BC:24:11:00:00:01"}},
		Pci:        []string{"0000:b3:00.0,pcie=1,x-vga=1"}, Tags: []string{"a", "b"}, Onboot: true,
		Options: map[string]string{"cpu": "host"},
	}
}

func TestDiff(t *testing.T) {
	for _, c := range []struct {
		name       string
		want, have func(h *homelabv1.Hardware) // the changes to the default hardware
		changes    []string
	}{
		{name: "nothing", want: nil, have: nil, changes: nil},
		{
			name: "order does not matter", want: nil,
			have: func(h *homelabv1.Hardware) {
				h.Tags = []string{"b", "a"}
				h.Pci = []string{"b3:00.0,x-vga=1,pcie=1"}
			},
			changes: nil,
		},
		{
			name: "size",
			want: func(h *homelabv1.Hardware) {
				h.Cpus = 4
				h.MemoryBytes = 8 * ceilGiB
			},
			have: nil, changes: []string{"cpus 2 -> 4 RESTART", "memory 4 GiB -> 8 GiB RESTART"},
		},
		{
			name: "disks",
			want: func(h *homelabv1.Hardware) {
				h.SystemDisk.SizeBytes = 9 * ceilGiB
				h.DataDisks[0].SizeBytes = 10 * ceilGiB
			},
			have: nil, changes: []string{"scsi0 8 GiB -> 9 GiB LIVE", "scsi1 20 GiB -> 10 GiB REFUSED"},
		},
		{
			name: "a disk that Proxmox rounded up",
			want: func(h *homelabv1.Hardware) { h.SystemDisk.SizeBytes = 8*ceilGiB - 5<<20 }, have: nil,
			changes: nil,
		},
		{
			name: "a disk that is a little too small", want: nil,
			have:    func(h *homelabv1.Hardware) { h.SystemDisk.SizeBytes = 8*ceilGiB - 1<<20 },
			changes: []string{"scsi0 8191 MiB -> 8192 MiB LIVE"},
		},
		{
			name: "a size that import rounded up", want: nil,
			have: func(h *homelabv1.Hardware) { h.SystemDisk.SizeBytes = 8*ceilGiB - 5 }, changes: nil,
		},
		{
			name: "a disk more",
			want: func(h *homelabv1.Hardware) {
				h.DataDisks = append(h.DataDisks, &homelabv1.Disk{Slot: "scsi2", Storage: "bulk", SizeBytes: ceilGiB})
			},
			have: nil, changes: []string{"scsi2  -> 1 GiB on bulk LIVE"},
		},
		{
			name: "a disk less", want: func(h *homelabv1.Hardware) { h.DataDisks = nil }, have: nil,
			changes: []string{"scsi1 20 GiB on bulk ->  RESTART"},
		},
		{
			name: "another bridge and VLAN",
			want: func(h *homelabv1.Hardware) {
				h.Nics[0].Bridge = "vmbr1"
				h.Nics[0].Vlan = 5
			},
			have: nil, changes: []string{"net0 vmbr0 -> vmbr1, VLAN 5 LIVE"},
		},
		{
			name: "settings of qm",
			want: func(h *homelabv1.Hardware) {
				h.Options = map[string]string{"cpu": "x86-64-v3", "balloon": "0", "tpmstate0": "local:1,version=v2.0"}
				h.SystemDisk.Options = map[string]string{"ssd": "on"}
			},
			have: func(h *homelabv1.Hardware) {
				h.Options["tpmstate0"] = "local:vm-201-disk-3,size=4M,version=v2.0"
				h.SystemDisk.Options = map[string]string{"ssd": "1"}
			},
			changes: []string{"options.balloon  -> 0 RESTART", "options.cpu host -> x86-64-v3 RESTART"},
		},
		{
			name: "firmware",
			want: func(h *homelabv1.Hardware) { h.Firmware = homelabv1.Firmware_FIRMWARE_OVMF }, have: nil,
			changes: []string{"firmware seabios -> ovmf RECREATE"},
		},
		{
			name: "what the Spec wanted before",
			want: func(h *homelabv1.Hardware) {
				h.Tags = nil
				h.Pci = nil
				h.Hookscript = ""
			},
			have:    func(h *homelabv1.Hardware) { h.Hookscript = "local:snippets/x.sh" },
			changes: []string{"pci 0000:b3:00.0,pcie=1,x-vga=1 ->  RESTART", "tags a b ->  LIVE"},
		},
		{
			name: "what somebody set in Proxmox", want: nil,
			have: func(h *homelabv1.Hardware) {
				h.Nics = append(h.Nics, &homelabv1.Nic{Bridge: "vmbr9"})
				h.Nics[0].Options = map[string]string{"firewall": "1"}
				h.DataDisks = append(h.DataDisks, &homelabv1.Disk{Slot: "scsi5", Storage: "usb", SizeBytes: ceilGiB})
				h.Tags = append(h.Tags, "mine")
				h.Usb = []string{"1d6b:0002"}
				h.Options["numa"] = "1"
				h.Options["cpu"] = "x86-64-v2-AES"
				h.Startup = &homelabv1.Startup{Order: 3}
			},
			changes: nil,
		},
	} {
		want := hardware()
		have := hardware()
		applied := hardware()
		want.Options = nil // the CPU type is the product's
		applied.Options = nil
		for hw, spoil := range map[*homelabv1.Hardware]func(*homelabv1.Hardware){want: c.want, have: c.have} {
			if spoil != nil {
				spoil(hw)
			}
		}

		before := proto.Clone(want)
		target := change.Target(want, have, applied)
		var got []string
		for _, d := range change.Diff(target, have) {
			got = append(got, fmt.Sprintf("%s %s -> %s %s", d.GetSetting(), d.GetFrom(), d.GetTo(), strings.TrimPrefix(d.GetCost().String(), "CHANGE_COST_")))
		}

		if !slices.Equal(got, c.changes) {
			t.Errorf("%s: %q, want %q", c.name, got, c.changes)
		}
		if !proto.Equal(before, want) {
			t.Errorf("%s: it changed what is wanted", c.name)
		}
		if again := change.Diff(change.Target(want, target, want), target); len(again) > 0 {
			t.Errorf("%s: after the change there is still %v", c.name, again)
		}
	}

	if got := change.Diff(hardware(), nil); got != nil {
		t.Errorf("of a VM whose settings are unknown: %v", got)
	}
}

// An unconfirmed setting is applied again, or removed if the Spec no longer has it.
func TestUnconfirmedGuestSettingsAreAppliedAgain(t *testing.T) {
	got := map[string]string{change.SSHKeys: change.MarkSent(change.SSHKeys, "a", "a\nb"), change.DNS: change.MarkSent(change.DNS, "192.0.2.1", "192.0.2.2")}
	for _, c := range []struct {
		keys, dns string
		changes   []string
	}{
		{"a\nb", "192.0.2.2", []string{"dns 192.0.2.2 -> 192.0.2.2", "sshKeys  -> b"}},
		{"a", "192.0.2.1", []string{"dns 192.0.2.2 -> 192.0.2.1", "sshKeys b -> "}},
	} {
		var all []string
		for _, d := range change.DiffGuestSettings(map[string]string{change.SSHKeys: c.keys, change.DNS: c.dns}, got) {
			all = append(all, fmt.Sprintf("%s %s -> %s", d.GetSetting(), d.GetFrom(), d.GetTo()))
		}
		if !slices.Equal(all, c.changes) {
			t.Errorf("changes = %q, want %q", all, c.changes)
		}
	}
}

// An option that is removed from the Spec falls back to homelab's default.
func TestOptionRemovedFromSpecFallsBack(t *testing.T) {
	want := hardware()
	have := hardware()
	applied := hardware()
	want.Options = nil
	have.Options = map[string]string{"cpu": "x86-64-v3", "numa": "1", "balloon": "0"}
	applied.Options = map[string]string{"cpu": "x86-64-v3", "balloon": "0"}
	if got := change.Target(want, have, applied).GetOptions(); !maps.Equal(got, map[string]string{"cpu": "host", "numa": "1"}) {
		t.Errorf("options = %v, want cpu=host and numa=1", got)
	}
}

func TestDiffShowsSmallChangesOfALargeDisk(t *testing.T) {
	for _, c := range [][2]int64{{2048, 2060}, {2060, 2048}} {
		want := hardware()
		have := hardware()
		have.SystemDisk.SizeBytes = c[0] << 30
		want.SystemDisk.SizeBytes = c[1] << 30

		changes := change.Diff(want, have)
		if len(changes) != 1 {
			t.Fatalf("changes from %d GiB to %d GiB = %v, want one", c[0], c[1], changes)
		}
		got := changes[0].GetFrom() + " -> " + changes[0].GetTo()
		if text := fmt.Sprintf("%d GiB -> %d GiB", c[0], c[1]); got != text {
			t.Errorf("change = %q, want %q", got, text)
		}
	}
}

func changeTexts(changes []*homelabv1.Change) string {
	var all []string
	for _, c := range changes {
		all = append(all, c.GetSetting()+" "+strings.TrimPrefix(c.GetCost().String(), "CHANGE_COST_"))
	}
	return strings.Join(all, ", ")
}

func TestOptionCostsMatchProxmox(t *testing.T) {
	for _, c := range []struct{ name, applied, have, want, cost string }{
		{name: "balloon", applied: "", have: "", want: "2048", cost: "LIVE"},
		{name: "balloon", applied: "2048", have: "2048", want: "", cost: "LIVE"},
		{name: "balloon", applied: "2048", have: "2048", want: "0", cost: "RESTART"},
		{name: "balloon", applied: "0", have: "0", want: "2048", cost: "RESTART"},
		{name: "balloon", applied: "0", have: "0", want: "", cost: "RESTART"},
		{name: "cpulimit", applied: "", have: "", want: "2", cost: "LIVE"},
		{name: "tablet", applied: "", have: "", want: "0", cost: "LIVE"},
		{name: "hotplug", applied: "disk,usb", have: "disk,usb", want: "network,usb", cost: "LIVE"},
		{name: "hotplug", applied: "", have: "", want: "disk,memory", cost: "RESTART"},
		{name: "hotplug", applied: "disk,usb", have: "disk,usb", want: "usb,disk", cost: ""},
		{name: "numa", applied: "", have: "", want: "0", cost: ""},
		{name: "cpu", applied: "host,flags=+aes", have: "host,flags=+aes", want: "host", cost: "RESTART"},
		{name: "cpu", applied: "host", have: "host,flags=+aes", want: "host", cost: ""}, // somebody added the flag in Proxmox
	} {
		with := func(value string) *homelabv1.Hardware {
			h := hardware()
			if value != "" {
				h.Options[c.name] = value
			}
			return h
		}

		got := changeTexts(change.Diff(change.Target(with(c.want), with(c.have), with(c.applied)), with(c.have)))
		if strings.TrimPrefix(got, "options."+c.name+" ") != c.cost {
			t.Errorf("%+v: changes = %q, want the cost %q", c, got, c.cost)
		}
	}
}

func TestNewDevicesFollowTheSettingHotplug(t *testing.T) {
	for hotplug, want := range map[string]string{
		"1":    "net1 LIVE, scsi0 LIVE, scsi2 LIVE, usb LIVE",
		"disk": "net1 RESTART, scsi0 LIVE, scsi2 LIVE, usb RESTART",
		"0":    "net1 RESTART, scsi0 LIVE, scsi2 RESTART, usb RESTART",
	} {
		have := hardware()
		have.Options["hotplug"] = hotplug
		have.Options["ostype"] = "l26"
		target := proto.CloneOf(have)
		target.Nics = append(target.Nics, &homelabv1.Nic{Bridge: "vmbr1"})
		target.Usb = []string{"18d1:9302"}
		target.DataDisks = append(target.DataDisks, &homelabv1.Disk{Slot: "scsi2", Storage: "bulk", SizeBytes: ceilGiB})
		target.SystemDisk.SizeBytes += ceilGiB
		if got := changeTexts(change.Diff(target, have)); got != want {
			t.Errorf("hotplug %s: %s", hotplug, got)
		}
	}
}

func TestSingleDiskIsExcludedFromBackups(t *testing.T) {
	const none, in, out = homelabv1.Backup_BACKUP_UNSPECIFIED, homelabv1.Backup_BACKUP_INCLUDE, homelabv1.Backup_BACKUP_EXCLUDE
	with := func(data homelabv1.Backup) *homelabv1.Hardware {
		h := hardware()
		h.SystemDisk.Backup = min(data, in)
		h.DataDisks[0].Backup = data
		return h
	}

	for _, c := range []struct {
		name                string
		applied, have, want *homelabv1.Hardware
		changes             string
	}{
		{name: "the key is added", applied: with(none), have: with(in), want: with(out), changes: "scsi1.backup LIVE"},
		{name: "the key is removed", applied: with(out), have: with(out), want: with(none), changes: "scsi1.backup LIVE"},
		{
			name: "its removal was interrupted", applied: change.Union(with(none), with(out)), have: with(out),
			want: with(none), changes: "scsi1.backup LIVE",
		},
		{name: "somebody did it in Proxmox", applied: with(none), have: with(out), want: with(none), changes: ""},
		{name: "a driver that does not report it", applied: with(none), have: with(none), want: with(out), changes: "scsi1.backup REFUSED"},
	} {
		if got := changeTexts(change.Diff(change.Target(c.want, c.have, c.applied), c.have)); got != c.changes {
			t.Errorf("%s: changes = %q, want %q", c.name, got, c.changes)
		}
	}
}

func TestNewInterfaceComesUpAtNextStart(t *testing.T) {
	for _, address := range []string{"198.51.100.5/24", "DHCP"} {
		want := map[string]string{"net0.ip": "DHCP", "net1.ip": address}
		got := change.WithoutRemovedNICs(want, 1) // an earlier net1 was removed
		if changes := changeTexts(change.DiffGuestSettings(want, got)); changes != "net1.ip RESTART" {
			t.Errorf("%s: changes = %q, want a restart for net1.ip", address, changes)
		}

		got["net1.ip"] = change.MarkPending(change.MarkSent("net1.ip", "", address))
		if early := change.ResolveAddresses(got, []string{"192.0.2.5"}, false); early != nil {
			t.Errorf("%s: ResolveAddresses before the start = %v, want nil", address, early)
		}
		if waiting := change.PendingAddresses(want, got); len(waiting) != 1 {
			t.Errorf("%s: Waiting = %q, want one setting", address, waiting)
		}

		if changes := changeTexts(change.DiffGuestSettings(want, change.ResolveAddresses(got, []string{"192.0.2.5"}, true))); changes != "net1.ip RECREATE" {
			t.Errorf("%s did not come up: %q", address, changes)
		}

		got = change.ResolveAddresses(got, []string{"192.0.2.5", "198.51.100.5"}, true)
		if !maps.Equal(got, want) {
			t.Errorf("%s after the start: %v", address, got)
		}
	}
}
