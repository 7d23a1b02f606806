package memorytest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// Update implements driver.Driver.
func (d *hostDriver) Update(ctx context.Context, req *driverv1.UpdateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, targetOf("updating", req), report, func(ctx context.Context, s *session) error {
		onlyGrows := len(req.GetSettings()) == 0
		change := s.changeSettings
		if onlyGrows {
			change = s.growCPUsAndMemory
		}
		if err := change(ctx, req); err != nil {
			return err
		}

		for _, disk := range diskslot.AllDisks(req.GetHardware()) {
			if !onlyGrows && !slices.Contains(req.GetSettings(), disk.GetSlot()) {
				continue
			}
			if err := s.growDisk(ctx, disk); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *session) growCPUsAndMemory(ctx context.Context, req *driverv1.UpdateRequest) error {
	v, err := s.awaitChangeableVM(ctx)
	if err != nil {
		return err
	}
	if cannot := vmconfig.UnsupportedChanges(v.VMID, v.config, req.GetHardware()); cannot != "" {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d was not changed: %s", v.VMID, cannot)
	}

	cpus, memory := vmconfig.NeededIncreases(v.config, req.GetHardware())
	if cpus == (args.CPUs{}) && memory == 0 {
		return nil
	}
	return s.runSet(ctx, v, new(args.SetCPUsAndMemory(v.VMID, cpus, memory, v.config.Digest)))
}

func (s *session) changeSettings(ctx context.Context, req *driverv1.UpdateRequest) error {
	if req.GetAtOnce() {
		if err := s.revertNeedlessPending(ctx, req); err != nil {
			return err
		}
	}

	v, err := s.awaitChangeableVM(ctx)
	if err != nil {
		return err
	}
	call, err := vmconfig.ChangeSettings(v.VMID, v.config, req)
	if call == nil || err != nil {
		return err
	}
	waited := vmconfig.PendingSettings(v.config)
	if err := s.runSet(ctx, v, call); err != nil {
		return err
	}

	stuck := vmconfig.NewlyPending(v.config, call.Keys(), waited)
	if !req.GetAtOnce() || len(stuck) == 0 {
		return nil
	}
	if err := s.runSet(ctx, v, new(args.Revert(v.VMID, stuck, v.config.Digest))); err != nil {
		return err
	}
	return errdefs.Errorf(errdefs.ErrRefused, "VM %d cannot change %s while it is running; the change was reverted", v.VMID, strings.Join(stuck, ", "))
}

func (s *session) revertNeedlessPending(ctx context.Context, req *driverv1.UpdateRequest) error {
	v, err := s.awaitChangeableVM(ctx)
	if err != nil {
		return err
	}
	call, err := vmconfig.RevertNeedlessPending(v.VMID, v.config, req)
	if err != nil {
		return err
	}
	return s.runSet(ctx, v, call)
}

// growDisk enlarges a disk to at least the wanted size.
func (s *session) growDisk(ctx context.Context, want *homelabv1.Disk) error {
	v, err := s.awaitOwnVM(ctx)
	if err != nil {
		return err
	}
	switch drive, _ := v.config.Drive(want.GetSlot()); {
	case !drive.IsDisk():
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d has no disk %s", v.VMID, want.GetSlot())
	case drive.SizeBytes >= want.GetSizeBytes():
		return nil
	}
	if err := vmconfig.CheckUnprotected(v.VMID, v.config); err != nil {
		return err
	}

	return s.runWithQuorum(ctx, configTask, args.Resize(v.VMID, want.GetSlot(), want.GetSizeBytes()), func(*task) error {
		if err := s.host.resizeDisk(v, want.GetSlot(), want.GetSizeBytes()); err != nil {
			return err
		}
		s.host.notifyVM(VMChanged, ByProduct, v, fmt.Sprintf("resize %s of", want.GetSlot()))
		return nil
	})
}

// SetCloudInit implements driver.Optional.
func (d *hostDriver) SetCloudInit(ctx context.Context, req *driverv1.SetCloudInitRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, targetOf("updating", req), report, func(ctx context.Context, s *session) error {
		for _, edit := range vmconfig.CloudInitEdits(req) {
			if err := s.applyEdit(ctx, edit); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *session) applyEdit(ctx context.Context, edit vmconfig.Edit) error {
	v, err := s.awaitOwnVM(ctx)
	if err != nil {
		return err
	}
	return s.runSet(ctx, v, edit(v.VMID, v.config))
}

// Adopt implements driver.Optional.
func (d *hostDriver) Adopt(ctx context.Context, req *driverv1.AdoptRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	return d.changeVM(ctx, targetOf("adopting", req), report, func(ctx context.Context, s *session) error {
		v, err := s.findAdoptableVM(req, req.GetDigest())
		if err != nil || vmconfig.IsAdopted(v.config, req) {
			return err
		}

		digest := v.config.Digest
		if err := s.awaitIdle(ctx); err != nil {
			return err
		}
		if v, err = s.findAdoptableVM(req, digest); err != nil {
			return err
		}

		call, err := args.SetMarker(v.VMID, vmconfig.DescriptionWithMark(v.config, s.id.GetMark()), req.GetName(), req.Onboot, digest)
		if err != nil {
			return err
		}
		return s.runSet(ctx, v, &call)
	})
}

func (s *session) findAdoptableVM(req *driverv1.AdoptRequest, digest string) (*VM, error) {
	v, err := s.host.findVM(s.id.GetVmid())
	if err != nil {
		return nil, err
	}
	if err := vmconfig.CheckAdoptable(s.id, v.config, digest, req.GetReplaces()); err != nil || v.Mark == s.id.GetMark() {
		return v, err
	}
	return v, vmconfig.CheckUnprotected(v.VMID, v.config)
}
