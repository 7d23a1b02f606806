package proxmox

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/backupjob"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/vma"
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

	backups, err := d.listBackups(ctx, storages[i])
	if err != nil {
		return &driverv1.ListArchivesResponse{Failure: err.Error()}, nil
	}

	known := d.openArchiveCache(req.GetStorage(), backups)
	defer known.save()
	resp := &driverv1.ListArchivesResponse{}
	newer := map[int32]int{}
	for _, b := range backups {
		if slices.Contains(req.GetVmids(), b.VMID) || (req.GetNewestOfAll() && newer[b.VMID] < 2) { // the newest may prove damaged
			resp.Archives = append(resp.Archives, d.describeArchive(ctx, storages[i], b, known))
		}
		if newer[b.VMID] == 0 {
			resp.ArchivedVmids = append(resp.ArchivedVmids, b.VMID)
		}
		newer[b.VMID]++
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

// describeArchive adds to the entry of a listing what the archive contains, and its notes.
func (d *Driver) describeArchive(ctx context.Context, s parse.StorageConfig, b parse.ListedBackup, known *archiveCache) *homelabv1.Archive {
	content := known.get(b)
	if content == nil {
		content = d.readArchive(ctx, s, b)
		known.put(b, content)
	}

	a := proto.CloneOf(content)
	a.Protected = b.Protected != 0
	backupjob.SetNotes(a, b.Notes)

	// A listing has only the first line, and a person may have added another.
	if a.GetNotes() != "" && s.Path != "" {
		notes, _ := d.host.ReadStorageFile(s, "backup", parse.VolumeName(b.Volid)+".notes", maxNotesBytes) // without notes, the archive is not ours
		a.Notes, _ = backupjob.SplitNotes(strings.ToValidUTF8(string(notes), "?"))
	}
	return a
}

const maxNotesBytes = 4 << 10

// readArchive reads the saved configuration of a backup.
func (d *Driver) readArchive(ctx context.Context, s parse.StorageConfig, b parse.ListedBackup) *homelabv1.Archive {
	a := &homelabv1.Archive{Volid: b.Volid, Vmid: b.VMID, At: timestamppb.New(time.Unix(b.Began, 0)), Encrypted: bool(b.Encrypted), Bytes: b.Size}
	out, err := d.programs.Run(ctx, args.ExtractConfig(b.Volid), nil, discardEvent)
	if err != nil {
		a.Unreadable = err.Error()
		return a
	}

	config := parse.VM([]byte(out.Stdout))
	a.At = timestamppb.New(d.correctTimeZone(s, b))
	a.Uuid = config.UUID()
	a.Vmgenid = config.GenerationID()
	a.Mark = config.Mark()
	a.Name = config.Name()
	a.Disks = parse.SavedDisks(out.Stdout)
	a.HostAccess = parse.HostAccess(out.Stdout, func(drive parse.Drive) bool {
		_, isSaved := a.GetDisks()[drive.Slot]
		return isSaved
	})
	return a
}

// correctTimeZone returns when a backup began. A file's name has its writer's local time, which Proxmox reads in this host's zone.
// The archive's header has the same moment in UTC. The file's own time comes from the clock of a NAS, and proves nothing.
func (d *Driver) correctTimeZone(s parse.StorageConfig, b parse.ListedBackup) time.Time {
	const headBytes, zoneStep = 256 << 10, 15 * time.Minute

	named := time.Unix(b.Began, 0)
	head, err := d.host.ReadStorageFile(s, "backup", parse.VolumeName(b.Volid), headBytes)
	if err != nil {
		return named
	}
	written, err := vma.ReadTime(bytes.NewReader(head), b.Volid)
	if err != nil {
		return named
	}
	return named.Add(written.Sub(named).Round(zoneStep))
}

// DeleteArchive implements driver.Optional.
func (d *Driver) DeleteArchive(ctx context.Context, req *driverv1.DeleteArchiveRequest, report driver.Report) error {
	call, err := args.DeleteBackup(req.GetArchive())
	if err != nil {
		return err
	}

	out, err := d.programs.Run(ctx, call, nil, report)
	if err == nil && !strings.Contains(out.Stdout, "Removed volume") {
		return errdefs.Errorf(errdefs.ErrRefused, "%s: %s", call.Command(), out.Reason())
	}
	return err
}

// ChangeArchive implements driver.Optional.
func (d *Driver) ChangeArchive(ctx context.Context, req *driverv1.ChangeArchiveRequest) error {
	members, err := d.host.Members()
	if err != nil {
		return err
	}
	change := req.GetChange()
	read, err := args.ReadBackup(members.NodeName, change.GetArchive().GetVolid())
	if err != nil {
		return err
	}

	out, err := d.programs.Run(ctx, read, nil, discardEvent)
	if err != nil {
		return err
	}
	notes, isProtected, err := parse.BackupAttributes(out.Stdout)
	if err != nil {
		return err
	}
	notes, err = backupjob.ChangeNotes(notes, isProtected, change)
	if err != nil {
		return err
	}

	_, err = d.programs.Run(ctx, args.ChangeBackup(members.NodeName, change, notes), nil, discardEvent)
	return err
}
