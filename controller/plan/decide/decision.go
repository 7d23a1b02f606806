package decide

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/blocker"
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
	// Instead may make a recreation needless, or is zero.
	Instead remediation.Way
	// Gate is set if the decision interrupts a guest that works, and so waits until verify commands have succeeded.
	Gate  *Gate
	Doubt FailureRisk // of the guest, if the decision is a turn
	// Pods is set if the decision ends the pods on its guest's Node.
	Pods *PodEnd
	// Safety is set by the ledger if the decision takes something down.
	Safety *homelabv1.SafetyCheck
	Startup
	Details
}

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
	Recreate
	Delete
	Forget // delete the record of a guest that has no VM
	Undo   // give a guest its old system disk back
	Adopt
	TakeBack // repair the access to a VM of ours, and its record
	Rename
	Change    // change settings that need no restart now
	Mount     // change the mounts of data disks in a running guest
	MoveFiles // move the files of folders onto data disks, and mount those
	Attach    // bring data disks back from the holder
	Start
	Resume
	Reset
	Boot // wait for a running VM to boot
	Stop
	Restart // restart the VM or its k3s with new settings
	Migrate
	Protect      // set Proxmox's protection flag, after all other work on the VM
	PlaceSnippet // write or remove the cloud-init snippet of a VM that Proxmox has moved

	// These change k3s or the cluster.
	Init    // create the cluster on its first server
	Restore // create the cluster from an etcd snapshot
	Join
	AwaitReady // wait until a member's Node is Ready again
	Follow     // make a member's k3s use a new address
	Remove     // take a member out of the cluster
	Expel      // remove the Node and the etcd member of a VM that is gone
	Clean      // remove the k3s of an old system disk
	Wipe       // stop the k3s and the applications of a cluster that is given up
	Uninstall  // remove that k3s
	SetAside   // remove the k3s of a guest whose data the cluster cannot use
	RestartK3s
	Update // change settings of k3s that need no restart
	Label
	Drain
	Uncordon
	FinishRestart // uncordon a Node that an interrupted run drained
	Defrag        // shrink the database of a server's etcd member
	Disarm        // end etcd's alarm NOSPACE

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
	FreeKept
	FreeData   // destroy the holder that gets the data disks of a guest that is destroyed
	FreeHolder // destroy any other holder
	Sweep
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
	Cleanup                         // a kept disk or a half-built template is no longer needed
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
	Starts bool                // it is started, resumed, reset or migrated while running
	Boots  bool                // its boot is awaited
	Mounts []*homelabv1.Change // the mounts of its data disks that change
	Rejoin string              // if not empty, it joins the cluster, for this reason
}

// TakesTurn reports whether the decision is an interruption from which the guest comes back. Agents follow a new address
// together, and what a person stops or removes is not expected back.
func (d *Decision) TakesTurn() bool {
	switch d.Kind {
	case Install:
		return true
	case Follow:
		return d.Guest.Want.IsServer()
	case Recreate, Restart, MoveFiles, Migrate, Resume, Reset, RestartK3s:
		return d.Disrupts != NoDisruption
	default:
		return false
	}
}

// Shrinks reports whether the decision deletes a guest as part of an apply.
func (d *Decision) Shrinks() bool {
	return (d.Kind == Delete || d.Kind == Expel) && d.Cause == SpecChanged
}

// RemovesDeadVoter reports whether the decision takes a voter that is down out of etcd.
func (d *Decision) RemovesDeadVoter() bool {
	return (d.Shrinks() || d.Kind == Expel) && d.Departure.Votes() && d.Departure.Dead()
}

// Joins reports whether the decision ends with the guest in the cluster.
func (d *Decision) Joins() bool {
	return d.Rejoin != "" || slices.Contains([]Kind{Init, Restore, Join, AwaitReady, Follow}, d.Kind)
}
