package decide

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/remediation"
)

// Decision is one thing that should happen. It does not say when, compared with other guests.
type Decision struct {
	Guest    *assess.Guest // nil if the decision is about a host or the cluster
	Kind     Kind
	Cause    Cause
	Disrupts Disruption
	Blocked  blocker.Reason // why it does not happen now
	Reason   string         // the cause, in words for people
	// Becomes is the guest afterwards, if the decision recreates or moves it.
	Becomes *assess.Guest
	// Alternative is a fix that may make a recreation unnecessary, or zero.
	Alternative remediation.Fix
	// HealthCheck is set if the decision interrupts a guest that works, and so waits until verify commands have succeeded.
	HealthCheck *HealthCheck
	FailureRisk FailureRisk // set if the decision is one of the updates that run one at a time
	// Pods is set if the decision terminates the pods on its guest's Node.
	Pods *PodTermination
	// Safety is set by the ledger if the decision takes something down.
	Safety *homelabv1.SafetyCheck
	// Recovery is set for the changes of a node that the plan brings back.
	Recovery RecoveryOrder
	Startup
	Details
}

// RecoveryOrder says when a change is made, compared with the recovery of its guest. The failure of either does not hold up
// the other, unless the change is one of an address.
type RecoveryOrder int

// The orders.
const (
	BeforeRecovery RecoveryOrder = iota + 1
	AfterRecovery
)

// Outcome returns the guest as it is after the decision.
func (d *Decision) Outcome() *assess.Guest { return cmp.Or(d.Becomes, d.Guest) }

// Kind says what a decision does.
type Kind int

// The kinds.
const (
	Nothing Kind = iota // only in a blocked decision: the guest is left alone

	// These change a VM.
	RollBack // remove what an interrupted creation or destruction left
	Create
	RestoreVM // restore a lost VM from its backup
	Recreate
	Delete
	Forget // delete the record of a guest that has no VM
	Undo   // give a guest its old system disk back
	Adopt
	Reclaim // repair the access to a VM of ours, and its record
	Rename
	Change    // change settings that need no restart now
	Mount     // change the mounts of data disks in a running guest
	MoveFiles // move the files of folders onto data disks, and mount those
	Attach    // bring data disks back from the placeholder VM
	Start
	Resume
	Reset
	Boot // wait for a running VM to boot
	Stop
	Restart // restart the VM or its k3s with new settings
	Migrate
	MoveOut      // drain and stop a guest for its move through an archive
	Retire       // make a VM stop being its guest, and keep its disks
	Protect      // set Proxmox's protection flag, after all other work on the VM
	PlaceSnippet // write or remove the cloud-init snippet of a VM that Proxmox has moved

	// These change k3s or the cluster.
	Init    // create the cluster on its first server
	Restore // create the cluster from an etcd snapshot
	Join
	AwaitReady      // wait until the guest's Node is Ready again
	FollowAddress   // make a node's k3s use a new address
	Remove          // take a node out of the cluster
	RemoveStaleNode // remove the Node and the etcd member of a VM that is gone
	Clean           // remove the k3s of an old system disk
	Wipe            // stop the k3s and the applications of a cluster that is discarded
	Uninstall       // remove that cluster's state
	SetAside        // remove the k3s of a guest whose data the cluster cannot use
	RestartK3s
	Update // change settings of k3s that need no restart
	Label
	Drain
	Uncordon
	FinishRestart // uncordon a Node that an interrupted run drained
	Defrag        // shrink the database of a server's etcd member
	DisarmAlarm   // end etcd's alarm NOSPACE

	// These write an archive, test one, and restore files from one.
	BackUp
	Test
	CopyFiles
	SwapFiles
	ReplacePods

	// These protect a later decision, or check an earlier one.
	Check
	Snapshot
	Soak
	AwaitWorkloads
	Verify
	VerifyCluster

	// These are about packages, and about hosts.
	Download
	Install // install the updates of a guest, and restart it if they need that
	HostDownload
	HostInstall
	Reboot
	RemoveKernels
	HostRemoveKernels

	// These are about storages, images and old disks.
	AllowSnippets // let a storage hold snippets
	Fetch
	Template
	Prune
	FreeRetainedDisk
	FreeDataDisks   // destroy the placeholder VM that gets the data disks of a guest that is destroyed
	FreePlaceholder // destroy any other placeholder VM
	RemoveHostKeys
	SetBackupJob
	RemoveBackupJob
	PruneArchives
)

// Cause says why a decision is made. The policies depend on it.
type Cause int

// The causes.
const (
	Requested      Cause = iota + 1 // a person asked for it
	Missing                         // the guest has no VM, or is not in the cluster yet
	Unhealthy                       // the guest is stopped or does not work
	Interrupted                     // an earlier run did not finish
	SpecChanged                     // the guest works, but differs from the Spec
	AddressChanged                  // the guest works, but its k3s uses an old address
	HostDrained                     // its host is drained, or is back from a drain
	AllGuests                       // a person switches all guests off or on
	Cleanup                         // a retained disk or a half-built template is no longer needed
)

// Disruption says what a decision takes away while it is carried out.
type Disruption int

// The disruptions.
const (
	NoDisruption Disruption = iota
	MovesVM                 // a live migration, which loses the VM only if it fails
	RestartsK3s
	StopsVM
)

// Startup says how a guest gets back to work at the end of a decision.
type Startup struct {
	Starts   bool                // it is started, resumed, reset or migrated while running
	HoldsK3s bool                // its k3s must not start with the VM
	Boots    bool                // its boot is awaited
	Mounts   []*homelabv1.Change // the mounts of its data disks that change
	Rejoin   string              // if not empty, it joins the cluster, for this reason
}

// IsRollingInterruption reports whether the decision is an interruption from which the guest comes back. Workers follow a new address
// together, and what a person stops or removes is not expected back.
func (d *Decision) IsRollingInterruption() bool {
	switch d.Kind {
	case Install:
		return true
	case FollowAddress:
		return d.Guest.Want.IsServer()
	case Recreate, Restart, MoveFiles, Migrate, Resume, Reset, RestartK3s:
		return d.Disrupts != NoDisruption
	default:
		return false
	}
}

// Reconnects reports whether the decision restarts a node that has no connection to its cluster until then.
func (d *Decision) Reconnects() bool { return d.Restarting != nil && d.Restarting.Disconnected }

// IsEmpty reports whether all that the decision would change was deferred until after a recovery.
func (d *Decision) IsEmpty() bool {
	return (d.Kind == Change || d.Kind == Mount) && len(d.Changes)+len(d.Mounts) == 0 && d.Offline == nil
}

// Shrinks reports whether the decision deletes a guest as part of an apply.
func (d *Decision) Shrinks() bool {
	return (d.Kind == Delete || d.Kind == RemoveStaleNode) && d.Cause == SpecChanged
}

// RemovesDeadVoter reports whether the decision takes a voter that is down out of etcd.
func (d *Decision) RemovesDeadVoter() bool {
	return (d.Shrinks() || d.Kind == RemoveStaleNode) && d.Departure.Votes() && d.Departure.IsDead()
}

// Joins reports whether the decision ends with the guest in the cluster.
func (d *Decision) Joins() bool {
	return d.Rejoin != "" || slices.Contains([]Kind{Init, Restore, Join, AwaitReady, FollowAddress}, d.Kind)
}

// Details holds the values that the steps of a decision need. Each Kind uses only a few of the fields.
type Details struct {
	Host   *inventory.Host // the host, if it is not the guest's
	MoveTo *inventory.Host // the new host, for the phases of a move through an archive
	Via    *assess.Guest   // the server through which the cluster is changed
	Needs  []*Decision     // the decisions that must have ended, such as fetches, templates and rollbacks
	// AwaitGuests are the guests that must have booted (Init, Restore) or have their new address (FollowAddress).
	AwaitGuests []*assess.Guest
	Precedes    Kind // the kind of decision that a Soak precedes
	EtcdFull    bool // etcd accepts no writes, so a Defrag or a Restart may pause the quorum, and waits for no Node
	Changes     []*homelabv1.Change
	Moves       []*homelabv1.Change // the mounts whose folders have files
	Deletes     []string            // the Kubernetes objects that leave the server's manifests
	Packages    *homelabv1.Packages
	FormerVMID  int32  // the VMID in the backup, for the Reclaim of a renumbered VM
	Storage     string // the storage of an AllowSnippets or a BackUp
	BootID      string // the boot that a Reboot ends
	// PausesCluster is true if the plan says that Kubernetes does not answer while the guest is off.
	PausesCluster bool

	Renaming           *Renaming
	Intent             *assess.Intent
	Creation           *Creation
	Departure          *NodeRemoval
	Destruction        *Destruction
	Return             *DiskReturn
	Offline            *OfflineChanges
	Restarting         *Restarting
	Joining            *Joining
	Swap               *DiskSwap
	Migration          *assess.Migration
	Snippet            *SnippetWork
	Image              *ImageWork
	Pruning            *Pruning
	Retained           *assess.RetainedDisk
	PlaceholderRemoval *PlaceholderRemoval
	PlaceholderVM      *assess.PlaceholderVM
	FileCleanup        *FileCleanup
	BackupJob          *homelabv1.BackupJob
	ArchivePruning     *homelabv1.ArchivePruning
	Files              *homelabv1.FileRestore
	Tests              []*homelabv1.VolumeTest
	AcceptedLosses     []*homelabv1.FileLoss
	ProtectsArchive    bool
	VMRestore          *homelabv1.VmRestore
	EarlierVMRestore   *homelabv1.VmRestore
}

// Renaming names the VMs that get a guest's new name.
type Renaming struct {
	From, To     string
	VM           bool // the guest's own VM
	Retained     []assess.RetainedDisk
	Placeholders []inventory.Place
}

// Creation describes a new VM.
type Creation struct {
	Reason       string
	ImageSHA256  string
	Clone        homelabv1.CloneKind
	TemplateVMID int32
	TemplateUUID string   // empty if this plan builds the template
	Slots        []string // the data disks that come from the placeholder VM, and are not created
	// OtherImage is true if Reason says which file of the image the guest gets, and why.
	OtherImage bool
	// AwaitsMemory is true if the VM fits only after other guests of its host have shrunk.
	AwaitsMemory bool
	// New is set for a guest that is created from nothing, if it says all that Reason says.
	New *homelabv1.NewGuest
}

// NodeRemoval describes how a node leaves the cluster. Without Via, the cluster has nothing of it.
type NodeRemoval struct {
	cluster.Removal
	Via            *assess.Guest
	Reason         string
	Drains         bool
	IgnoresBudgets bool
	// Restores is true for the only server, which does not leave. SavesCluster is true if its snapshot is still to be taken.
	Restores, SavesCluster bool
	// DrainsItself is true if the only server moves its pods away before that snapshot.
	DrainsItself bool
}

// Destruction describes what happens to the disks of a VM that is destroyed.
type Destruction struct {
	Loss               *homelabv1.Loss
	Retained           *homelabv1.KeptDisk   // the system disk, if it is retained
	RollbackDiskVMUUID string                // the VM that already retains the disk, after an interrupted run
	Placeholder        records.PlaceholderVM // the VM that gets the data disks
}

// DiskReturn describes data disks that come back from a placeholder VM. Without Slots, only the empty placeholder VM is removed.
type DiskReturn struct {
	Placeholder records.PlaceholderVM
	Slots       []string
	Growth      []*homelabv1.Change // for the disks that are smaller than the Spec says
}

// OfflineChanges are changes that are made while the VM is stopped.
type OfflineChanges struct {
	Placeholder                records.PlaceholderVM
	Released, Returned, Others []*homelabv1.Change // disks to the placeholder VM, disks from it, and the rest
}

// Restarting describes a restart of a VM, of its k3s, or of both.
type Restarting struct {
	VM, K3s     string        // the reasons; empty if that part does not restart
	Takeover    string        // the reason of the takeover that comes first, or empty
	NewAddress  bool          // the guest comes back with another address
	SnapshotVia *assess.Guest // the server that takes a snapshot, if this is the first upgrade of the plan
	DrainVia    *assess.Guest // nil if the Node is not drained
	Uncordons   bool
	Settings    bool // the VM restarts for new settings
	// KeepsContainers is true if the pods that stay on the Node keep running.
	KeepsContainers bool
	// Disconnected is true for a node that has no connection to its cluster until this restart.
	Disconnected bool
}

// Joining describes a join.
type Joining struct {
	Returns bool   // the guest is already a node of the cluster
	Votes   bool   // it is a voter already, so it adds no learner
	Learner bool   // an earlier attempt left its learner in etcd
	Detail  string // the end of the reason
}

// DiskSwap describes an undo.
type DiskSwap struct {
	Incoming *assess.RetainedDisk
	Outgoing *homelabv1.KeptDisk // the present system disk; nil if the VM has none
	// HasCluster is true if the old disk of the only server has the cluster's present data, so that its k3s starts as it is.
	HasCluster bool
	Cleans     bool // the old disk has data of the cluster, which is removed before the join
}

// SnippetWork describes a cloud-init snippet that is written or removed on the decision's Host.
type SnippetWork struct {
	Volume string
	VMHost *inventory.Host // where the VM is; if that is another host, the snippet is removed
}

// ImageWork describes a fetch or a template.
type ImageWork struct {
	*assess.ImageChoice
	Disk            *homelabv1.TemplateDisk // of a fetch: the disk that the host copies, or nil
	Missing, Newest bool                    // of a fetch: the host lacks the current image; its source is read again
	VMID            int32                   // of a template
	UUID            string                  // of an unfinished template
}

// Pruning describes an image file or a template that is removed.
type Pruning struct {
	Name, SHA256, Storage string
	Type                  homelabv1.ImageType
	Partial               bool             // the file is an incomplete download
	SecondCopy            bool             // the plan also removes a copy on another storage
	Template              *inventory.Place // nil for a file
}

// PlaceholderRemoval describes a placeholder VM that is destroyed with its data disks.
type PlaceholderRemoval struct {
	Placeholder records.PlaceholderVM
	Loss        *homelabv1.Loss
}

// FileCleanup names the files of deleted guests on a host.
type FileCleanup struct{ Snippets, Keys []string }
