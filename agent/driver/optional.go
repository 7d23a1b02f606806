package driver

import (
	"context"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Optional has the methods that a driver may lack. It embeds Unimplemented for those, which
// answers Unsupported. Adopt, CreateHolder, CreateTemplate, Migrate, MoveDisk and Reset are changing
// calls: what Driver says of changing calls applies to them.
type Optional interface {
	// Reset presses the reset button of a VM that runs, also when its guest hangs;
	// asked again it is pressed again. One that is stopped is Refused, one whose QEMU
	// does not answer is Unavailable, and one that is paused stays paused.
	Reset(ctx context.Context, req *driverv1.ResetRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Adopt writes the identity's mark into the description of a VM of that VMID
	// and uuid, below what stands there. One that bears that very mark is adopted
	// already; another mark, another uuid or none, another digest than the one in
	// the request, a lock, HA or protection are Refused.
	Adopt(ctx context.Context, req *driverv1.AdoptRequest, report Report) (*homelabv1.VirtualMachine, error)
	// CreateHolder makes a VM without disks and network, which never starts with
	// its host. One of that identity is made already; anybody else's is Refused.
	CreateHolder(ctx context.Context, req *driverv1.CreateHolderRequest, report Report) (*homelabv1.VirtualMachine, error)
	// MoveDisk reassigns a disk from one stopped VM of ours to the same slot of
	// another. A disk that the other has in that slot is moved already, also when
	// the one is gone; one that neither has is NotFound, a slot that is taken in
	// both is Refused. A detached disk (unused0) gets any free slot of that kind.
	MoveDisk(ctx context.Context, req *driverv1.MoveDiskRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Orphans lists volumes that no configuration of any VM or container of the
	// PVE cluster names, in its main section, pending values or snapshots, whichever
	// of several names of one storage it uses.
	Orphans(ctx context.Context) (*driverv1.OrphansResponse, error)
	// Config reads a VM's configuration as its file holds it. No such VM: NotFound.
	Config(ctx context.Context, identity *homelabv1.Identity) ([]byte, error)
	// CreateTemplate makes a template whose only disk is the image, or finishes it:
	// one of that identity that is no template yet becomes one. Anybody else's VM, a
	// storage that cannot take the disk and a half-built VM are Refused before any
	// change.
	CreateTemplate(ctx context.Context, req *driverv1.CreateTemplateRequest, report Report) (*homelabv1.VirtualMachine, error)
	// Storages tells the storages of this host with their space as Proxmox says it
	// now. It starts one process.
	Storages(ctx context.Context) ([]*homelabv1.Storage, error)
	// CheckDestroy says now, while the VM may still run, what Destroy would refuse of it
	// later, and MoveDisk of the disks that are moved away before. It changes nothing.
	// No such VM: NotFound.
	CheckDestroy(ctx context.Context, req *driverv1.CheckDestroyRequest) error
	// Migrate moves a VM with its disks to another node of the PVE cluster, and does not
	// stop one that runs. One that is not here any more was moved already. After a
	// failure it is here as it was, unless the error says that it is on the other node.
	Migrate(ctx context.Context, req *driverv1.MigrateRequest, report Report) (*homelabv1.VirtualMachine, error)
}

// Full is a driver with the optional methods.
type Full interface {
	Driver
	Optional
}

// optional returns the optional methods of a driver. Those that it lacks answer Unsupported.
func optional(d Driver) Optional {
	if p, ok := d.(Optional); ok {
		return p
	}
	return Unimplemented{}
}

// Unimplemented answers every optional call with Unsupported. A driver that can do some of
// them embeds it and defines those.
type Unimplemented struct{}

var errUnsupported = errdefs.Errorf(errdefs.ErrUnsupported, "this driver cannot do that")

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
