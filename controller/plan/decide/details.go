package decide

import (
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/plan/inventory"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Details holds the values that the steps of a decision need. Each Kind uses only a few of the fields.
type Details struct {
	Host  *inventory.Host // the host, if it is not the guest's
	Via   *assess.Guest   // the server through which the cluster is changed
	Needs []*Decision     // the decisions that must have ended, such as fetches, templates and rollbacks
	// AwaitGuests are the guests that must have booted (Init, Restore) or have their new address (Follow).
	AwaitGuests []*assess.Guest
	Precedes    Kind // the kind of decision that a Soak precedes
	EtcdFull    bool // etcd takes no writes, so a Defrag or a Restart may pause the quorum, and waits for no Node
	Changes     []*homelabv1.Change
	Moves       []*homelabv1.Change // the mounts whose folders have files
	Deletes     []string            // the Kubernetes objects that leave the server's manifests
	Packages    *homelabv1.Packages
	BootID      string // the boot that a Reboot ends
	// PausesCluster is true if the plan says that Kubernetes does not answer while the guest is off.
	PausesCluster bool

	Renaming    *Renaming
	Intent      *assess.Intent
	Creation    *Creation
	Departure   *MemberRemoval
	Destruction *Destruction
	Return      *DiskReturn
	Offline     *OfflineChanges
	Restarting  *Restarting
	Joining     *Joining
	Swap        *DiskSwap
	Route       *assess.Migration
	Snippet     *SnippetWork
	Image       *ImageWork
	Pruning     *Pruning
	Kept        *assess.KeptDisk
	Freeing     *HolderRemoval
	Held        *assess.HolderState
	Sweeping    *FileCleanup
}

// Renaming names the VMs that get a guest's new name.
type Renaming struct {
	From, To string
	VM       bool // the guest's own VM
	Kept     []assess.KeptDisk
	Holders  []inventory.Place
}

// Creation describes a new VM.
type Creation struct {
	Reason       string
	ImageSHA256  string
	Clone        homelabv1.CloneKind
	TemplateVMID int32
	TemplateUUID string   // empty if this plan builds the template
	Slots        []string // the data disks that come from the holder, and are not created
	// OtherImage is true if Reason says which file of the image the guest gets, and why.
	OtherImage bool
	// New is set for a guest that is created from nothing, if it says all that Reason says.
	New *homelabv1.NewGuest
}

// MemberRemoval describes how a member leaves the cluster. Without Via, the cluster has nothing of it.
type MemberRemoval struct {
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
	Kept               *homelabv1.KeptDisk // the system disk, if it is kept
	RollbackDiskVMUUID string              // the VM that already keeps it, after an interrupted run
	Holder             records.Holder      // the VM that gets the data disks
}

// DiskReturn describes data disks that come back from a holder. Without Slots, only the empty holder is removed.
type DiskReturn struct {
	Holder records.Holder
	Slots  []string
	Growth []*homelabv1.Change // of those that are smaller than the Spec says
}

// OfflineChanges are changes that are made while the VM is stopped.
type OfflineChanges struct {
	Holder                     records.Holder
	Released, Returned, Others []*homelabv1.Change // disks to the holder, disks from it, and the rest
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
}

// Joining describes a join.
type Joining struct {
	Returns bool   // the guest is a member already
	Votes   bool   // it is a voter already, so it adds no learner
	Learner bool   // an earlier attempt left its learner in etcd
	Detail  string // the end of the reason
}

// DiskSwap describes an undo.
type DiskSwap struct {
	Back *assess.KeptDisk
	Away *homelabv1.KeptDisk // the present system disk; nil if the VM has none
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

// HolderRemoval describes a holder VM that is destroyed with its data disks.
type HolderRemoval struct {
	Holder records.Holder
	Loss   *homelabv1.Loss
}

// FileCleanup names the files of deleted guests on a host.
type FileCleanup struct{ Snippets, Keys []string }
