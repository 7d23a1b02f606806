package proxmox

import (
	"context"
	"errors"
	"runtime"
	"time"
	"uuid"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

const unpackDeadline = 48 * time.Hour

// RestoreArchive implements driver.Optional.
func (d *Driver) RestoreArchive(ctx context.Context, req *driverv1.RestoreArchiveRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	vmid := req.GetIdentity().GetVmid()
	call, err := args.Restore(vmid, req.GetRestore())
	if err != nil {
		return nil, err
	}

	return d.changeVM(ctx, "restoring", req.GetIdentity(), unpackDeadline, report, func(ctx context.Context, s *session) (*homelabv1.VirtualMachine, error) {
		if d.lacksGenerationID(ctx, req.GetRestore().GetArchive()) {
			call = args.WithGenerationID(call, uuid.New().String())
		}

		s.progressf(ctx, "restoring VM %d from %s", vmid, req.GetRestore().GetArchive())
		if out, err := d.programs.Run(ctx, call, nil, report); err != nil {
			if proof := parse.Damage(req.GetRestore().GetArchive(), out.Stdout+out.Stderr); proof != "" {
				err = errdefs.Errorf(errdefs.ErrDamaged, "the archive is damaged: %s", proof)
			}
			return nil, err
		}
		return &homelabv1.VirtualMachine{Vmid: vmid}, s.verifyRestored(ctx, req.GetRestore())
	})
}

// lacksGenerationID reports whether the VM in an archive needs a vmgenid. If the archive cannot be read, its restore says why.
func (d *Driver) lacksGenerationID(ctx context.Context, archive string) bool {
	out, err := d.programs.Run(ctx, args.ExtractConfig(archive), nil, discardEvent)
	return err == nil && vmconfig.LacksGenerationID(parse.VM([]byte(out.Stdout)), runtime.GOARCH)
}

// verifyRestored removes the VM that was just restored, unless it is what the plan has checked. The archive may have been replaced since.
func (s *session) verifyRestored(ctx context.Context, want *homelabv1.VmRestore) error {
	vmid := s.id.GetVmid()
	text, err := s.d.host.ConfigText(vmid)
	if err != nil {
		return err
	}

	if vmconfig.IsRestoredAsPlanned(s.id, text, want) {
		return nil
	}

	var removeErr error
	for _, call := range []args.Call{args.Unprotect(vmid), args.Destroy(vmid, false)} {
		_, err := s.d.programs.Run(ctx, call, nil, s.report)
		removeErr = errors.Join(removeErr, err)
	}
	return errors.Join(errdefs.Errorf(errdefs.ErrRefused, "%s has other settings than the plan has checked, so VM %d must not start", want.GetArchive(), vmid), removeErr)
}
