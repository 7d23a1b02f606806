package plan_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// moveStory is the story move-linked-clone, in which db moves from pve1 to pve2. Both have a storage of each type.
type moveStory struct {
	*story
	vm       *homelabv1.VirtualMachine
	from, to *homelabv1.Observation
}

func newMoveStory(t *testing.T) *moveStory {
	t.Helper()
	archive, err := txtar.ParseFile("testdata/move-linked-clone.txtar")
	if err != nil {
		t.Fatal(err)
	}
	m := &moveStory{story: parseStory(t, archive)}
	m.want.Spec.Guests["web"].Host = "pve1"
	m.from = m.seen.Hosts["pve1"].Observation
	m.to = m.seen.Hosts["pve2"].Observation
	m.vm = m.from.GetVms()[0]
	for _, o := range []*homelabv1.Observation{m.from, m.to} {
		for _, kind := range []string{"zfspool", "lvmthin", "lvm", "btrfs", "nfs"} {
			s := &homelabv1.Storage{Name: kind, Type: kind, Content: []string{"images"}, Active: fact.Yes(""), SpaceKnown: fact.Yes(""), TotalBytes: 200 << 30, FreeBytes: 100 << 30, Shared: kind == "nfs"}
			if kind == "btrfs" || kind == "nfs" {
				s.Path = "/mnt/" + kind
			}
			o.Storages = append(o.Storages, s)
		}
	}
	m.setStorages("local", "local")
	return m
}

// setStorages gives the guest a full disk and a cloud-init drive on one storage, and has the Spec send it to another.
func (m *moveStory) setStorages(from, to string) {
	m.want.Spec.Hosts["pve1"].Storages["disks"] = from
	m.want.Spec.Hosts["pve2"].Storages["disks"] = to
	disk := from + ":vm-201-disk-0"
	cloudInit := from + ":vm-201-cloudinit"
	if from == "local" || from == "nfs" {
		disk = from + ":201/vm-201-disk-0.raw"
		cloudInit = from + ":201/vm-201-cloudinit.qcow2"
	}
	m.vm.Drives = []*homelabv1.Drive{{Slot: "scsi0", Volid: disk, SizeBytes: 20 << 30}, {Slot: "ide2", Volid: cloudInit, Cdrom: true}}
}

func (m *moveStory) addDrive(d *homelabv1.Drive) { m.vm.Drives = append(m.vm.Drives, d) }

// addDroppedDevices gives the VM devices that an earlier Spec had.
func (m *moveStory) addDroppedDevices(devices *homelabv1.Hardware) {
	r := m.want.Guests["db"]
	r.Applied = devices
	m.vm.Hardware.Pci = devices.GetPci()
	m.vm.Hardware.Usb = devices.GetUsb()
	m.want.Guests["db"] = r
	m.vm.Hardware.Options = map[string]string{"ostype": "l26"}
}

func (m *moveStory) addSnapshot() {
	m.vm.Snapshots = []string{"before"}
	m.vm.Drives[0].InSnapshot = true
}

func (m *moveStory) storage(o *homelabv1.Observation, name string) *homelabv1.Storage {
	return o.GetStorages()[slices.IndexFunc(o.GetStorages(), func(s *homelabv1.Storage) bool { return s.GetName() == name })]
}

// outcome describes the plan for db: how it moves, or why it stays.
func (m *moveStory) outcome() string {
	p := plan.Make(m.want, m.seen, m.now)
	text := "stays"
	for _, s := range p.GetSteps() {
		if slices.ContainsFunc(s.GetChanges(), func(c *homelabv1.Change) bool { return c.GetSetting() == "usb" && c.GetTo() != "" }) {
			return "gets a device of the host that it leaves"
		}
		if s.GetAction() != homelabv1.Action_ACTION_MIGRATE {
			continue
		}

		text = map[bool]string{false: "live", true: "stopped"}[s.GetRestarts()]
		for _, slot := range s.GetSlots() {
			text += ", unlinks " + slot
		}
		for _, from := range slices.Sorted(maps.Keys(s.GetStorages())) {
			text += ", " + from + " to " + s.GetStorages()[from]
		}
	}

	for _, n := range p.GetNotes() {
		if n.GetGuest() == "db" && n.GetKind() != homelabv1.NoteKind_NOTE_KIND_INFO {
			text += "\n" + n.GetText()
		}
	}
	return text
}

// Each row is a rule of QemuMigrate.pm, or of a storage plugin.
func TestPlanKnowsWhatProxmoxCanMigrate(t *testing.T) {
	// homelab replaces only the cloud-init drive that it has created.
	withForeignCloudInit := func(from, to string) func(*moveStory) {
		return func(m *moveStory) {
			m.setStorages(from, to)
			m.vm.Drives[1].Slot = "sata3"
		}
	}
	const zfsClone = "zfspool:base-9000-disk-0/vm-201-disk-0"
	otherCPU := func(m *moveStory) {
		m.vm.Hardware.Options = map[string]string{"cpu": "host"}
		m.to.Processor = nil
	}
	releases := func(from, to string) func(*moveStory) {
		return func(m *moveStory) {
			m.from.PveVersion = from
			m.to.PveVersion = to
		}
	}
	option := func(key, value string) func(*moveStory) {
		return func(m *moveStory) { m.vm.Hardware.Options = map[string]string{key: value} }
	}

	for _, c := range []struct {
		name   string
		change func(*moveStory)
		want   string // the outcome, or a part of the refusal
	}{
		{"a full disk", func(*moveStory) {}, "live"},
		{"to an older release", releases("9.0.3", "8.4.1"), "stopped"},
		{"to a newer release", releases("9.2.11", "10.0.1"), "live"},
		{"within a release", releases("9.2.11", "9.1.1"), "live"},
		{"to an unknown release", releases("9.2.11", ""), "live"},
		{"a linked clone in a file", func(m *moveStory) { m.vm.Drives[0].Volid = "local:9000/base-9000-disk-0.raw/201/vm-201-disk-0.qcow2" }, "live, unlinks scsi0"},
		{"a linked clone on ZFS", func(m *moveStory) { m.setStorages("zfspool", "zfspool"); m.vm.Drives[0].Volid = zfsClone }, "stopped, unlinks scsi0"},
		{"a linked clone on shared storage", func(m *moveStory) {
			m.setStorages("nfs", "nfs")
			m.vm.Drives[0].Volid = "nfs:9000/base-9000-disk-0.raw/201/vm-201-disk-0.qcow2"
		}, "live"},
		{"a linked clone without room for its copy", func(m *moveStory) {
			m.setStorages("zfspool", "zfspool")
			m.vm.Drives[0].Volid = zfsClone
			m.storage(m.from, "zfspool").FreeBytes = 5 << 30
		}, "storage zfspool of pve1: 20 GiB needed, 5 GiB free"},
		{"a linked clone with a snapshot", func(m *moveStory) {
			m.setStorages("zfspool", "zfspool")
			m.vm.Drives[0].Volid = zfsClone
			m.addSnapshot()
		}, "qm delsnapshot 201 NAME"},
		{"a detached linked clone", func(m *moveStory) { m.addDrive(&homelabv1.Drive{Slot: "unused0", Volid: zfsClone}) }, "qm set 201 --delete unused0"},

		{"from LVM-thin to a folder", func(m *moveStory) { m.setStorages("lvmthin", "local") }, "live, lvmthin to local"},
		{"from LVM-thin to LVM, stopped", func(m *moveStory) { m.setStorages("lvmthin", "lvm"); otherCPU(m) }, "stopped, lvmthin to lvm"},
		{"from LVM-thin to ZFS", withForeignCloudInit("lvmthin", "zfspool"), "cannot send the cloud-init drive from lvmthin (lvmthin) to zfspool " +
			"(zfspool) of pve2\nto migrate without that drive, on pve1: qm set 201 --sata3 none,media=cdrom"},
		{"the same without a cloud-init drive", func(m *moveStory) { m.setStorages("lvmthin", "zfspool"); m.vm.Drives = m.vm.Drives[:1] }, "live, lvmthin to zfspool"},
		{"the same, stopped", func(m *moveStory) { m.setStorages("lvmthin", "zfspool"); otherCPU(m) }, "cannot send disk scsi0 (lvmthin:vm-201-disk-0)"},
		{"from ZFS to a folder", withForeignCloudInit("zfspool", "local"), "cannot send the cloud-init drive"},
		{"a qcow2 cloud-init drive to LVM-thin", withForeignCloudInit("local", "lvmthin"), "cannot send the cloud-init drive"},
		{"from a folder to shared storage", func(m *moveStory) { m.setStorages("local", "nfs") }, "live, local to nfs"},
		{"a storage of another type", func(m *moveStory) { m.setStorages("lvm", "lvm"); m.storage(m.from, "lvm").Type = "drbd" }, "cannot migrate disks from storage lvm (drbd)"},

		{"shared storage needs no room", func(m *moveStory) { m.setStorages("nfs", "nfs"); m.storage(m.to, "nfs").FreeBytes = 1 << 20 }, "live"},
		{"local storage needs room", func(m *moveStory) { m.setStorages("lvm", "lvm"); m.storage(m.to, "lvm").FreeBytes = 1 << 30 }, "storage lvm of pve2: 20 GiB needed"},
		{"shared storage that is off there", func(m *moveStory) { m.setStorages("nfs", "nfs"); m.storage(m.to, "nfs").Active = fact.No("") }, "is not active on pve2"},
		{"the storage of images does not count", func(m *moveStory) { m.want.Spec.Hosts["pve2"].Storages["images"] = "gone" }, "live"},
		{"a disk that an administrator has moved", func(m *moveStory) {
			m.setStorages("lvm", "local")
			m.want.Spec.Hosts["pve1"].Storages["disks"] = "local"
		}, "live"},

		{"a local CD", func(m *moveStory) {
			m.addDrive(&homelabv1.Drive{Slot: "ide3", Volid: "local:iso/tools.iso", Cdrom: true})
		}, "qm set 201 --ide3 none,media=cdrom"},
		{"the host's CD drive", func(m *moveStory) { m.addDrive(&homelabv1.Drive{Slot: "ide3", Volid: "cdrom", Cdrom: true}) }, "its CD cdrom is only on pve1"},
		{"a shared CD", func(m *moveStory) {
			m.addDrive(&homelabv1.Drive{Slot: "ide3", Volid: "nfs:iso/tools.iso", Cdrom: true})
		}, "live"},
		{"a whole disk", func(m *moveStory) { m.addDrive(&homelabv1.Drive{Slot: "sata0", Volid: "/dev/disk/by-id/x"}) }, "is a device or file of pve1"},
		{"a whole disk that all hosts have", func(m *moveStory) {
			m.addDrive(&homelabv1.Drive{Slot: "sata0", Volid: "/dev/disk/by-id/x", Shared: true})
		}, "live"},
		{"a local volume of another VMID", func(m *moveStory) { m.addDrive(&homelabv1.Drive{Slot: "scsi1", Volid: "lvm:vm-9999-pvc-1"}) }, "belongs to VMID 9999"},
		{"a shared volume of another VMID", func(m *moveStory) { m.addDrive(&homelabv1.Drive{Slot: "scsi1", Volid: "nfs:9999/vm-9999-pvc-1.raw"}) }, "live"},

		{"a snapshot on ZFS", func(m *moveStory) { m.setStorages("zfspool", "zfspool"); m.addSnapshot() }, "stopped"},
		{"a snapshot in qcow2", func(m *moveStory) { m.vm.Drives[0].Volid = "local:201/vm-201-disk-0.qcow2"; m.addSnapshot() }, "stopped"},
		{"a snapshot in a chain of volumes", func(m *moveStory) {
			m.vm.Drives[0].Volid = "local:201/vm-201-disk-0.qcow2"
			m.storage(m.from, "local").VolumeChain = true
			m.addSnapshot()
		}, "does not migrate snapshots on storage local"},
		{"a snapshot on LVM-thin", func(m *moveStory) { m.setStorages("lvmthin", "lvmthin"); m.addSnapshot() }, "does not migrate snapshots on storage lvmthin"},
		{"a snapshot on shared storage", func(m *moveStory) { m.setStorages("nfs", "nfs"); m.addSnapshot() }, "live"},
		{"a snapshot that is replicated", func(m *moveStory) {
			m.setStorages("zfspool", "zfspool")
			m.addSnapshot()
			m.vm.Replications = []*homelabv1.Replication{{Node: "pve2"}}
			m.storage(m.to, "zfspool").FreeBytes = 1 << 30
		}, "live"},
		{"replication to a third node", func(m *moveStory) { m.vm.Replications = []*homelabv1.Replication{{Node: "pve3"}} }, "stopped"},
		{"replication that is being removed", func(m *moveStory) { m.vm.Replications = []*homelabv1.Replication{{Node: "pve2", Removing: true}} }, "removing its replication job"},

		{"a PCI device", func(m *moveStory) { m.vm.Hardware.Pci = []string{"0000:01:00.0"} }, "the VM uses the PCI device 0000:01:00.0 of pve1"},
		{"a mapped device", func(m *moveStory) {
			m.vm.Hardware.Usb = []string{"mapping=zigbee"}
			m.to.Mappings = []string{"usb:zigbee"}
		}, "stopped"},
		{"a device that is not mapped there", func(m *moveStory) { m.vm.Hardware.Pci = []string{"mapping=gpu"} }, "PCI mapping gpu has no entry on pve2"},
		{"a USB device that has left the Spec", func(m *moveStory) { m.addDroppedDevices(&homelabv1.Hardware{Usb: []string{"18d1:9302"}}) }, "live"},
		{"a PCI device that has left the Spec", func(m *moveStory) { m.addDroppedDevices(&homelabv1.Hardware{Pci: []string{"0000:01:00.0"}}) }, "stopped"},
		{"a USB device that is new in the Spec", func(m *moveStory) {
			m.want.Spec.Guests["db"].USB = []string{"18d1:9302"}
			m.from.UsbDevices = []string{"18d1:9302"}
		}, "live"},
		{"a guest that hlctl has stopped", func(m *moveStory) {
			r := m.want.Guests["db"]
			r.StoppedByHomelab = true
			m.vm.Power = homelabv1.Power_POWER_STOPPED
			m.want.Guests["db"] = r
		}, "stopped"},
		{"USB through SPICE", func(m *moveStory) { m.vm.Hardware.Usb = []string{"spice"} }, "live"},
		{"a serial port", option("serial1", "/dev/ttyS0"), "the setting serial1 ties the VM to pve1"},
		{"a serial socket", option("serial1", "socket"), "live"},
		{"a clipboard", option("vga", "std,clipboard=vnc"), "stopped"},
		{"too few CPUs there", func(m *moveStory) { m.to.Cpus = 1 }, "2 CPUs needed, but pve2 has 1"},
		{"no storage for its snippet", func(m *moveStory) { m.vm.Snippets = []string{"own:snippets/hl-lab-db-1.yaml"} }, "storage own, which pve2 does not have"},
		{"a snippet of others", func(m *moveStory) { m.vm.Snippets = []string{"local:snippets/vendor.yaml"} },
			"live\nProxmox does not move local:snippets/vendor.yaml, and the VM does not start without it\ncopy the file to pve2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newMoveStory(t)
			c.change(m)
			got := m.outcome()
			if moves := strings.HasPrefix(c.want, "live") || strings.HasPrefix(c.want, "stopped"); moves {
				expect.Equal(t, "outcome", got, c.want)
				return
			}

			if !strings.HasPrefix(got, "stays") {
				t.Errorf("outcome = %q, want the guest to stay", got)
			}
			expect.Contains(t, got, c.want)
		})
	}
}

// Several kinds name one storage, and the other host has another for each.
func TestMoveStoragesFollowDisks(t *testing.T) {
	m := newMoveStory(t)
	m.setStorages("lvm", "lvmthin")
	maps.Copy(m.want.Spec.Hosts["pve1"].Storages, map[string]string{"bulk": "lvm", "fast": "lvm"})
	maps.Copy(m.want.Spec.Hosts["pve2"].Storages, map[string]string{"bulk": "btrfs", "fast": "local"})
	expect.Equal(t, "outcome", m.outcome(), "live, lvm to lvmthin")

	m.want.Spec.Guests["db"].DataDisks = []spec.DataDisk{{Slot: "scsi1", Storage: "bulk", Size: 1 << 30}}
	expect.Contains(t, m.outcome(), "its disks scsi0 and scsi1 are both on lvm, and Proxmox cannot send one to lvmthin and the other to btrfs")
}

func TestMovesDoNotReserveTheSameSpace(t *testing.T) {
	m := newMoveStory(t)
	m.want.Spec.Guests["web"].Host = "pve2"
	m.storage(m.to, "local").FreeBytes = 30 << 30
	expect.Contains(t, renderProse(plan.Make(m.want, m.seen, m.now)), "migrate/pve1/db", "20 GiB needed, 10 GiB free, 20 GiB for guests of this plan")
}

func TestSnippetFollowsVMMovedByProxmox(t *testing.T) {
	const file, volid = "hl-lab-db-1.yaml", "local:snippets/hl-lab-db-1.yaml"
	for _, c := range []struct {
		name   string
		change func(*moveStory)
		want   string
	}{
		{"left behind", func(*moveStory) {}, "write on pve2, remove on pve1"},
		{"the old host is off", func(m *moveStory) { delete(m.seen.Hosts, "pve1") }, "write on pve2"},
		{"both have it", func(m *moveStory) { m.storage(m.to, "local").Snippets = []string{file} }, "remove on pve1, write on pve2"},
		{"a copy that a person has made", func(m *moveStory) {
			m.storage(m.to, "local").Snippets = []string{file}
			m.from.HostKeys = nil
		}, ""},
		{"a clone uses it", func(m *moveStory) { m.from.Vms[0].Snippets = []string{volid} }, "write on pve2"},
		{"shared storage", func(m *moveStory) {
			m.storage(m.from, "local").Shared = true
			m.storage(m.to, "local").Shared = true
		}, ""},
		{"managed by HA", func(m *moveStory) { m.vm.HaManaged = true }, "write on pve2, remove on pve1"},
		{"a paused host", func(m *moveStory) { m.to.Paused = true }, ""},
		{"the snippet of an adopted VM", func(m *moveStory) { m.vm.Snippets = []string{"local:snippets/mine.yaml"} }, ""},
	} {
		for _, op := range []*assess.Operation{nil, {Kind: assess.OpSnippets}} {
			t.Run(fmt.Sprint(c.name, ", apply: ", op == nil), func(t *testing.T) {
				m := newMoveStory(t)
				m.want.Spec.Guests["db"].Host, m.want.Operation = "pve1", op // the Spec does not know of the move
				m.from.Vms, m.to.Vms, m.vm.Snippets = m.from.Vms[1:], m.from.Vms[:1], []string{volid}
				m.from.HostKeys = []string{"lab_db_1"}
				m.storage(m.from, "local").Snippets = []string{file}
				m.storage(m.to, "local").HookScriptsKnown = fact.Yes("")
				c.change(m)

				var got []string
				for _, s := range plan.Make(m.want, m.seen, m.now).GetSteps() {
					expect.Equal(t, "action", s.GetAction(), homelabv1.Action_ACTION_SNIPPET)
					expect.Equal(t, "snippet", s.GetSnippet(), volid)
					expect.Equal(t, "VMID", s.GetVmid(), 201)
					got = append(got, map[bool]string{true: "write", false: "remove"}[s.GetTarget() == ""]+" on "+s.GetHost())
				}
				if strings.Join(got, ", ") != c.want {
					t.Errorf("steps = %q, want %q", got, c.want)
				}
			})
		}
	}
}
