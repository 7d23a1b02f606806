package engine

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// Timing holds the engine's intervals and timeouts. Tests shorten them.
type Timing struct {
	// Poll is the interval between two observations while a run waits.
	Poll time.Duration
	// ReleaseHost is how long a fetch of k3s waits for an unreachable host. The guests can do without that fetch.
	ReleaseHost time.Duration
	// GuestBusy is how long a run waits for a Proxmox lock or task on a guest. After that, it skips the guest.
	GuestBusy time.Duration
	// GiveWay is how long a run waits for a test, a backup or a copy to give way.
	GiveWay time.Duration
	// ResponseTimeout is how long a run retries while a host, a guest or the cluster is unreachable.
	ResponseTimeout time.Duration
	// RunLock is how long a run waits for the run lock of a dead controller.
	RunLock time.Duration
	// StepsInFlight is how long a run waits for the steps of an earlier run.
	StepsInFlight time.Duration
	// EvidencePoll is the interval between two observations while a symptom must persist.
	EvidencePoll time.Duration
	// EvidenceSlack extends that wait, so that the last observation comes after the time that the plan names.
	EvidenceSlack time.Duration
	// HostReboot is how long a host may take to come back from a reboot.
	HostReboot time.Duration
	// PodMinWait is the shortest wait for a failing workload. Right after an uncordon, its pods still report that they are unschedulable.
	PodMinWait time.Duration
	// PodExtraWait is how much longer a wait for pods may last while something is in progress.
	PodExtraWait time.Duration
	// HealRetry is the pause after a healing run that failed.
	HealRetry time.Duration
	// SnapshotRetry is the pause after a periodic snapshot that failed, and after updates that could not begin.
	SnapshotRetry time.Duration
}

var defaultTiming = Timing{
	Poll: time.Second, ReleaseHost: 20 * time.Second, GuestBusy: time.Minute, GiveWay: time.Minute,
	RunLock: 15 * time.Second, StepsInFlight: 45 * time.Minute,
	EvidencePoll: 5 * time.Second, EvidenceSlack: 5 * time.Second, HealRetry: time.Minute, SnapshotRetry: 15 * time.Minute,
	HostReboot: 20 * time.Minute, ResponseTimeout: wait.UnreachableTimeout,
	PodMinWait: 15 * time.Second, PodExtraWait: workload.ExtraTime,
}

// WaitPolicy returns what a command that begins now waits for. emit gets an event for each wait.
func (t *Timing) WaitPolicy(f *fleet.Fleet, emit func(*homelabv1.Event)) fleet.WaitPolicy {
	return fleet.WaitPolicy{Seen: f.Observer.All(), Poll: t.Poll, Timeout: t.ResponseTimeout, Report: func(why string) {
		emit(&homelabv1.Event{Kind: homelabv1.EventKind_EVENT_KIND_WAITING, Time: timestamppb.New(f.Now()), Text: why, Limit: durationpb.New(t.ResponseTimeout)})
	}}
}
