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
		archive := req.GetRestore().GetArchive()
		config, err := d.runOnArchive(ctx, archive, args.ExtractConfig(archive), discardEvent)
		if err != nil {
			return nil, err
		}
		if vmconfig.LacksGenerationID(parse.VM([]byte(config)), runtime.GOARCH) {
			call = args.WithGenerationID(call, uuid.New().String())
		}

		s.progressf(ctx, "restoring VM %d from %s", vmid, archive)
		if _, err := d.runOnArchive(ctx, archive, call, report); err != nil {
			return nil, err
		}
		return &homelabv1.VirtualMachine{Vmid: vmid}, s.verifyRestored(ctx, req.GetRestore())
	})
}

// runOnArchive runs a program that reads an archive, and returns its output. The error is ErrDamaged if the output proves that.
func (d *Driver) runOnArchive(ctx context.Context, archive string, call args.Call, report driver.Report) (string, error) {
	out, err := d.programs.Run(ctx, call, nil, report)
	if err == nil {
		return out.Stdout, nil
	}

	if proof := parse.Damage(archive, out.Stdout+out.Stderr); proof != "" {
		return "", errdefs.Errorf(errdefs.ErrDamaged, "the archive is damaged: %s", proof)
	}
	return "", err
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
