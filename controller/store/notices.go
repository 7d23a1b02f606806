package store

import (
	"context"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Incident is a problem that people were notified of.
type Incident struct {
	// Since is when the problem began.
	Since time.Time `json:"since"`
	// Resolved is when the problem ended. It is zero while the problem lasts.
	Resolved time.Time `json:"well,omitzero"`
	// Urgent incidents are also sent during quiet hours.
	Urgent bool `json:"urgent,omitempty"`
	// Warning is true while people were notified of nothing worse than a warning.
	Warning bool `json:"warning,omitempty"`
	// Title is the problem that people were notified of. It is empty for incidents of earlier versions.
	Title string `json:"title,omitempty"`
	// Kinds are the kinds of problems that people were notified of. It is empty for incidents of earlier versions.
	Kinds []string `json:"kinds,omitempty"`
	// HiddenBy are the keys of problems during which this one cannot be seen, and so cannot end.
	HiddenBy []string `json:"hiddenBy,omitempty"`
	// Healing are the guests whose automatic repair the last notification has announced.
	Healing []string `json:"healing,omitempty"`
	// Repairs has an entry for each unhealthy guest of the incident. It is empty for incidents of earlier versions.
	Repairs map[string]Repair `json:"repairs,omitempty"`
}

// Repair is what runs have done to a guest during an incident.
type Repair struct {
	// Actions are those that have succeeded, each once.
	Actions []homelabv1.Action `json:"actions,omitempty"`
	// RetainedDisk is true if the old system disk was retained.
	RetainedDisk bool `json:"retainedDisk,omitempty"`
}

// Notice is an unsent message for one notification service.
type Notice struct {
	ID int64 `json:"id"`
	// To is the id that package notify gives the service. The service's address is not stored.
	To     string    `json:"to"`
	Text   string    `json:"text"`
	Urgent bool      `json:"urgent,omitempty"`
	At     time.Time `json:"at"`
	// Critical notices are sent with a higher priority.
	Critical bool `json:"critical,omitempty"`
	// Failure says why the last attempt has failed, without the URL. It is empty before the first attempt.
	Failure string `json:"failure,omitempty"`
}

// Boot is a boot of a host that homelab did not ask for.
type Boot struct {
	ID string `json:"id"`
	// LastSeen is when the host is last known to have answered before the boot. At is when it booted.
	LastSeen time.Time `json:"lastSeen"`
	At       time.Time `json:"at"`
	// Notified is true once the notices about the boot are queued.
	Notified bool `json:"notified,omitempty"`
}

// Notices holds the open incidents, by subject, and the queue of unsent messages.
type Notices struct {
	Open  map[string]Incident `json:"open,omitempty"`
	Queue []Notice            `json:"queue,omitempty"`
	// BlockedUntil delays the notices for a service while a controller is sending to it, or after it refused a
	// notice.
	BlockedUntil map[string]time.Time `json:"held,omitempty"`
	// Boots has the latest such boot of each host.
	Boots map[string]Boot `json:"boots,omitempty"`
	// Last is the ID of the newest notice.
	Last int64 `json:"last,omitempty"`
}

// NoticeTable holds the open incidents and the queue of notifications.
type NoticeTable struct{ db *db }

// Change applies change to the notices, and returns the result. It calls change again after a concurrent write.
func (t NoticeTable) Change(ctx context.Context, change func(*Notices)) (Notices, error) {
	return t.db.changeJSON(ctx, "notices", func(n *Notices, _ bool) error {
		if n.Open == nil {
			n.Open = make(map[string]Incident)
		}
		if n.BlockedUntil == nil {
			n.BlockedUntil = make(map[string]time.Time)
		}
		if n.Boots == nil {
			n.Boots = make(map[string]Boot)
		}
		change(n)
		return nil
	})
}
