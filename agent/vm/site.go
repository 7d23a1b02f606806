package vm

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
)

// site bundles what the steps need to work on this host.
type site struct {
	fleet   string
	driver  driver.Full
	host    *host.Host
	guests  *guest.Finder
	intents *step.Intents
	now     func() time.Time
}

// observe reads the host's current facts from its files.
func (s *site) observe() *homelabv1.Observation { return s.host.Observe(s.now()) }

// checkHostReady returns an error if the host must not be changed now (see host.CheckReady).
func (s *site) checkHostReady() error { return host.CheckReady(s.observe()) }

// inspect returns a VMID's VM and its volumes on the given storages (all, if none are given). Other
// storages may be down or belong to another host, because the whole PVE cluster shares storage.cfg.
func (s *site) inspect(ctx context.Context, vmid int32, storages []string) (*driverv1.InspectResponse, error) {
	now, err := s.driver.Inspect(ctx, vmid)
	if err != nil {
		return nil, err
	}
	return now, filterVolumesByStorage(now, storages)
}

// filterVolumesByStorage keeps only the volumes on the given storages (all, if none are given). It returns an error
// if one of those storages could not be listed.
func filterVolumesByStorage(now *driverv1.InspectResponse, storages []string) error {
	matters := func(storage string) bool { return len(storages) == 0 || slices.Contains(storages, storage) }
	var why []string
	for _, name := range slices.Sorted(maps.Keys(now.GetUnlisted())) {
		if matters(name) {
			why = append(why, now.GetUnlisted()[name])
		}
	}
	if !fact.IsYes(now.GetVolumesKnown()) && len(now.GetUnlisted()) == 0 {
		why = append(why, now.GetVolumesKnown().GetReason()) // the driver did not say which storages failed
	}
	if len(why) > 0 {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the volumes of VMID %d cannot be listed: %s", now.GetVm().GetVmid(), strings.Join(why, "; "))
	}

	now.Volumes = slices.DeleteFunc(now.GetVolumes(), func(v *homelabv1.Volume) bool { return !matters(storageOf(v.GetVolid())) })
	return nil
}

// storagesOf returns the distinct storages of the disks, sorted.
func storagesOf(disks ...*homelabv1.Disk) []string {
	var names []string
	for _, d := range disks {
		if d.GetStorage() != "" {
			names = append(names, d.GetStorage())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkUnused returns an error if any VM or container in the PVE cluster has the VMID.
func (s *site) checkUnused(ctx context.Context, vmid int32) error {
	vm, seen, err := s.guests.FindAnyVM(ctx, vmid)
	switch {
	case err != nil:
		return err
	case vm != nil:
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d (%s) exists, so none of its volumes are deleted", vmid, vm.GetName())
	}
	return guest.CheckVMIDFree(seen, vmid)
}

// inspectOwn returns one of our VMs, with its VMID's volumes on the storages that its configuration
// uses. It fails if one of them cannot be listed, which must be noticed before the VM is destroyed.
func (s *site) inspectOwn(ctx context.Context, id *homelabv1.Identity) (now *driverv1.InspectResponse, storages []string, err error) {
	if now, err = s.driver.Inspect(ctx, id.GetVmid()); err != nil {
		return nil, nil, err
	}
	if err := guest.CheckIdentity(now.GetVm(), id); err != nil {
		return nil, nil, err
	}
	for _, v := range now.GetVolumes() {
		if name, _, ok := strings.Cut(v.GetVolid(), ":"); ok && v.GetSlot() != "" && !slices.Contains(storages, name) {
			storages = append(storages, name)
		}
	}
	slices.Sort(storages)
	return now, storages, filterVolumesByStorage(now, storages)
}
