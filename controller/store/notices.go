package store

import (
	"context"
	"time"
)

// Incident is something that is wrong, and that people were told of.
type Incident struct {
	// Since is when it began.
	Since time.Time `json:"since"`
	// Resolved is since when all is well again; zero while it is not.
	Resolved time.Time `json:"well,omitzero"`
	// Urgent ones are told in quiet hours too.
	Urgent bool `json:"urgent,omitempty"`
}

// Notice is a message to one service that was not sent yet.
type Notice struct {
	ID int64 `json:"id"`
	// To is the service, as package notify names it. Its address is not kept here.
	To     string    `json:"to"`
	Text   string    `json:"text"`
	Urgent bool      `json:"urgent,omitempty"`
	At     time.Time `json:"at"`
}

// Notices are the open incidents by their subject, and what is to be sent.
type Notices struct {
	Open  map[string]Incident `json:"open,omitempty"`
	Queue []Notice            `json:"queue,omitempty"`
	// BlockedUntil are services that get nothing before that time: somebody is sending to them, or they
	// did not take the last notice. So notices arrive in their order.
	BlockedUntil map[string]time.Time `json:"held,omitempty"`
	// Last is the ID of the newest notice.
	Last int64 `json:"last,omitempty"`
}

// NoticeTable holds the open incidents and the queue of notifications.
type NoticeTable struct{ db *db }

// Change changes the notices. change is called again when another controller was faster.
func (t NoticeTable) Change(ctx context.Context, change func(*Notices)) (Notices, error) {
	return changeJSON(ctx, t.db, "notices", func(n *Notices, _ bool) error {
		if n.Open == nil {
			n.Open = make(map[string]Incident)
		}
		if n.BlockedUntil == nil {
			n.BlockedUntil = make(map[string]time.Time)
		}
		change(n)
		return nil
	})
}
