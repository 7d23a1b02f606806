package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Optional has the methods that a driver may lack. Such a driver embeds Unimplemented, which returns Unsupported.
// Adopt, AllowContent, CreateHolder, CreateTemplate, Migrate, MoveDisk, Reset, SetCloudInit and TryStorages
// follow the rules of Driver for mutating calls.
type Optional interface {
	// Reset resets a running VM, even if its guest hangs. A repeated call resets it again. A stopped VM is Refused, and
	// a paused VM stays paused. If QEMU does not answer, the error is Unavailable.
	Reset(ctx context.Context, req *driverv1.ResetRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Adopt appends the identity's mark to the description of the VM with that VMID and uuid, unless it has that mark.
	// It is Refused if the VM has another mark, a different or missing uuid, another digest than the request, a lock, HA
	// or protection.
	Adopt(ctx context.Context, req *driverv1.AdoptRequest, report Report) (*homelabv1.VirtualMachine, error)
	// CreateHolder creates a placeholder VM, which has no disks and no network, and never starts with its host. It succeeds if a VM
	// with that identity exists, and is Refused if another VM has the VMID.
	CreateHolder(ctx context.Context, req *driverv1.CreateHolderRequest, report Report) (*homelabv1.VirtualMachine, error)
	// MoveDisk reassigns a disk from one stopped VM of ours to the same slot of another. If only the target has a disk
	// in that slot, the call succeeds, even if the source is missing. If neither has one, the error is NotFound. If both
	// have one, it is Refused. A detached disk (unused0) gets any free slot of that kind. Of a disk that the source
	// does not own, only the line of the configuration moves.
	MoveDisk(ctx context.Context, req *driverv1.MoveDiskRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Orphans lists volumes that no configuration of any VM or container of the
	// PVE cluster names, in its main section, pending values or snapshots, whichever
	// of several names of one storage it uses.
	Orphans(ctx context.Context) (*driverv1.OrphansResponse, error)
	// Config returns the content of a VM's configuration file. A missing VM is NotFound.
	Config(ctx context.Context, identity *homelabv1.Identity) ([]byte, error)
	// CreateTemplate creates a template whose only disk is the image, or converts an existing VM with that identity. It
	// is Refused before any change if the VMID is taken, the storage cannot hold the disk, or the VM is half-built.
	CreateTemplate(ctx context.Context, req *driverv1.CreateTemplateRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Storages returns the storages of this host with their current space. It starts one process.
	Storages(ctx context.Context) ([]*homelabv1.Storage, error)
	// CheckDestroy returns the refusals that Destroy and the preceding MoveDisk calls would return, while the VM may
	// still run. It changes nothing. A missing VM is NotFound.
	CheckDestroy(ctx context.Context, req *driverv1.CheckDestroyRequest) error
	// Migrate moves a VM with its disks to another node of the PVE cluster, without stopping it. It succeeds if the VM
	// has already left this node. After a failure the VM is unchanged, unless the error says that it is on the other
	// node.
	Migrate(ctx context.Context, req *driverv1.MigrateRequest, report Report) (*homelabv1.VirtualMachine, error)
	// ListArchives lists the backups of some VMs on a storage. It answers before ctx ends, with as much as it has read.
	ListArchives(ctx context.Context, req *driverv1.ListArchivesRequest) (*driverv1.ListArchivesResponse, error)
	// DeleteArchive deletes a backup with its log and its notes. It is Refused for a protected backup.
	DeleteArchive(ctx context.Context, req *driverv1.DeleteArchiveRequest, report Report) error
	// BackUp writes a protected backup of a VM to a storage, and deletes no archive. Each call writes another archive. It is Refused if
	// the VM does not have that identity. If ctx ends, the backup is aborted.
	BackUp(ctx context.Context, req *driverv1.BackUpRequest, report Report) (*homelabv1.VirtualMachine, error)
	// SetBackupJob creates or changes a job, and keeps the job's other settings. It adds no VMID that has no VM, and removes a
	// job that has no VMID left.
	SetBackupJob(ctx context.Context, req *driverv1.SetBackupJobRequest, report Report) error
	// CopyTemplate writes the disk of anybody's template into a file, as qcow2 or raw, and leaves the template as it is.
	// It is Refused if the VM is not that build of a template, before the copy or after it, and if the file would
	// exceed its limit. The copy ends with ctx. A driver with it sets VirtualMachine.template_disk.
	CopyTemplate(ctx context.Context, req *driverv1.CopyTemplateRequest, report Report) (*homelabv1.VirtualMachine, error)
	// RestoreArchive restores a backup as a stopped VM. If that VM has another identity or more access to its host than the request
	// allows, the call removes the VM and is Refused. A damaged archive is Damaged. After such a failure or any other, DiscardRestore removes what is left.
	RestoreArchive(ctx context.Context, req *driverv1.RestoreArchiveRequest, report Report) (*homelabv1.VirtualMachine, error)
	// ChangeArchive changes the notes and the protection of a backup. It is Refused unless its words and its protection are as listed.
	ChangeArchive(ctx context.Context, req *driverv1.ChangeArchiveRequest) error
	// DiscardRestore stops a restore, and removes its stub and its volumes. It leaves another VM with that VMID alone. It is safe to repeat.
	DiscardRestore(ctx context.Context, req *driverv1.DiscardRestoreRequest, report Report) (*homelabv1.VirtualMachine, error)
	// AllowContent adds a content type to those that a storage allows, and removes none. If the storage allows it
	// already, it changes nothing. No such storage: NotFound. A driver with it sets ObserveResponse.allows_content.
	AllowContent(ctx context.Context, req *driverv1.AllowContentRequest, report Report) error
	// TryStorages allocates a small volume for the VM on each storage, and frees it. A storage that creates none is
	// Refused. The VM need not be on this host, and is not changed.
	TryStorages(ctx context.Context, req *driverv1.TryStoragesRequest, report Report) (*homelabv1.VirtualMachine, error)
	// SetCloudInit with eject frees the volume of the VM's cloud-init drive, and leaves the drive empty. Without, it
	// gives such a drive a new volume beside the system disk. The VM may run.
	SetCloudInit(ctx context.Context, req *driverv1.SetCloudInitRequest, report Report) (*homelabv1.VirtualMachine, error)
}

// Full is a driver with the optional methods.
type Full interface {
	Driver
	Optional
}

// optionalMethods returns the optional methods of a driver. Those that it lacks answer Unsupported.
func optionalMethods(d Driver) Optional {
	if p, ok := d.(Optional); ok {
		return p
	}
	return Unimplemented{}
}

// Unimplemented answers every optional call with Unsupported. A driver that can do some of
// them embeds it and defines those.
type Unimplemented struct{}

var errUnsupported = errdefs.Errorf(errdefs.ErrUnsupported, "the driver does not support this operation")

// Reset implements Optional.
func (Unimplemented) Reset(context.Context, *driverv1.ResetRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// Adopt implements Optional.
func (Unimplemented) Adopt(context.Context, *driverv1.AdoptRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// CreateHolder implements Optional.
func (Unimplemented) CreateHolder(context.Context, *driverv1.CreateHolderRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// MoveDisk implements Optional.
func (Unimplemented) MoveDisk(context.Context, *driverv1.MoveDiskRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// Orphans implements Optional.
func (Unimplemented) Orphans(context.Context) (*driverv1.OrphansResponse, error) {
	return nil, errUnsupported
}

// Config implements Optional.
func (Unimplemented) Config(context.Context, *homelabv1.Identity) ([]byte, error) {
	return nil, errUnsupported
}

// CreateTemplate implements Optional.
func (Unimplemented) CreateTemplate(context.Context, *driverv1.CreateTemplateRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// Storages implements Optional.
func (Unimplemented) Storages(context.Context) ([]*homelabv1.Storage, error) {
	return nil, errUnsupported
}

// Migrate implements Optional.
func (Unimplemented) Migrate(context.Context, *driverv1.MigrateRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// CheckDestroy implements Optional.
func (Unimplemented) CheckDestroy(context.Context, *driverv1.CheckDestroyRequest) error {
	return errUnsupported
}

// BackUp implements Optional.
func (Unimplemented) BackUp(context.Context, *driverv1.BackUpRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// CopyTemplate implements Optional.
func (Unimplemented) CopyTemplate(context.Context, *driverv1.CopyTemplateRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// RestoreArchive implements Optional.
func (Unimplemented) RestoreArchive(context.Context, *driverv1.RestoreArchiveRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// ChangeArchive implements Optional.
func (Unimplemented) ChangeArchive(context.Context, *driverv1.ChangeArchiveRequest) error {
	return errUnsupported
}

// DiscardRestore implements Optional.
func (Unimplemented) DiscardRestore(context.Context, *driverv1.DiscardRestoreRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// TryStorages implements Optional.
func (Unimplemented) TryStorages(context.Context, *driverv1.TryStoragesRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// SetCloudInit implements Optional.
func (Unimplemented) SetCloudInit(context.Context, *driverv1.SetCloudInitRequest, Report) (*homelabv1.VirtualMachine, error) {
	return nil, errUnsupported
}

// AllowContent implements Optional.
func (Unimplemented) AllowContent(context.Context, *driverv1.AllowContentRequest, Report) error {
	return errUnsupported
}

// ListArchives implements Optional.
func (Unimplemented) ListArchives(context.Context, *driverv1.ListArchivesRequest) (*driverv1.ListArchivesResponse, error) {
	return nil, errUnsupported
}

// DeleteArchive implements Optional.
func (Unimplemented) DeleteArchive(context.Context, *driverv1.DeleteArchiveRequest, Report) error {
	return errUnsupported
}

// SetBackupJob implements Optional.
func (Unimplemented) SetBackupJob(context.Context, *driverv1.SetBackupJobRequest, Report) error {
	return errUnsupported
}
