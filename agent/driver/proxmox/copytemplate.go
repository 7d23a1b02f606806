package proxmox

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// templateDisk describes the disk that a template boots from. It returns nil for any other VM.
func templateDisk(vmid int32, c *parse.Config) *homelabv1.TemplateDisk {
	if !c.IsTemplate() {
		return nil
	}

	disks := slices.DeleteFunc(c.Main.Drives(), func(d parse.Drive) bool { return !d.IsDisk() || d.Slot == "efidisk0" || d.Slot == "tpmstate0" })
	boot := bootDisk(c, disks)

	// Proxmox generates the uuid and the vmgenid for each new VM, and records the time in meta. The volume's name is omitted:
	// a rebuilt template has the same name, and a moved disk has another.
	sum := sha256.Sum256(fmt.Appendln(nil, c.UUID(), c.Main.Keys["vmgenid"], c.Main.Keys["meta"], boot.Slot, boot.SizeBytes))
	t := &homelabv1.TemplateDisk{Vmid: vmid, Build: hex.EncodeToString(sum[:8]), Slot: boot.Slot, SizeBytes: boot.SizeBytes}
	for _, d := range disks {
		if d.Slot != boot.Slot {
			t.OtherSlots = append(t.OtherSlots, d.Slot)
		}
	}
	return t
}

// bootDisk returns the only disk, or the first one in the boot order. Otherwise it returns the zero Drive.
func bootDisk(c *parse.Config, disks []parse.Drive) parse.Drive {
	if len(disks) == 1 {
		return disks[0]
	}
	for _, slot := range c.BootDisks() {
		if i := slices.IndexFunc(disks, func(d parse.Drive) bool { return d.Slot == slot }); i >= 0 {
			return disks[i]
		}
	}
	return parse.Drive{}
}

// CopyTemplate implements driver.Optional. It runs qemu-img, as Proxmox does for a full clone: pvesm export has no format
// that all storages can write.
func (d *Driver) CopyTemplate(ctx context.Context, req *driverv1.CopyTemplateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	if !filepath.IsAbs(req.GetPath()) || req.GetMaxBytes() < 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "a copy needs an absolute path and a limit")
	}
	ctx, stop := d.programs.WithShutdown(ctx)
	defer stop()

	volid, err := d.volumeOfTemplate(req.GetDisk())
	if err != nil {
		return nil, err
	}
	out, err := d.programs.Run(ctx, args.VolumePath(volid), nil, report)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "find the template's disk: %s", err.Error())
	}
	from := strings.TrimSpace(out.Stdout)
	deactivate, err := d.activateVolume(volid, from)
	if err != nil {
		return nil, err
	}
	defer deactivate()

	failure := d.programs.Convert(ctx, programs.Conversion{From: from, Format: parse.Format(volid), To: req.GetPath(), MaxBytes: req.GetMaxBytes()}, report)
	if _, err := d.volumeOfTemplate(req.GetDisk()); err != nil {
		return nil, err
	}
	if failure != nil {
		return nil, failure
	}
	return d.readVM(ctx, req.GetDisk().GetVmid())
}

// volumeOfTemplate returns the volume of a template's disk, if the template is still the one that was observed.
func (d *Driver) volumeOfTemplate(want *homelabv1.TemplateDisk) (string, error) {
	vmid := want.GetVmid()
	c, err := d.host.Config(vmid)
	if errors.Is(err, errdefs.ErrNotFound) {
		return "", errdefs.Errorf(errdefs.ErrRefused, "template %d was deleted or moved; when it is available again, run the same command again", vmid)
	}
	if err != nil {
		return "", err
	}
	now := templateDisk(vmid, c)
	drive, found := c.Drive(now.GetSlot())
	if !found || now.GetBuild() != want.GetBuild() {
		return "", errdefs.Errorf(errdefs.ErrRefused, "template %d was replaced meanwhile; when the new one is finished, run the same command again", vmid)
	}
	return drive.Volid, nil
}

// activateVolume gives a volume its device if it lacks one, until deactivate is called. On LVM, Proxmox keeps the disks of
// templates inactive, and none of its commands only activates a volume.
func (d *Driver) activateVolume(volid, device string) (deactivate func(), err error) {
	if !strings.HasPrefix(device, "/dev/") {
		return func() {}, nil
	}
	if _, err := os.Stat(d.host.Path(device)); err == nil {
		return func() {}, nil
	}

	storage, err := d.storage(parse.Storage(volid))
	if err != nil {
		return nil, err
	}
	if storage.VG == "" {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the template's disk %s has no device %s; activate it (on Ceph: rbd map), or keep the template on another storage", volid, device)
	}

	lv := storage.VG + "/" + parse.VolumeName(volid)
	if _, err := d.programs.Query("lvchange", "-ay", "-K", lv); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the template's disk cannot be activated (%s); to see why, on the host: lvchange -ay -K %s", err.Error(), lv)
	}
	return func() {
		_, _ = d.programs.Query("lvchange", "-an", lv) // it stays active while somebody else reads it
	}, nil
}
