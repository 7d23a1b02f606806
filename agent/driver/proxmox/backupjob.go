package proxmox

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// SetBackupJob implements driver.Optional.
func (d *Driver) SetBackupJob(ctx context.Context, req *driverv1.SetBackupJobRequest, report driver.Report) error {
	want := proto.CloneOf(req.GetJob())
	if !backupjob.HasOurForm(want.GetId()) {
		return errdefs.Errorf(errdefs.ErrInvalid, "%q is not the ID of a backup job of homelab", want.GetId())
	}

	if want.GetMountPoint() != "" {
		if _, err := d.programs.Run(ctx, args.ExpectMount(want.GetStorage(), want.GetMountPoint()), nil, report); err != nil {
			return err
		}
	}

	config, err := d.readBackupJobs()
	if err != nil {
		return err
	}
	guests, err := d.host.VMList()
	if err != nil {
		return err
	}

	// A VM is missing if its creation has failed. The VMID of a lost VM stays.
	jobs := parse.BackupJobs(config, "", "")
	present := backupjob.Find(jobs, want.GetId())
	listed := cmp.Or(present, backupjob.Find(jobs, want.GetFormerId())).GetVmids()
	want.Vmids = slices.DeleteFunc(want.Vmids, func(vmid int32) bool {
		exists := slices.ContainsFunc(guests, func(g parse.ClusterGuest) bool { return g.VMID == vmid })
		isLost := slices.Contains(listed, vmid) && !slices.Contains(want.GetLeavingVmids(), vmid)
		return !exists && !isLost
	})

	call := args.ChangeBackupJob(want)
	switch {
	case backupjob.Matches(present, want):
		return nil
	case len(want.Vmids) == 0:
		call = args.DeleteBackupJob(want.GetId())
	case present == nil:
		call = args.CreateBackupJob(want, parse.JobOptions(config, want.GetFormerId()))
	}
	out, err := d.programs.Run(ctx, call, nil, report)
	if err != nil {
		return err
	}

	config, err = d.readBackupJobs()
	if err != nil || backupjob.Matches(backupjob.Find(parse.BackupJobs(config, "", ""), want.GetId()), want) {
		return err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "the backup job %s is not as requested after %s: %s", want.GetId(), call.Command(), out.Reason())
}

// readBackupJobs returns the text of jobs.cfg, which may be missing.
func (d *Driver) readBackupJobs() (string, error) {
	text, err := os.ReadFile(d.host.PVEPath("jobs.cfg"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve/jobs.cfg: %w", err)
	}
	return string(text), nil
}
