package problem_test

import (
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// passUSB gives pve4 a running VM with USB devices, of which the host has only a Coral with its firmware.
func passUSB(f *fleet, devices ...string) *homelabv1.VirtualMachine {
	vm := f.AddCrashedRouter(4)
	vm.Power = homelabv1.Power_POWER_RUNNING
	vm.Hardware = &homelabv1.Hardware{Usb: devices}
	f.Host(4).GetObservation().UsbDevices = []string{"18d1:9302"}
	return vm
}

var hardwareStates = []state{
	{
		name: "the parts of a host are healthy",
		cause: func(f *fleet) {
			f.Health(4).Pools = []*homelabv1.DiskPool{{Name: "tank", State: "ONLINE"}, {Name: "usb", Unchecked: true}}
			f.Health(4).Disks = []*homelabv1.DiskHealth{{Device: "sda"}}
			f.Health(4).Cpu = &homelabv1.CpuTemperature{Celsius: 95}
		},
		headline: "Everything is healthy",
	},
	{
		name: "a suspended pool stops a guest and pvestatd",
		cause: func(f *fleet) {
			f.Health(4).Pools = []*homelabv1.DiskPool{{Name: "tank", State: "SUSPENDED", Suspended: true}}
			f.Storage(4).Active = fact.No("")
			f.Storage(4).SuspendedPool = "tank"
			o := f.Host(4).GetObservation()
			o.Storages = append(o.Storages, &homelabv1.Storage{Name: "lvm", SpaceKnown: fact.Unknown("")})
			f.MakeUnhealthy(4, "silent", "silent")
		},
		headline: "ZFS pool tank on pve4 is suspended",
		want: []string{
			"pool-suspended:pve4/tank critical: zpool clear tank", "  storage-inactive:pve4/local critical", "    guest-hangs:k3s-4 critical",
			"  storages-unknown:pve4 info",
		},
	},
	{
		name: "pools are degraded or rebuild",
		cause: func(f *fleet) {
			f.Health(4).Pools = []*homelabv1.DiskPool{
				{Name: "a", Degraded: true}, {Name: "b", Rebuilding: true}, {Name: "md0", Md: true, Degraded: true, Rebuilding: true},
			}
		},
		want: []string{
			"pool-degraded:pve4/a warning: zpool status -v a", "pool-degraded:pve4/md0 warning: mdadm --detail /dev/md0",
			"pool-rebuilding:pve4/b info: zpool status -v b",
		},
	},
	{
		name: "disks fail or are worn",
		cause: func(f *fleet) {
			f.Health(4).Disks = []*homelabv1.DiskHealth{{Device: "sda", Failed: true}, {Device: "sdb", PendingSectors: 8}, {Device: "nvme0n1", Worn: true}}
		},
		want: []string{
			"disk-failing:pve4/sda warning: hlctl backup create", "disk-failing:pve4/sdb warning: hlctl backup create",
			"disk-worn:pve4/nvme0n1 info: smartctl -A /dev/nvme0n1",
		},
	},
	{
		name: "the kernel logs faults",
		cause: func(f *fleet) {
			f.Health(4).KernelFaults = []*homelabv1.KernelFault{
				{Kind: homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_DISK, Device: "sda"},
				{Kind: homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_DISK, Device: "dm-1"},
				{Kind: homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_OOM, Device: "110"},
				{Kind: homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_NIC, Device: "eno1"},
			}
		},
		want: []string{
			"disk-errors:pve4/sda warning: smartctl -x /dev/sda", "disk-errors:pve4/dm-1 warning: lsblk --inverse /dev/dm-1",
			"oom-kill:pve4/110 warning: systemd-cgtop -m -n 1", "nic-hangs:pve4/eno1 warning: ethtool -K eno1 tso off gso off",
		},
	},
	{
		name: "a CPU is hot", cause: func(f *fleet) { f.Health(4).Cpu = &homelabv1.CpuTemperature{Celsius: 92, Hot: true} },
		want: []string{"cpu-hot:pve4 warning: hlctl status"},
	},
	{
		name: "pvestatd is silent", cause: func(f *fleet) { f.Storage(4).SpaceKnown = fact.Unknown("") },
		want: []string{"storages-unknown:pve4 info: systemctl restart pvestatd"},
	},
	{
		name: "a USB device is unplugged", cause: func(f *fleet) { passUSB(f, "host=10c4:ea60") },
		headline: "VM 110 (router) on pve4 has lost a USB device", want: []string{"usb-missing:pve4/110 warning: lsusb -t"},
	},
	{name: "a Coral has one of its ids, and a port is empty", cause: func(f *fleet) { passUSB(f, "host=1a6e:089a", "host=0x18d1:0x9302", "host=1-2") }},
	{name: "a desktop VM lacks a USB device", cause: func(f *fleet) { passUSB(f, "host=10c4:ea60").Onboot = false }},
}
