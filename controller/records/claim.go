package records

import (
	"fmt"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
)

// GuestClaim says that an active run has a long step for a guest, or will change that guest under the fleet's lock.
type GuestClaim struct {
	Run    int64            `json:"run"`
	Guest  string           `json:"guest"`
	Host   string           `json:"host"`
	Action homelabv1.Action `json:"action"`
	// Routine is true for an unattended test and for pruning, which keep no other run from anything.
	Routine bool `json:"routine,omitempty"`
	// Done is true for a copy that waits for the rest of its run.
	Done bool `json:"done,omitempty"`
}

// IsLong reports whether the claim is that of a long step.
func (c GuestClaim) IsLong() bool { return action.Of(c.Action).Long }

// GivesWayTo reports whether the step of c must end because of another claim. A test, a backup and a copy can otherwise share a guest.
func (c GuestClaim) GivesWayTo(other GuestClaim) bool {
	switch {
	case !action.Of(c.Action).GivesWay, c.Done, other.Run == c.Run, other.Routine:
		return false
	case c.Routine:
		return true
	case other.Guest != c.Guest:
		return false
	}

	restoreNeedsArchive := c.Action == homelabv1.Action_ACTION_TEST && other.Action == homelabv1.Action_ACTION_COPY_FILES
	return restoreNeedsArchive || !action.Of(other.Action).GivesWay
}

// IsExcludedBy reports whether the step of c must not begin because of another claim.
func (c GuestClaim) IsExcludedBy(other GuestClaim) bool {
	repeats := other.Run != c.Run && other.Guest == c.Guest && other.Action == c.Action && !other.Routine
	return repeats || c.GivesWayTo(other)
}

// String names the run and its work.
func (c GuestClaim) String() string {
	return fmt.Sprintf("run %d is in progress (%s)", c.Run, action.Describe(&homelabv1.Step{Action: c.Action, Guest: c.Guest, Host: c.Host}))
}
