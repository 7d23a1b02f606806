package proxmox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver/proxmox/qemu"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// describeVM builds a VirtualMachine from a VM's configuration and probe.
func describeVM(vmid int32, c *parse.Config, p qemu.Probe, ha parse.HAState, tasks []string) *homelabv1.VirtualMachine {
	vm := vmconfig.Describe(vmid, c)
	vm.TemplateDisk = templateDisk(vmid, c)
	vm.HaManaged = ha != parse.NotInHA
	vm.HaIgnored = ha == parse.IgnoredByHA
	vm.Tasks = tasks

	vm.Power = p.State.Power
	vm.PowerReason = p.State.Reason
	vm.QemuStatus = p.State.Status
	vm.Process = p.State.Process
	vm.GuestAgent = p.Agent
	vm.Addresses = p.Addresses
	if !p.Started.IsZero() {
		vm.ProcessStarted = timestamppb.New(p.Started)
	}
	if vm.GuestAgent == nil {
		vm.GuestAgent = fact.Unknownf("no guest agent configured") // not the same as an agent that does not answer
	}
	return vm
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
		return vmconfig.Absent(vmid), nil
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
