package records

import "time"

// Drain records that a user drained a host. The store keeps it as JSON until the host is back.
type Drain struct {
	// At is the time of the latest request, and By is its user.
	At time.Time `json:"at"`
	By string    `json:"by"`
	// BootID is the host's boot at that time; empty if unknown.
	BootID string `json:"bootId,omitempty"`
	// Guests are those that ran on the host.
	Guests []string `json:"guests,omitempty"`
	// ForReboot is true if an update or a reboot began the drain, and false if a person did. Failed is true once that command has failed.
	ForReboot bool `json:"forReboot,omitempty"`
	Failed    bool `json:"failed,omitempty"`
	// Owner is the ID of that update or reboot, or of a person's drain that has stopped nothing. Once it has ended, the controller ends the drain.
	Owner string `json:"owner,omitempty"`
	// Ended is true if a user ended the drain, or the host was seen after its next boot.
	Ended bool `json:"ended,omitempty"`
	// Returned has the ids of the Specs for which the drain is over. It ends when no guest of another Spec waits.
	Returned []string `json:"returned,omitempty"`
}
