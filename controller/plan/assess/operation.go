package assess

import (
	"slices"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// OperationKind names a request other than apply.
type OperationKind string

// The operations.
const (
	OpRecreate     OperationKind = "recreate"
	OpDelete       OperationKind = "delete"
	OpAdopt        OperationKind = "adopt"
	OpStart        OperationKind = "start"
	OpStop         OperationKind = "stop"
	OpRestart      OperationKind = "restart"
	OpJoin         OperationKind = "join"
	OpRemove       OperationKind = "remove"
	OpRejoin       OperationKind = "rejoin"
	OpUndo         OperationKind = "undo"
	OpSnapshot     OperationKind = "snapshot"
	OpClearOrphans OperationKind = "clear-orphans"
	OpFetchImages  OperationKind = "fetch-images"
	OpPruneImages  OperationKind = "prune-images"
	OpRestore      OperationKind = "restore"
	// OpSnippets puts the cloud-init snippets where their VMs are. Only the controller asks for it.
	OpSnippets OperationKind = "snippets"
	// OpPruneArchives deletes the surplus archives of the Spec's backup job. Only the controller asks for it.
	OpPruneArchives OperationKind = "prune-archives"
	// OpReturn brings back the guests that an ended request has left stopped or cordoned. Only the controller asks for it.
	OpReturn OperationKind = "return"
	// OpTakeBack starts the guests of a Spec that the controller does not know, so that the apply which follows can read the
	// Spec's open values from them. Only the controller asks for it.
	OpTakeBack OperationKind = "take-back"
	// OpDefrag shrinks etcd's databases, and ends the alarm NOSPACE.
	OpDefrag OperationKind = "defrag"
	// OpRecreateOutdated recreates all guests that wait for a new system disk, or only the named one.
	OpRecreateOutdated OperationKind = "recreate-outdated"
	// OpUpgrade changes k3s to the Spec's version, and no VM.
	OpUpgrade OperationKind = "upgrade"
	// OpDrain and OpUndrain begin and end the maintenance of a host.
	OpDrain   OperationKind = "drain"
	OpUndrain OperationKind = "undrain"
	// OpDestroy destroys all guests of the Spec, and their cluster.
	OpDestroy OperationKind = "destroy"
	// OpFree destroys VMs that retain disks.
	OpFree OperationKind = "free"
	// OpForgetCluster discards a cluster in which no server answers.
	OpForgetCluster OperationKind = "forget-cluster"
	// OpUpdate installs the updates of guests, one at a time, and restarts those that need it.
	OpUpdate OperationKind = "update"
	// OpDownload, OpHostUpdate and OpHealthCheck are stages of an update or a reboot of hosts (plan.Stages). OpDownload only
	// downloads. OpHostUpdate updates a host and its guests, and shuts them down. OpHealthCheck checks those guests when they are
	// back.
	OpDownload    OperationKind = "download"
	OpHostUpdate  OperationKind = "host-turn"
	OpHealthCheck OperationKind = "gate"
	// OpRestoreFiles gets files back from the backups of VMs.
	OpRestoreFiles OperationKind = "restore-files"
	// OpTest tests the newest archives of guests, and OpBackUp has Proxmox write new ones.
	OpTest   OperationKind = "test"
	OpBackUp OperationKind = "back-up"
	// OpRemoveKernels is the last stage of an update.
	OpRemoveKernels OperationKind = "remove-kernels"
)

// Operation is a request other than apply. Its plan holds only its own steps. The store keeps it as JSON, in a goal.
type Operation struct {
	Kind  OperationKind `json:"kind,omitempty"`
	Guest string        `json:"guest,omitempty"` // empty if Guests is set, or if the operation is about the whole fleet
	// Force makes a restart power the VMs off without a shutdown.
	Force bool `json:"force,omitempty"`
	// Guests names several guests.
	Guests []string `json:"guests,omitempty"`
	// Host is the host to drain, to fetch images to, or to adopt a VM on. For the last two, empty means
	// the hosts in the Spec.
	Host   string   `json:"host,omitempty"`
	VMIDs  []int32  `json:"vmids,omitempty"`  // several VMs to free
	VMID   int32    `json:"vmid,omitempty"`   // the VM to free, or to adopt; for that, 0 means the VMID in the Spec
	Images []string `json:"images,omitempty"` // the images to fetch; empty means all
	Newest bool     `json:"newest,omitempty"` // read the images' sources again
	// Version is the k3s version that an upgrade moves to, and Pinned the version in the Spec's file, if the file sets one.
	// Back allows an earlier version.
	Version string `json:"version,omitempty"`
	Pinned  string `json:"pinned,omitempty"`
	Back    bool   `json:"back,omitempty"`
	// Channel is the channel that was asked for Version, and Release its answer. An older answer is not followed.
	Channel k3s.Channel `json:"channel,omitempty"`
	Release string      `json:"release,omitempty"`
	// Snapshot is the snapshot to restore, and SnapshotOn are the hosts that have it. For a new
	// snapshot it holds only the chosen name, or is nil.
	Snapshot   *homelabv1.Snapshot `json:"snapshot,omitempty"`
	SnapshotOn []string            `json:"snapshotOn,omitempty"`
	// OtherCluster is set unless the snapshot to restore is known to be of this Spec's cluster. OtherSpec names the Spec
	// that has the snapshot's cluster now, if that is another Spec. NextCluster is the id of the restored cluster.
	OtherCluster bool   `json:"otherCluster,omitempty"`
	OtherSpec    string `json:"otherSpec,omitempty"`
	NextCluster  string `json:"nextCluster,omitempty"`
	// Migrate moves the guests of a drained host away where possible. WithoutQuorum drains the host
	// even if the cluster stops until the host is back.
	Migrate       bool `json:"migrate,omitempty"`
	WithoutQuorum bool `json:"withoutQuorum,omitempty"`
	// Despite names the storages whose server a drain may stop under running VMs. For a restore, it names the
	// unmanaged servers that count as stopped.
	Despite []string `json:"despite,omitempty"`
	// DataDisks makes OpDestroy destroy data disks too.
	DataDisks bool `json:"dataDisks,omitempty"`
	// Finishes makes OpRecreate or OpAdopt only bring up the guest's new VM. A resumed goal or a later stage sets it.
	Finishes bool `json:"finishes,omitempty"`
	// All makes OpDestroy keep nothing: no system disk, template, image or snippet.
	All bool `json:"all,omitempty"`
	// Owner makes OpReturn bring back what that request has taken out of service. With Everyone, it does so for all ended requests.
	Owner string `json:"-"`
	// Everyone is true if a person asked for all guests, and did not name those in Guests.
	Everyone bool `json:"everyone,omitempty"`
	// Pruning is set for OpPruneArchives, which is never stored.
	Pruning *PruningRequest `json:"-"`
	// Files is set for OpRestoreFiles, which is never a goal.
	Files *FilesRequest `json:"-"`
	// Archives is set for OpTest and OpBackUp, which are never stored.
	Archives *ArchiveRequest `json:"-"`
	// Maintenance is set for the stages of an update or a reboot.
	Maintenance *MaintenanceStage `json:"upkeep,omitempty" yaml:"upkeep"`
}

// Is reports whether the operation has one of the kinds. It is false for an apply.
func (op *Operation) Is(kinds ...OperationKind) bool {
	return op != nil && slices.Contains(kinds, op.Kind)
}

// BeginsUnlocked reports whether the operation is planned without the fleet's lock, because it begins with long steps.
func (op *Operation) BeginsUnlocked() bool {
	return op.Is(OpTest, OpBackUp, OpRestoreFiles, OpPruneArchives)
}

// IsRoutine reports whether the operation is an unattended test or pruning.
func (op *Operation) IsRoutine() bool {
	return op.Is(OpPruneArchives) || (op.Is(OpTest) && op.Archives.Unattended)
}

// Deletes reports whether the operation destroys guests without creating them again.
func (op *Operation) Deletes() bool { return op.Is(OpDelete, OpDestroy) }

// IsTeardown reports whether the operation keeps nothing; see All.
func (op *Operation) IsTeardown() bool { return op != nil && op.All }

// NamedGuests returns the guests that the operation names.
func (op *Operation) NamedGuests() []string {
	if op == nil || len(op.Guest)+len(op.Guests) == 0 {
		return nil
	}
	if len(op.Guests) > 0 {
		return op.Guests
	}
	return []string{op.Guest}
}

// Names reports whether the operation names the guest.
func (op *Operation) Names(guest string) bool { return slices.Contains(op.NamedGuests(), guest) }

// Maintains reports whether the operation drains the host or ends its drain.
func (op *Operation) Maintains(host string) bool {
	return op.Is(OpDrain, OpUndrain, OpHostUpdate) && op.Host == host
}

// Recreates reports whether a person asks for the recreation of guests. op may be nil.
func (op *Operation) Recreates() bool { return op.Is(OpRecreate, OpRecreateOutdated) }

// VMsToFree returns the VMIDs that OpFree names.
func (op *Operation) VMsToFree() []int32 {
	if len(op.VMIDs) == 0 { // a stored goal has a single VM in this form
		return []int32{op.VMID}
	}
	return slices.Compact(slices.Sorted(slices.Values(op.VMIDs)))
}
