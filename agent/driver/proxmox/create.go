package proxmox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/programs"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/text/human"
)

// Create implements driver.Driver. It runs pvesm status and qm create, and resizes the system disk
// if the image is smaller.
func (d *Driver) Create(ctx context.Context, req *driverv1.CreateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	saved, err := d.savedAccessSettings(req.GetIdentity())
	if err != nil {
		return nil, err
	}
	req = saved.withFirewall(req)
	if req.GetTemplate() != nil {
		return d.clone(ctx, req, report)
	}

	call, err := args.Create(req)
	if err != nil {
		return nil, err
	}
	return d.changeAndReadVM(ctx, "creating", req, report, func(ctx context.Context, s *session) error {
		check := func() error { return d.preflight(ctx, req, report) }
		if _, err := s.createIfMissing(ctx, call, "from "+req.GetImagePath(), s.existsAsOurs, check); err != nil {
			return err
		}
		return s.finishCreate(ctx, req)
	})
}

// createIfMissing runs the call that creates the VM, unless isThere finds the VM. It runs check once before
// the first attempt.
func (s *session) createIfMissing(ctx context.Context, call args.Call, how string, isThere func() (bool, error), check func() error) (programs.Output, error) {
	checked := false
	out, err := s.attempt(ctx, func() (*args.Call, error) {
		there, err := isThere()
		if there || err != nil {
			return nil, err
		}
		if !checked {
			if err := check(); err != nil {
				return nil, err
			}
			checked = true
			// The check takes about a second, in which somebody may have taken the VMID.
			if there, err := isThere(); there || err != nil {
				return nil, err
			}
		}

		s.progressf(ctx, "creating VM %d %s", s.id.GetVmid(), how)
		return &call, nil
	})
	if !errors.Is(err, errdefs.ErrExists) {
		return out, err // without an error, the caller verifies the result
	}

	// The VMID was taken meanwhile. Check whether an earlier attempt of ours took it.
	if there, readErr := isThere(); there || readErr != nil {
		return out, readErr
	}
	return out, errdefs.Errorf(errdefs.ErrRefused, "VM %d: %w", s.id.GetVmid(), err)
}

// existsAsOurs reports whether the VM exists and is ours. It returns ErrRefused if another guest or a
// half-built VM has the VMID.
func (s *session) existsAsOurs() (bool, error) {
	_, err := s.ownConfig()
	if err == nil {
		return true, nil
	}
	if !errors.Is(err, errdefs.ErrNotFound) {
		return false, err
	}

	who, err := s.d.host.DescribeOtherGuest(s.id.GetVmid())
	if err != nil {
		return false, err
	}
	if who != "" {
		return false, errdefs.Errorf(errdefs.ErrRefused, "VMID %d is taken by %s; give the guest another VMID in the Spec", s.id.GetVmid(), who)
	}
	return false, nil
}

// finishCreate verifies that the new VM has everything that was requested, grows its system disk, and
// restores the previous VM's access settings.
func (s *session) finishCreate(ctx context.Context, req *driverv1.CreateRequest) error {
	c, err := s.ownConfig()
	if errors.Is(err, errdefs.ErrNotFound) {
		return errdefs.Errorf(errdefs.ErrUnavailable, "qm create reported success, but VM %d does not exist", s.id.GetVmid())
	}
	if err != nil {
		return err
	}

	hw := req.GetHardware()
	if missing := missingParts(c, req); missing != "" {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d was created but lacks %s (qm config %d)", s.id.GetVmid(), missing, s.id.GetVmid())
	}

	if err := s.growDisk(ctx, hw.GetSystemDisk()); err != nil {
		return err
	}
	if err := s.joinPool(ctx, hw.GetOptions()[args.Pool]); err != nil {
		return err
	}
	return s.restoreAccessSettings(ctx)
}

// missingParts lists the requested parts that the VM lacks. It returns "" if nothing is missing.
func missingParts(c *parse.Config, req *driverv1.CreateRequest) string {
	hw := req.GetHardware()
	var missing []string
	for _, want := range diskslot.AllDisks(hw) {
		if drive, ok := c.Drive(want.GetSlot()); !ok || !drive.IsDisk() {
			missing = append(missing, "disk "+want.GetSlot())
		} else if drive.SizeBytes == 0 {
			missing = append(missing, "a size of disk "+want.GetSlot())
		}
	}

	drives := c.Main.Drives()
	if !slices.ContainsFunc(drives, parse.Drive.IsCloudInit) && !slices.ContainsFunc(drives, parse.Drive.IsCopiedCloudInit) {
		missing = append(missing, "a cloud-init drive")
	}
	if want := req.GetCdrom(); want != "" {
		if drive, ok := c.Drive(diskslot.CDROM); !ok || drive.Volid != want || !drive.CDROM {
			missing = append(missing, fmt.Sprintf("%s in its drive %s", want, diskslot.CDROM))
		}
	}

	nics := c.NICs()
	for i, want := range hw.GetNics() {
		if i >= len(nics) || nics[i].MAC != want.GetMac() {
			missing = append(missing, fmt.Sprintf("net%d with %s", i, want.GetMac()))
		}
	}
	return strings.Join(missing, ", ")
}

// growDisk enlarges a disk to at least the wanted size. A failed resize still exits with 0, so growDisk
// reads the size again.
func (s *session) growDisk(ctx context.Context, want *homelabv1.Disk) error {
	out, err := s.attempt(ctx, func() (*args.Call, error) {
		drive, err := s.readDisk(want.GetSlot())
		if err != nil || drive.SizeBytes >= want.GetSizeBytes() {
			return nil, err
		}
		if _, err := s.readChangeableConfig(); err != nil {
			return nil, err
		}

		s.report(programs.Progress("resizing", fmt.Sprintf("disk %s of VM %d: %s to %s", want.GetSlot(), s.id.GetVmid(),
			human.Size(drive.SizeBytes), human.Size(want.GetSizeBytes())), timeLeft(ctx)))
		return new(args.Resize(s.id.GetVmid(), want.GetSlot(), want.GetSizeBytes())), nil
	})

	why := out.Reason()
	if err == nil && (why == "" || strings.Contains(why, "shrinking disks")) {
		err = s.correctDiskSize(ctx, want)
	}
	if err != nil {
		return err
	}

	drive, err := s.readDisk(want.GetSlot())
	if err != nil {
		return err
	}
	if drive.SizeBytes < want.GetSizeBytes() {
		kind := cmp.Or(parse.Kind(out.Stdout, out.Stderr), errdefs.ErrRefused)
		return errdefs.Errorf(kind, "disk %s of VM %d is still %s after the resize to %s: %s", want.GetSlot(), s.id.GetVmid(),
			human.Size(drive.SizeBytes), human.Size(want.GetSizeBytes()), why)
	}
	return nil
}

// correctDiskSize corrects a size in the configuration that is below the volume's. An interrupted resize leaves that, and
// so does a volume that somebody enlarged on the storage. A resize looks only at the volume, and then does nothing.
func (s *session) correctDiskSize(ctx context.Context, want *homelabv1.Disk) error {
	_, err := s.attempt(ctx, func() (*args.Call, error) {
		drive, err := s.readDisk(want.GetSlot())
		if err != nil || drive.SizeBytes >= want.GetSizeBytes() {
			return nil, err
		}
		c, err := s.readChangeableConfig()
		if err != nil {
			return nil, err
		}
		return new(args.RefreshDiskSize(s.id.GetVmid(), drive.Slot, c.AtNextStart().Main.Keys[drive.Slot], c.Digest)), nil
	})
	return err
}

// readDisk reads a disk from the VM's current configuration.
func (s *session) readDisk(slot string) (parse.Drive, error) {
	c, err := s.ownConfig()
	if err != nil {
		return parse.Drive{}, err
	}
	drive, ok := c.Drive(slot)
	if !ok || !drive.IsDisk() {
		return parse.Drive{}, errdefs.Errorf(errdefs.ErrRefused, "VM %d has no disk %s", s.id.GetVmid(), slot)
	}
	return drive, nil
}
