package proxmox

import (
	"context"
	"errors"
	"slices"

	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Inspect implements driver.Driver. It starts no process if all of the host's disk images are on
// directory storages.
func (d *Driver) Inspect(ctx context.Context, vmid int32) (*driverv1.InspectResponse, error) {
	if vmid < 100 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "VMID %d", vmid)
	}
	vm, err := d.readVM(ctx, vmid)
	if err != nil {
		return nil, err
	}

	seen := &driverv1.InspectResponse{Vm: vm, VolumesKnown: fact.Yes("")}
	listed, unlisted, err := d.listVolumes(ctx, vmid, discardEvent)
	if err != nil {
		if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
			return nil, err
		}
		seen.VolumesKnown = fact.Unknownf("%v", err)
	}
	if len(unlisted) > 0 {
		seen.VolumesKnown = fact.Unknownf("%s", joinUnlistedReasons(unlisted))
		seen.Unlisted = unlisted
	}

	named := map[string]bool{}
	if c, err := d.host.Config(vmid); err == nil {
		for _, drive := range c.Main.Drives() {
			if drive.IsVolume() && !parse.IsISO(drive.Volid) {
				named[drive.Volid] = true
				seen.Volumes = append(seen.Volumes, &homelabv1.Volume{Volid: drive.Volid, Slot: drive.Slot, SizeBytes: drive.SizeBytes})
			}
		}
	}
	for _, v := range listed {
		if !named[v.Volid] && !files.HasLinkedCloneName(named, v.Volid) { // a linked clone has a longer name
			seen.Volumes = append(seen.Volumes, &homelabv1.Volume{Volid: v.Volid, SizeBytes: v.SizeBytes})
		}
	}

	slices.SortFunc(seen.Volumes, func(a, b *homelabv1.Volume) int {
		if a.GetVolid() < b.GetVolid() {
			return -1
		}
		return 1
	})
	return seen, nil
}
