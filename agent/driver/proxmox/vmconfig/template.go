package vmconfig

import (
	"fmt"
	"slices"
	"strings"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
)

// TemplateFaults lists the reasons why the VM with a configuration cannot be cloned as the request's template.
func TemplateFaults(req *driverv1.CreateRequest, c *parse.Config, storages []parse.StorageConfig) []string {
	id := req.GetTemplate()
	system := req.GetHardware().GetSystemDisk()
	if other := CheckOurs(id, c); other != nil {
		return []string{other.Error()}
	}

	drive, ok := c.Drive(system.GetSlot())
	switch {
	case !c.IsTemplate():
		return []string{fmt.Sprintf("no template has VMID %d: it is a regular VM", id.GetVmid())}
	case !ok || !IsBaseVolume(drive.Volid):
		return []string{fmt.Sprintf("template %d has no disk %s that can be cloned", id.GetVmid(), system.GetSlot())}
	}

	var faults []string
	for _, other := range c.Main.Drives() {
		if other.Slot != system.GetSlot() && other.IsVolume() && !parse.IsISO(other.Volid) {
			faults = append(faults, fmt.Sprintf("template %d has another disk, %s at %s, which each clone would get too", id.GetVmid(), other.Volid, other.Slot))
		}
	}
	if drive.SizeBytes > system.GetSizeBytes() {
		faults = append(faults, fmt.Sprintf("the system disk (%s) is smaller than the disk of template %d (%s)",
			human.Size(system.GetSizeBytes()), id.GetVmid(), human.Size(drive.SizeBytes)))
	}
	if !req.GetLinked() {
		return faults
	}

	on := parse.Storage(drive.Volid)
	i := slices.IndexFunc(storages, func(s parse.StorageConfig) bool { return s.Name == on })
	switch {
	case on != system.GetStorage():
		faults = append(faults, fmt.Sprintf("the system disk must be on storage %s, but a linked clone of template %d is on %s",
			system.GetStorage(), id.GetVmid(), on))
	case i >= 0 && !storages[i].SupportsTemplates():
		faults = append(faults, fmt.Sprintf("storage %s, of type %s, does not support linked clones", on, storages[i].Type))
	}
	return faults
}

// IsBaseVolume reports whether a volume is a base volume, which linked clones use. Only its template's
// rollback frees a base volume by name.
func IsBaseVolume(volid string) bool {
	name := parse.VolumeName(volid)
	return strings.HasPrefix(name, "base-") || strings.HasPrefix(name, "basevol-")
}

// IsHalfTemplate reports whether a VM was left by a killed qm template: it is marked as a template, but its
// configuration has no base volume yet.
func IsHalfTemplate(id *homelabv1.Identity, c *parse.Config) bool {
	return CheckOurs(id, c) == nil && c.IsTemplate() && !slices.ContainsFunc(c.Volumes(), IsBaseVolume)
}
