package records

// Lifecycle is what the flags of a record say about its guest. Its fields are independent: a deleted guest is usually still
// stopped by homelab, and is a node until its Node is removed.
//
// Recreating and ClusterDiscarded are not states. They mark unfinished work and leftover data, and can accompany any state.
type Lifecycle struct {
	VM         VMState
	Stop       StopState
	Membership Membership
}

// InCluster reports whether the guest has joined the cluster, and has not left it since.
func (l Lifecycle) InCluster() bool { return l.Membership == Joined }

// VMState says whether a guest has a VM, as far as its record knows.
type VMState int

// The states of a VM.
const (
	NoVM  VMState = iota // the record is empty, or names only retained disks
	HasVM                // from just before its creation
	VMDeleted
)

// StopState says why homelab has stopped a guest.
type StopState int

// The reasons for a stop.
const (
	NotStopped StopState = iota // it may be off for another reason
	KeptOff
	StoppedForRestart
)

// IsRecorded reports whether homelab has stopped the guest, or keeps it off. Such a guest is started, and never recreated for that.
func (s StopState) IsRecorded() bool { return s != NotStopped }

// Membership says whether a guest is in the cluster.
type Membership int

// The memberships.
const (
	NotJoined Membership = iota
	Joined
	RemovedFromCluster // by a person
)

// Lifecycle returns the guest's state. It ignores the flags that outlast their meaning: Restarting after a start, and Removed once
// the guest is seen in the cluster again.
func (r Guest) Lifecycle() (l Lifecycle) {
	switch {
	case r.Deleted:
		l.VM = VMDeleted
	case r.UUID != "":
		l.VM = HasVM
	}

	switch {
	case r.StoppedByHomelab && r.Restarting:
		l.Stop = StoppedForRestart
	case r.StoppedByHomelab:
		l.Stop = KeptOff
	}

	switch {
	case r.Joined:
		l.Membership = Joined
	case r.Removed:
		l.Membership = RemovedFromCluster
	}
	return l
}

// IsStoppedOnRequest reports whether a person has asked through homelab that the guest stays off, and not asked for a start since.
func (r Guest) IsStoppedOnRequest() bool {
	return r.Lifecycle().Stop == KeptOff && !r.InterimStop && r.StartFailure == ""
}
