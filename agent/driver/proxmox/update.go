package proxmox

import (
	"context"
	"fmt"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
)

// Update implements driver.Driver. If the request names no settings, it only increases cores,
// memory and disk sizes. On a running VM, some changes stay pending until the next start; the
// returned VM lists them.
func (d *Driver) Update(ctx context.Context, req *driverv1.UpdateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeAndReadVM(ctx, "updating", req, report, func(ctx context.Context, s *session) error {
		if len(req.GetSettings()) > 0 {
			return s.applySettings(ctx, req)
		}

		hw := req.GetHardware()
		_, err := s.attempt(ctx, func() (*args.Call, error) {
			c, err := s.readChangeableConfig()
			if err != nil {
				return nil, err
			}
			if cannot := unsupportedChanges(s.id.GetVmid(), c, hw); cannot != "" {
				return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d was not changed: %s", s.id.GetVmid(), cannot)
			}
			cpus, memory := neededIncreases(c, hw)
			if cpus == (args.CPUs{}) && memory == 0 {
				return nil, nil
			}
			return new(args.SetCPUsAndMemory(s.id.GetVmid(), cpus, memory, c.Digest)), nil
		})
		if err != nil {
			return err
		}

		for _, disk := range diskslot.AllDisks(hw) {
			if err := s.growDisk(ctx, disk); err != nil {
				return err
			}
		}

		c, err := s.ownConfig()
		if err != nil {
			return err
		}
		if cpus, memory := neededIncreases(c, hw); cpus != (args.CPUs{}) || memory != 0 {
			return errdefs.Errorf(errdefs.ErrUnavailable, "VM %d has %d cores and %s after the change", s.id.GetVmid(), c.CPUs(), human.Size(c.MemoryBytes()))
		}
		return nil
	})
}

// neededIncreases returns the CPU and memory values that must be raised, taking pending changes into account.
// Zero means no change.
func neededIncreases(c *parse.Config, hw *homelabv1.Hardware) (cpus args.CPUs, memory int64) {
	next := c.AtNextStart()
	if want := hw.GetCpus(); want > next.CPUs() {
		// cores is a per-socket value. Use one socket if the CPUs do not divide evenly.
		if sockets := next.Sockets(); want%sockets == 0 {
			cpus.Cores = want / sockets
		} else {
			cpus.Cores = want
			cpus.Sockets = 1
		}
		if next.VCPUs() > 0 {
			cpus.Plugged = want
		}
	}

	if hw.GetMemoryBytes() > next.MemoryBytes() {
		memory = hw.GetMemoryBytes()
	}
	return cpus, memory
}

// unsupportedChanges lists the requested hardware changes that this driver does not make, or returns "".
func unsupportedChanges(vmid int32, c *parse.Config, hw *homelabv1.Hardware) string {
	var cannot []string
	add := func(bad bool, format string, a ...any) {
		if bad {
			cannot = append(cannot, fmt.Sprintf(format, a...))
		}
	}

	next := c.AtNextStart()
	add(hw.GetCpus() < next.CPUs(), "cores cannot be reduced from %d to %d", next.CPUs(), hw.GetCpus())
	add(hw.GetMemoryBytes() < next.MemoryBytes(), "memory cannot be reduced from %s to %s", human.Size(next.MemoryBytes()), human.Size(hw.GetMemoryBytes()))

	for _, disk := range diskslot.AllDisks(hw) {
		drive, ok := c.Drive(disk.GetSlot())
		switch {
		case !ok || !drive.IsDisk():
			add(true, "disk %s cannot be added", disk.GetSlot())
		case parse.IsForeign(drive.Volid, vmid):
			add(true, "disk %s is not changed, because its volume %s belongs to another VMID", disk.GetSlot(), drive.Volid)
		case parse.Storage(drive.Volid) != disk.GetStorage():
			add(true, "disk %s cannot be moved from %s to %s", disk.GetSlot(), parse.Storage(drive.Volid), disk.GetStorage())
		default:
			add(disk.GetSizeBytes() < drive.SizeBytes, "disk %s cannot be reduced from %s to %s", disk.GetSlot(), human.Size(drive.SizeBytes), human.Size(disk.GetSizeBytes()))
		}
	}

	nics := c.NICs()
	add(len(nics) != len(hw.GetNics()), "the number of network interfaces cannot be changed from %d to %d", len(nics), len(hw.GetNics()))
	for i, want := range hw.GetNics() {
		if i < len(nics) {
			add(nics[i].MAC != want.GetMac() || nics[i].Bridge != want.GetBridge(), "net%d cannot be changed from %s on %s to %s on %s",
				i, nics[i].MAC, nics[i].Bridge, want.GetMac(), want.GetBridge())
		}
	}
	return strings.Join(cannot, "; ")
}
