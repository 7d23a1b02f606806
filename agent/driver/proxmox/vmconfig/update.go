package vmconfig

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/text/human"
)

// NeededIncreases returns the CPU and memory values that must be raised, taking pending changes into account.
// Zero means no change.
func NeededIncreases(c *parse.Config, hw *homelabv1.Hardware) (cpus args.CPUs, memory int64) {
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

// UnsupportedChanges lists the requested hardware changes that this driver does not make, or returns "".
func UnsupportedChanges(vmid int32, c *parse.Config, hw *homelabv1.Hardware) string {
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
			add(disk.GetSizeBytes() < drive.SizeBytes, "disk %s cannot be reduced from %s to %s",
				disk.GetSlot(), human.Size(drive.SizeBytes), human.Size(disk.GetSizeBytes()))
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

// ChangeSettings returns the call that gives a VM the settings that a request names, or nil if the VM has them.
func ChangeSettings(vmid int32, c *parse.Config, req *driverv1.UpdateRequest) (*args.Call, error) {
	for _, name := range req.GetSettings() {
		slot := setting.ParseName(name).Device
		if d, ok := c.Drive(slot); ok && parse.IsForeign(d.Volid, vmid) {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "%s of VM %d is not changed: its volume %s belongs to VMID %d", slot, vmid, d.Volid, parse.Owner(d.Volid))
		}
	}

	call, err := args.Change(vmid, req.GetHardware(), req.GetSettings(), c.AtNextStart().Main.Keys, c.Digest)
	if len(call.Args) == 0 {
		return nil, err
	}
	return &call, err
}

// NewlyPending returns those of the changed keys that are pending now, but were not before. A further change to a key that is already
// pending stays pending with it, and a revert would discard both.
func NewlyPending(c *parse.Config, changed, pendingBefore []string) []string {
	return slices.DeleteFunc(PendingSettings(c), func(key string) bool { return !slices.Contains(changed, key) || slices.Contains(pendingBefore, key) })
}

// RevertNeedlessPending returns the call that discards the pending changes of the settings in which the running VM is already as the
// request wants it, or nil if there are none.
func RevertNeedlessPending(vmid int32, c *parse.Config, req *driverv1.UpdateRequest) (*args.Call, error) {
	forNext, nextErr := args.Change(vmid, req.GetHardware(), req.GetSettings(), c.AtNextStart().Main.Keys, c.Digest)
	forRunning, runningErr := args.Change(vmid, req.GetHardware(), req.GetSettings(), c.Main.Keys, c.Digest)
	differing := forNext.Keys()
	if setting.ContainsName(req.GetSettings(), setting.CPUs) && c.CPUs() == req.GetHardware().GetCpus() {
		differing = append(differing, "cores", "sockets", "vcpus") // each of them changes the number
	}
	keys := slices.DeleteFunc(PendingSettings(c), func(key string) bool {
		return !slices.Contains(differing, key) || slices.Contains(forRunning.Keys(), key)
	})
	if len(keys) == 0 || runningErr != nil {
		return nil, nextErr
	}
	return new(args.Revert(vmid, keys, c.Digest)), nextErr
}
