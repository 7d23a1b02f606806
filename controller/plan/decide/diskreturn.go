package decide

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/remediation"
)

// Every disk but the system disk outlasts its VM. These rules refuse a destruction that would cost one, whether or not the guest is named.

// checkDisksLeave adds why one of the VM's disks cannot go to the placeholder VM.
func checkDisksLeave(g *assess.Guest, f *blocker.Reasons) {
	disks := g.Disks()
	for _, slot := range disks.Outgoing() {
		f.Add(checkDiskLeaves(g, disks.DriveAt(slot)))
	}
	if disks.AreGivenUp() {
		return
	}

	switch system := disks.SystemSlot(); {
	case system == "":
		f.Refuse("the boot order of VM %d does not show which disk is the system disk", g.VMID).AddFixes(
			remediation.OnHost(g.Host.Name, "to name the system disk", "qm set %d --boot order=SLOT", g.VMID))
	case system != diskslot.System && disks.System() != nil:
		f.Refuse("VM %d boots from %s, and has a data disk at %s, which is the slot for system disks", g.VMID, system, diskslot.System).AddFixes(
			reattachFix(diskslot.System))
	}

	for _, v := range g.VM.GetVolumes() {
		slot, isPending := strings.CutPrefix(v.GetSlot(), "pending:")
		if isPending && diskslot.IsDrive(slot) && !parse.IsCSIVolume(v.GetVolid()) {
			f.Add(explainPendingDisk(g, v.GetVolid()))
		}
	}
	for _, d := range g.VM.GetDrives() {
		isPending := d.GetSlot() == "" && !d.GetInSnapshot() && !d.GetCdrom()
		if isPending && (parse.Drive{Volid: d.GetVolid()}).IsDevice() {
			f.Add(explainPendingDisk(g, d.GetVolid()))
		}
	}
}

// checkDiskLeaves returns why a drive cannot go to the placeholder VM. The drive is nil if the driver reports none.
func checkDiskLeaves(g *assess.Guest, d *homelabv1.Drive) blocker.Reason {
	if d == nil {
		return blocker.Reason{}
	}

	slot := d.GetSlot()
	drive := parse.Drive{Slot: slot, Volid: d.GetVolid()}
	storage := g.Host.Storages[parse.Storage(d.GetVolid())]
	refuse := func(format string, args ...any) blocker.Reason {
		return blocker.Refused("data disk " + slot + " cannot be retained, because " + fmt.Sprintf(format, args...))
	}
	detach := remediation.OnHost(g.Host.Name, "to continue without the disk", "qm set %d --delete %s", g.VMID, slot)

	switch isUnnamed := slices.Contains(g.Disks().Unnamed(), slot); {
	case isUnnamed && d.GetMissing():
		return refuse("%s does not exist", d.GetVolid()).With(detach)
	case isUnnamed && assess.HasDiskAt(g.Disks().InPlaceholder(), slot) && !g.Disks().IsHalfMoved(slot):
		return refuse("placeholder VM %d has another disk in that slot", g.Placeholder.VMID).With(reattachFix(slot))
	case drive.IsDevice() && !strings.HasPrefix(drive.Volid, "/dev/"):
		return refuse("qm cannot attach the file %s to another VM", d.GetVolid()).With(detach)
	case drive.IsBorrowed(g.VM.GetVmid()):
	case d.GetInSnapshot():
		return refuse("VM snapshots (%s) use it", strings.Join(g.VM.GetSnapshots(), ", ")).With(assess.DeleteSnapshotsFix(g, "to delete the snapshots"))
	case storage != nil && !g.Disks().CanReassign(storage.GetName()):
		return refuse("storage %s (%s) cannot reassign a disk to another VM", storage.GetName(), storage.GetType()).With(
			remediation.OnHost(g.Host.Name, "to move it to another storage", "qm disk move %d %s STORAGE --delete 1", g.VMID, slot))
	}
	return blocker.Reason{}
}

func explainPendingDisk(g *assess.Guest, volid string) blocker.Reason {
	return blocker.Refused("disk "+volid+" cannot be retained, because it is a pending change of the VM").With(
		remediation.Restart.To("to apply the change", g.Name), remediation.OnHost(g.Host.Name, "to revert it", "qm set %d --revert SLOT", g.VMID))
}

// checkDisksStayOnHost refuses a recreation on another host if a disk is to return. The placeholder VM stays on the old host.
func checkDisksStayOnHost(p *planner, g *assess.Guest) blocker.Reason {
	if g.Target == nil || len(g.Disks().Returning()) == 0 {
		return blocker.Reason{}
	}
	return blocker.Refused(fmt.Sprintf("the Spec places the guest on %s, and its data disks cannot return to a new VM there", g.Target.Name)).With(
		remediation.Apply.To("to move the guest first"), p.SetKeyFix("to recreate it where it is, ", "guests."+g.Name+".host", g.Host.Name))
}

// checkCDSlotFree refuses a recreation after which the guest's CD drive would have the slot of a returning disk.
func checkCDSlotFree(g *assess.Guest) blocker.Reason {
	if cmp.Or(g.SpecEntry, g.Want).CDROM == "" || !slices.Contains(g.Disks().Returning(), diskslot.CDROM) {
		return blocker.Reason{}
	}
	return blocker.Refused("data disk " + diskslot.CDROM + " cannot return, because the new VM has its CD drive in that slot").With(reattachFix(diskslot.CDROM))
}

func reattachFix(slot string) remediation.Fix {
	return remediation.Manual("in Proxmox, detach " + slot + " and attach it in another slot")
}
