// Package vmconfig describes and judges the configuration of one VM: whose VM it is, and which changes it allows. It is pure. The real
// driver and the driver in memory both decide with it. What needs another file or a process is left to them.
package vmconfig

import (
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/hardware"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Absent returns the description of a VM that does not exist on this host.
func Absent(vmid int32) *homelabv1.VirtualMachine {
	return &homelabv1.VirtualMachine{Vmid: vmid, Power: homelabv1.Power_POWER_ABSENT, Process: fact.Nof("there is no such VM"), Readable: fact.Yes("")}
}

// Describe returns what a VM's configuration says about the VM. The caller adds its process, its tasks and its past.
func Describe(vmid int32, c *parse.Config) *homelabv1.VirtualMachine {
	vm := &homelabv1.VirtualMachine{
		Vmid: vmid, Name: c.Name(), Uuid: c.UUID(), Vmgenid: c.GenerationID(), Mark: c.Mark(), Digest: c.Digest, Lock: c.Lock(), Template: c.IsTemplate(),
		Protection: c.Protection(), MemoryBytes: c.MemoryBytes(), Cpus: c.CPUs(), Onboot: c.OnBoot(), Tags: c.Tags(),
		HalfBuilt: c.HalfBuilt() || c.CloneBegun(), PendingChanges: len(c.Pending.Keys) > 0, Snapshots: c.SnapshotNames(),
		Readable: fact.Yes(""), Hardware: hardware.Of(vmid, c), Pending: PendingSettings(c),
	}
	if vm.GetPendingChanges() {
		vm.RunningHardware = hardware.Of(vmid, &parse.Config{Main: c.Main})
	}

	vm.Volumes = dataVolumes(c)
	vm.Drives = allDrives(c)
	vm.BootDisks = c.BootDisks()
	vm.Snippets = c.Snippets()
	vm.CloudInitDrive = cloudInitState(c)
	vm.User = c.Main.Keys["ciuser"]
	vm.OtherSettings = hardware.OtherSettings(c, vm.GetHardware())

	for _, drive := range c.Main.Drives() {
		if hardware.IsOwnDisk(vmid, drive) {
			vm.Disks = append(vm.Disks, &homelabv1.Disk{Slot: drive.Slot, Storage: parse.Storage(drive.Volid), SizeBytes: drive.SizeBytes})
		}
		if parse.Base(drive.Volid) != "" || strings.HasPrefix(parse.VolumeName(drive.Volid), "base-") {
			vm.LinkedClone = true
		}
	}
	for _, n := range c.NICs() {
		vm.Macs = append(vm.Macs, n.MAC)
		vm.Bridges = append(vm.Bridges, n.Bridge)
	}
	return vm
}

// dataVolumes returns the volumes that may hold data: all current and pending volumes, except ISO
// files and the cloud-init drive.
func dataVolumes(c *parse.Config) []*homelabv1.Volume {
	var all []*homelabv1.Volume
	add := func(prefix string, drives []parse.Drive) {
		for _, d := range drives {
			listed := prefix != "" && slices.ContainsFunc(all, func(v *homelabv1.Volume) bool { return v.GetVolid() == d.Volid })
			if d.IsVolume() && !parse.IsISO(d.Volid) && !d.IsCloudInit() && !listed {
				all = append(all, &homelabv1.Volume{Volid: d.Volid, Slot: prefix + d.Slot, SizeBytes: d.SizeBytes})
			}
		}
	}
	add("", c.Main.Drives())
	add("pending:", c.Pending.Drives())
	return all
}

// allDrives returns every volume, CD and device that a section names, each once.
func allDrives(c *parse.Config) []*homelabv1.Drive {
	var all []*homelabv1.Drive
	for n, section := range c.Sections() {
		drives := section.Drives()
		if state := section.Keys["vmstate"]; state != "" {
			drives = append(drives, parse.Drive{Volid: state})
		}
		for _, d := range drives {
			if d.Volid == "none" {
				continue
			}

			i := slices.IndexFunc(all, func(listed *homelabv1.Drive) bool { return listed.GetVolid() == d.Volid })
			if i < 0 {
				i = len(all)
				all = append(all, &homelabv1.Drive{Volid: d.Volid, SizeBytes: d.SizeBytes, Cdrom: d.CDROM, Shared: d.Shared, NotReplicated: d.NotReplicated})
			}
			if n == 0 {
				all[i].Slot = d.Slot
			}
			if section.Name != c.Main.Name && section.Name != c.Pending.Name && d.Slot != "" {
				all[i].InSnapshot = true
			}
		}
	}
	return all
}

// PendingSettings returns the names of the settings that are pending until the VM's next start.
func PendingSettings(c *parse.Config) []string {
	keys := c.PendingDeletions()
	for key := range c.Pending.Keys {
		if key != "delete" {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
