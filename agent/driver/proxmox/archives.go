package proxmox

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// deadlineMargin is how long before the caller's deadline a listing gives up.
const deadlineMargin = 2 * time.Second

// ListArchives implements driver.Optional.
func (d *Driver) ListArchives(ctx context.Context, req *driverv1.ListArchivesRequest) (*driverv1.ListArchivesResponse, error) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline.Add(-deadlineMargin))
		defer cancel()
	}

	storages, err := d.ownStorages()
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(storages, func(s parse.StorageConfig) bool { return s.Name == req.GetStorage() })
	if i < 0 {
		return &driverv1.ListArchivesResponse{Failure: "the storage is disabled"}, nil
	}

	resp := &driverv1.ListArchivesResponse{}
	backups, err := d.listBackups(ctx, storages[i])
	if err != nil {
		resp.Failure = err.Error()
	}
	for _, b := range backups {
		isNewest := !slices.Contains(resp.ArchivedVmids, b.VMID)
		if slices.Contains(req.GetVmids(), b.VMID) || (isNewest && req.GetNewestOfAll()) {
			resp.Archives = append(resp.Archives, d.readArchive(ctx, storages[i], b))
		}
		if isNewest {
			resp.ArchivedVmids = append(resp.ArchivedVmids, b.VMID)
		}
	}
	return resp, nil
}

func (d *Driver) listBackups(ctx context.Context, s parse.StorageConfig) ([]parse.ListedBackup, error) {
	if d.host.IsStorageHung(s) {
		return nil, errors.New("the storage does not respond")
	}
	members, err := d.host.Members()
	if err != nil {
		return nil, err
	}

	out, err := d.programs.Run(ctx, args.ListBackups(members.NodeName, s.Name), nil, discardEvent)
	if err != nil {
		return nil, err
	}
	return parse.VMBackups(out.Stdout)
}

// readArchive reads the saved configuration of a backup, unless an earlier call has.
func (d *Driver) readArchive(ctx context.Context, s parse.StorageConfig, b parse.ListedBackup) *homelabv1.Archive {
	cached, _ := d.archives.Load(b)
	if a, ok := cached.(*homelabv1.Archive); ok {
		return a
	}

	a := &homelabv1.Archive{Volid: b.Volid, Vmid: b.VMID, At: timestamppb.New(time.Unix(b.Began, 0)), Protected: b.Protected != 0, Encrypted: bool(b.Encrypted), Bytes: b.Size}
	out, err := d.programs.Run(ctx, args.ExtractConfig(b.Volid), nil, discardEvent)
	if err != nil {
		a.Unreadable = err.Error()
		return a
	}

	// The time in a file's name is too late if its writer was in a time zone further east.
	if file, err := d.host.Stat(s, "backup", parse.VolumeName(b.Volid)); err == nil && file.ModTime().Unix() < b.Began {
		a.At = timestamppb.New(file.ModTime())
	}

	config := parse.VM([]byte(out.Stdout))
	a.Uuid = config.UUID()
	a.Mark = config.Mark()
	a.Disks = parse.SavedDisks(out.Stdout)
	a.HostAccess = parse.HostAccess(out.Stdout, func(drive parse.Drive) bool {
		_, isSaved := a.GetDisks()[drive.Slot]
		return isSaved
	})
	d.archives.Store(b, a)
	return a
}
