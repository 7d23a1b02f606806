package proxmox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver/proxmox/qemu"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/hardware"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// absentVM returns the description of a VM that does not exist on this host.
func absentVM(vmid int32) *homelabv1.VirtualMachine {
	return &homelabv1.VirtualMachine{Vmid: vmid, Power: homelabv1.Power_POWER_ABSENT, Process: fact.Nof("there is no such VM"), Readable: fact.Yes("")}
}

// describeVM builds a VirtualMachine from a VM's configuration and probe.
func describeVM(vmid int32, c *parse.Config, p qemu.Probe, ha parse.HAState, tasks []string) *homelabv1.VirtualMachine {
	vm := &homelabv1.VirtualMachine{
		Vmid: vmid, Name: c.Name(), Uuid: c.UUID(), Mark: c.Mark(), Digest: c.Digest,
		Power: p.State.Power, PowerReason: p.State.Reason, Lock: c.Lock(), Template: c.IsTemplate(),
		Protection: c.Protection(), HaManaged: ha != parse.NotInHA, HaIgnored: ha == parse.IgnoredByHA, MemoryBytes: c.MemoryBytes(), Cpus: c.CPUs(),
		HalfBuilt: c.HalfBuilt() || c.CloneBegun(), PendingChanges: len(c.Pending.Keys) > 0, Snapshots: c.SnapshotNames(),
		GuestAgent: p.Agent, Addresses: p.Addresses, Onboot: c.OnBoot(), Tags: c.Tags(), Tasks: tasks, Readable: fact.Yes(""),
		QemuStatus: p.State.Status, Process: p.State.Process, Hardware: hardware.Of(vmid, c), Pending: pendingSettings(c),
	}
	if vm.GetPendingChanges() {
		vm.RunningHardware = hardware.Of(vmid, &parse.Config{Main: c.Main})
	}
	if !p.Started.IsZero() {
		vm.ProcessStarted = timestamppb.New(p.Started)
	}
	if vm.GuestAgent == nil {
		vm.GuestAgent = fact.Unknownf("no guest agent configured") // not the same as an agent that does not answer
	}

	vm.Volumes = dataVolumes(c)
	vm.Drives = allDrives(c)
	vm.Snippets = c.Snippets()
	vm.CloudInitDrive = cloudInitState(c)
	vm.TemplateDisk = templateDisk(vmid, c)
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

func addReplication(vm *homelabv1.VirtualMachine, jobs []parse.ReplicationJob) {
	vm.Bound = whyReplicationBlocksDestroy(jobs)
	for _, job := range jobs {
		vm.Replications = append(vm.Replications, &homelabv1.Replication{Node: job.Target, Removing: job.Removing})
	}
}

// whyReplicationBlocksDestroy says why Proxmox does not destroy a VM with these jobs, or returns "" if there are none.
func whyReplicationBlocksDestroy(jobs []parse.ReplicationJob) string {
	var why []string
	for _, job := range jobs {
		why = append(why, fmt.Sprintf("Proxmox cannot destroy the VM while it is replicated to %[1]s; delete the replication job and wait a minute: pvesr delete %[2]s; to recreate the job afterwards: pvesr create-local-job %[2]s %[1]s",
			job.Target, job.ID))
	}
	return strings.Join(why, "; ")
}

// readVM reads a VM's current state, bypassing the caches.
func (d *Driver) readVM(ctx context.Context, vmid int32) (*homelabv1.VirtualMachine, error) {
	c, err := d.host.Config(vmid)
	if errors.Is(err, errdefs.ErrNotFound) {
		return absentVM(vmid), nil
	}
	if err != nil {
		return nil, err
	}

	ha, err := d.host.HAManaged()
	if err != nil {
		return nil, err
	}
	atWork, err := d.programs.Running()
	if err != nil {
		return nil, err
	}
	replicated, err := d.host.ReplicationJobs()
	if err != nil {
		return nil, err
	}
	shown, err := d.interruptedMoves(ctx, vmid)
	if err != nil {
		return nil, err
	}

	vm := describeVM(vmid, configAsObserved(shown, vmid, c), d.qemu.Probe(ctx, vmid, c, true), ha[vmid], atWork[vmid].Names)
	addReplication(vm, replicated[vmid])
	if vm.LinkedClones, err = d.host.LinkedClones(vmid, c, false); err != nil {
		return nil, err
	}
	d.addPools(vm)
	d.host.FillLastStops([]*homelabv1.VirtualMachine{vm})
	return vm, nil
}

// pendingSettings returns the names of the settings that are pending until the VM's next start.
func pendingSettings(c *parse.Config) []string {
	keys := c.PendingDeletions()
	for key := range c.Pending.Keys {
		if key != "delete" {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
