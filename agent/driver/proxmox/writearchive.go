package proxmox

import (
	"cmp"
	"context"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// BackUp implements driver.Optional with vzdump. It does not take the driver's lock on the VMID, for which a repair would have to wait.
func (d *Driver) BackUp(ctx context.Context, req *driverv1.BackUpRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	id := req.GetIdentity()
	if err := vmconfig.CheckIdentity(id); err != nil {
		return nil, err
	}
	jobs, err := d.readBackupJobs()
	if err != nil {
		return nil, err
	}
	call, err := args.BackUp(id.GetVmid(), req.GetStorage(), req.GetNotesTemplate(), parse.JobOptions(jobs, req.GetJob()))
	if err != nil {
		return nil, err
	}

	s := &session{d: d, id: id, report: report}
	waiting, cancel := context.WithTimeout(ctx, defaultDeadline)
	defer cancel()
	if err := s.awaitIdle(waiting); err != nil {
		return nil, err
	}
	if _, err := s.ownConfig(); err != nil {
		return nil, err
	}

	switch out, err := d.programs.Run(ctx, call, nil, report); {
	case out.Exit > 0: // the result is known, even if the cause is a timeout
		cause := parse.VzdumpLog([]byte(out.Stderr + out.Stdout)).Errors[id.GetVmid()]
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%s", cmp.Or(cause, err.Error()))
	case err != nil:
		return nil, err
	}
	return &homelabv1.VirtualMachine{Vmid: id.GetVmid()}, nil
}
