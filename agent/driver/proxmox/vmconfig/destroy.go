package vmconfig

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// LossOf lists what Proxmox would delete with a VM.
func LossOf(vmid int32, c *parse.Config) *homelabv1.Loss {
	return loss.Of(&homelabv1.VirtualMachine{Vmid: vmid, Volumes: dataVolumes(c), Snapshots: c.SnapshotNames()})
}

// CheckDestroyable refuses a VM whose configuration does not allow the request. clones names the linked clones of its disks.
func CheckDestroyable(id *homelabv1.Identity, c *parse.Config, req *driverv1.DestroyRequest, clones []string) error {
	vmid := id.GetVmid()
	refuse := func(format string, a ...any) error { return DestroyRefusal(vmid, c, format, a...) }
	switch {
	case c.Protection():
		return refuse("its protection is on (qm set %d --protection 0)", vmid)
	case len(c.Snapshots) > 0 && !req.GetNamed():
		return refuse("it has snapshots: %s", strings.Join(c.SnapshotNames(), ", "))
	case len(c.Pending.Keys) > 0 && !req.GetNamed():
		return refuse("it has pending changes: %s (qm pending %d)", strings.Join(slices.Sorted(maps.Keys(c.Pending.Keys)), ", "), vmid)
	}

	if kept := volumeToKeep(vmid, c, req); kept != "" {
		return refuse("it still holds %s, which must be retained", kept)
	}
	purgedByName := req.GetNamed() && req.GetPurge()
	if IsPlaceholder(id, c) && len(c.Volumes()) > 0 && !purgedByName {
		return refuse("it is a placeholder VM and still holds %s", strings.Join(c.Volumes(), ", "))
	}
	if more := loss.Unlisted(req.GetLoss(), LossOf(vmid, c)); more != "" {
		return refuse("it holds data that the plan did not list: %s", more)
	}

	switch {
	case len(clones) > 0:
		return refuse("other VMs are linked clones of its disks: %s", strings.Join(clones, ", "))
	case c.IsTemplate() && !req.GetTemplate():
		return refuse("it is a template")
	case req.GetTemplate() && !c.IsTemplate():
		return refuse("the VMID has a regular VM and no template")
	case req.GetTemplate() && c.Lock() != "":
		return errdefs.Errorf(errdefs.ErrBusy, "template %d is locked (%s)", vmid, c.Lock())
	}
	return nil
}

// volumeToKeep returns a volume that the request wants to keep but that the configuration still
// references, or "" if there is none.
func volumeToKeep(vmid int32, c *parse.Config, req *driverv1.DestroyRequest) string {
	for _, v := range c.Volumes() {
		if slices.Contains(req.GetKeep(), v) {
			return v
		}
	}
	for _, section := range c.Sections() {
		for _, drive := range section.Drives() {
			if slices.Contains(req.GetKeepSlots(), drive.Slot) && !drive.CDROM && !parse.IsForeign(drive.Volid, vmid) {
				return fmt.Sprintf("%s at %s", drive.Volid, drive.Slot)
			}
		}
	}
	return ""
}

// DestroyRefusal returns the error that says why a VM is not destroyed.
func DestroyRefusal(vmid int32, c *parse.Config, format string, a ...any) error {
	return errdefs.Errorf(errdefs.ErrRefused, "cannot destroy VM %d (%s): %s", vmid, c.Name(), fmt.Sprintf(format, a...))
}

// RollbackRefusal returns the error that says why a complete VM is not rolled back.
func RollbackRefusal(id *homelabv1.Identity, c *parse.Config) error {
	if err := CheckOurs(id, c); err != nil {
		return err
	}
	return errdefs.Errorf(errdefs.ErrRefused, "VM %d is not rolled back, because the whole VM exists; repeat the creation to finish it", id.GetVmid())
}

// CheckRemovable refuses a half-built VM that is protected, or that has a volume which the interrupted create did not make.
func CheckRemovable(vmid int32, c *parse.Config, req *driverv1.DestroyRequest, isUsedByOthers func(volid string) bool) error {
	if c.Protection() {
		return DestroyRefusal(vmid, c, "its protection is on (qm set %d --protection 0)", vmid)
	}

	for _, v := range c.Volumes() {
		switch {
		case parse.Owner(v) != vmid:
		case slices.Contains(req.GetVolumesBefore(), v), slices.Contains(req.GetKeep(), v):
			return DestroyRefusal(vmid, c, "volume %s existed before the VM was created (qm config %d)", v, vmid)
		case IsBaseVolume(v), isUsedByOthers(v):
			return DestroyRefusal(vmid, c, "other VMs use its volume %s", v)
		}
	}
	return nil
}

// IsFreedByRollback reports whether a rollback frees a volume of its VMID that no configuration references. A file that a user put
// into the folder does not come from a create. Linked clones may depend on a base volume, so only a template's rollback frees that.
func IsFreedByRollback(volid string, req *driverv1.DestroyRequest) bool {
	stays := slices.Contains(req.GetVolumesBefore(), volid) || slices.Contains(req.GetKeep(), volid)
	return parse.HasGeneratedName(volid) && !stays && (req.GetTemplate() || !IsBaseVolume(volid))
}
