package action

import (
	"time"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Defaults of the timeouts that the Spec can set.
const (
	DefaultBoot      = 5 * time.Minute
	DefaultCloudInit = 10 * time.Minute
	DefaultJoin      = 10 * time.Minute
	DefaultDrain     = time.Minute
)

// Timeouts within a step that are the same for every guest.
const (
	// GracefulStopLimit is how long k3s can take to stop before its VM does.
	GracefulStopLimit = 45 * time.Second
	// ShutdownLimit is how long a VM can take to shut down: a minute, and the time of qm and of our
	// own checks.
	ShutdownLimit = 72 * time.Second
)

// Deadline returns the longest time that a step can take. An agent runs a step without the deadline
// of its caller, so this ends the step when everything else fails.
func Deadline(req *agentv1.RunRequest) time.Duration {
	i := Of(req.GetStep().GetAction())
	if i.ExtraTime != nil {
		return i.Limit + i.ExtraTime(req)
	}
	return max(i.Limit, Slack)
}

// BootTimeout returns how long a guest can take until it is reachable.
func BootTimeout(w *homelabv1.GuestWant) time.Duration {
	return orDefault(w.GetBootTimeout().AsDuration(), DefaultBoot)
}

// CloudInitTimeout returns how long cloud-init can take after that.
func CloudInitTimeout(w *homelabv1.GuestWant) time.Duration {
	return orDefault(w.GetCloudInitTimeout().AsDuration(), DefaultCloudInit)
}

// JoinTimeout returns how long a guest can take to join the cluster.
func JoinTimeout(w *homelabv1.GuestWant) time.Duration {
	return orDefault(w.GetJoinTimeout().AsDuration(), DefaultJoin)
}

// DrainTimeout returns how long the pods of a Node can take to move.
func DrainTimeout(req *agentv1.RunRequest) time.Duration {
	return orDefault(req.GetDrainTimeout().AsDuration(), DefaultDrain)
}

// NeedsEmptyNode says whether a drain fails when pods stay on a Node that is Ready: its guest is about to lose
// its disk or its place in the cluster, and a budget may guard the last copy of some data.
func NeedsEmptyNode(s *homelabv1.Step) bool { return !s.GetRestarts() && !s.GetIgnoresBudgets() }

func orDefault(d, otherwise time.Duration) time.Duration {
	if d <= 0 {
		return otherwise
	}
	return d
}
