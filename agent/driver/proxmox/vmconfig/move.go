package vmconfig

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// CheckMoveRequest rejects a request that does not name a disk and two different VMs.
func CheckMoveRequest(req *driverv1.MoveDiskRequest) error {
	from := req.GetFrom()
	to := req.GetTo()
	if err := cmp.Or(CheckIdentity(from), CheckIdentity(to)); err != nil {
		return err
	}

	isSlot := args.IsDiskSlot(req.GetSlot()) || args.IsUnusedSlot(req.GetSlot())
	if from.GetVmid() == to.GetVmid() || !isSlot {
		return errdefs.Errorf(errdefs.ErrInvalid, "disk %q of VM %d cannot be moved to VM %d", req.GetSlot(), from.GetVmid(), to.GetVmid())
	}
	return nil
}

// WhyUnmovable returns why its configuration keeps a disk from being reassigned to another VM, or "".
func WhyUnmovable(vmid int32, c *parse.Config, disk parse.Drive) string {
	_, waits := c.Pending.Keys[disk.Slot]
	switch {
	case waits || slices.Contains(c.PendingDeletions(), disk.Slot):
		return fmt.Sprintf("the disk has a pending change (qm pending %d)", vmid)
	case disk.IsBorrowed(vmid):
		return ""
	case !disk.IsVolume() || disk.CDROM:
		return disk.Volid + " is not a disk on a storage"
	case parse.Owner(disk.Volid) != vmid:
		return fmt.Sprintf("its volume %s belongs to another VM", disk.Volid)
	case disk.SizeBytes == 0 && !parse.IsUnusedSlot(disk.Slot):
		return fmt.Sprintf("the configuration does not state its size (qm disk rescan --vmid %d)", vmid)
	}

	for _, snapshot := range c.Snapshots {
		for _, other := range snapshot.Drives() {
			if other.Volid == disk.Volid {
				return fmt.Sprintf("snapshot %s uses the disk (qm delsnapshot %d %s)", snapshot.Name, vmid, snapshot.Name)
			}
		}
	}
	return ""
}

// TargetSlot returns the slot that a disk gets in the target VM.
func TargetSlot(slot string, target *parse.Config) string {
	for n := 0; parse.IsUnusedSlot(slot); n++ {
		if free := fmt.Sprint("unused", n); target.Main.Keys[free] == "" {
			return free
		}
	}
	return slot
}
