package proxmox

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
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

	// A VMID without a VM would fail the job on every node. A VM is missing if its creation has failed.
	guests, err := d.host.VMList()
	if err != nil {
		return err
	}
	want.Vmids = slices.DeleteFunc(want.Vmids, func(vmid int32) bool {
		return !slices.ContainsFunc(guests, func(g parse.ClusterGuest) bool { return g.VMID == vmid })
	})

	present, err := d.readBackupJob(want.GetId())
	if err != nil || backupjob.Matches(present, want) {
		return err
	}
	call := args.ChangeBackupJob(want)
	switch {
	case len(want.Vmids) == 0:
		call = args.DeleteBackupJob(want.GetId())
	case present == nil:
		call = args.CreateBackupJob(want)
	}
	out, err := d.programs.Run(ctx, call, nil, report)
	if err != nil {
		return err
	}

	present, err = d.readBackupJob(want.GetId())
	if err != nil || backupjob.Matches(present, want) {
		return err
	}
	return errdefs.Errorf(errdefs.ErrUnavailable, "the backup job %s is not as requested after %s: %s", want.GetId(), call.Command(), out.Reason())
}

// readBackupJob returns a job of jobs.cfg, or nil if there is none with that ID.
func (d *Driver) readBackupJob(id string) (*homelabv1.BackupJob, error) {
	text, err := os.ReadFile(d.host.PVEPath("jobs.cfg"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve/jobs.cfg: %w", err)
	}
	return backupjob.Find(parse.BackupJobs(string(text), "", ""), id), nil
}
