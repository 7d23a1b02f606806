package records

import (
	"slices"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/spec"
)

// The functions here are for what happens to a guest besides the beginning and the success of a step.

// keepAttempts is how many repair attempts a guest's record keeps.
const keepAttempts = 20

// RecordRepairAttempt records a repair that reached the VM, whether or not it succeeded. It returns nil for any other step.
func RecordRepairAttempt(s *homelabv1.Step, now time.Time) []Write {
	if action.Of(s.GetAction()).Repair == "" {
		return nil
	}
	return []Write{Update(s.GetGuest(), func(rec *Guest) {
		rec.Attempts = append(rec.Attempts, Attempt{Action: s.GetAction(), At: now})
		rec.Attempts = rec.Attempts[max(0, len(rec.Attempts)-keepAttempts):]
	})}
}

// MarkCordoned records that a drain has cordoned the guest's Node. For managed, see Guest.CordonManaged.
func MarkCordoned(guest string, managed bool) Write {
	return Update(guest, func(rec *Guest) {
		rec.Cordoned = true
		rec.CordonManaged = managed
	})
}

// MarkUncordoned records that our cordon of the guest's Node has ended.
func MarkUncordoned(guest string) Write {
	return Update(guest, func(rec *Guest) {
		rec.Cordoned = false
		rec.CordonManaged = false
	})
}

// ClearFailures records that earlier failures of a guest no longer count.
func ClearFailures(guest string) Write {
	return Write{Guest: guest, Change: func(rec *Guest) error {
		if rec.UUID == "" {
			return errdefs.Errorf(errdefs.ErrNotFound, "guest %s was never created, so there is nothing to retry; %v", guest, remediation.Guests.See())
		}
		rec.Failures = 0
		rec.Attempts = nil
		return nil
	}}
}

// MarkRestored marks a record as restored from a backup. Its VM may have booted since, so its outage owes nothing.
func MarkRestored(guest string) Write {
	return Update(guest, func(rec *Guest) {
		rec.Stale = true
		rec.Outage = Outage{}
		rec.TrackedSinceCreation = rec.TrackedSinceCreation && !rec.IsBeforeFirstBoot()
	})
}

// MarkClusterDiscarded records that a node's cluster was discarded, and that the node may still have that cluster's k3s.
func MarkClusterDiscarded(rec *Guest) error {
	rec.Joined = false
	rec.ClusterDiscarded = true
	rec.Outage = Outage{}
	return nil
}

// MarkHealthy records that the guest was seen healthy, which ends its repairs and pending operations. It reports whether
// the record has changed.
func (r *Guest) MarkHealthy(now time.Time) bool {
	if !r.ReadyAt.IsZero() && len(r.Attempts) == 0 && !r.Lifecycle().Stop.IsRecorded() && !r.Recreating && r.StartFailure == "" {
		return false
	}
	r.Attempts = nil
	r.StoppedByHomelab = false
	r.StartFailure = ""
	r.Recreating = false
	if r.ReadyAt.IsZero() {
		r.ReadyAt = now
	}
	return true
}

// MarkJoined records that a guest works as a node of the cluster, although no step has joined it.
func (r *Guest) MarkJoined(role spec.Role) {
	r.Joined = true
	r.OlderCopy = false
	r.EarlierNode = ""
	r.Role = role
}

// ForgetStarts removes the starts from the guest's repair attempts.
func (r *Guest) ForgetStarts() {
	r.Attempts = slices.DeleteFunc(slices.Clone(r.Attempts), func(a Attempt) bool { return a.Action == homelabv1.Action_ACTION_START })
}

// DismissBackups records that the backups of a guest's VM have ended on purpose.
func DismissBackups(guest string, now time.Time) Write {
	return Write{Guest: guest, Change: func(rec *Guest) error {
		rec.BackupsDismissed = now
		return nil
	}}
}
