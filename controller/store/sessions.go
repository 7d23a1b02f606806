package store

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

const sessionsPrefix = "sessions/"

// Session is a browser's access to the dashboard, or the unused link that grants it.
type Session struct {
	ID string `json:"id"`
	// Hash is the hash of the secret: first the link's, then that of the browser's cookie.
	Hash string `json:"hash"`
	Name string `json:"name"`
	Role string `json:"role"`
	By   string `json:"by"`
	// Opened is when the link was used. It is zero until then.
	Created time.Time `json:"created"`
	Opened  time.Time `json:"opened,omitzero"`
	Expires time.Time `json:"expires"`

	rev int64
}

// Status returns the session without its secret.
func (s Session) Status() *controllerv1.SessionStatus {
	status := &controllerv1.SessionStatus{Id: s.ID, Name: s.Name, Role: s.Role, By: s.By, Created: timestamppb.New(s.Created), Expires: timestamppb.New(s.Expires)}
	if !s.Opened.IsZero() {
		status.Opened = timestamppb.New(s.Opened)
	}
	return status
}

// SessionTable holds the sessions of the dashboard.
type SessionTable struct{ db *db }

// Put stores a new session, or a changed one from Get. It returns false if the session was changed or revoked since
// then.
func (t SessionTable) Put(ctx context.Context, session Session) (ok bool, err error) {
	return t.db.replaceJSON(ctx, "write a session", value{key: sessionsPrefix + session.ID, rev: session.rev}, session)
}

// Get returns the session with that id, or ErrNotFound.
func (t SessionTable) Get(ctx context.Context, id string) (Session, error) {
	v, err := t.db.get(ctx, sessionsPrefix+id)
	if err != nil {
		return Session{}, err
	}
	if v.rev == 0 {
		return Session{}, errdefs.Errorf(errdefs.ErrNotFound, "there is no session %s; %v", id, remediation.Sessions.See())
	}
	return readSession(v)
}

func readSession(v value) (Session, error) {
	session, err := decode[Session](v)
	session.rev = v.rev
	return session, err
}

// All returns all sessions.
func (t SessionTable) All(ctx context.Context) ([]Session, error) {
	return t.db.listRecords(ctx, sessionsPrefix, readSession)
}

// Delete removes a session.
func (t SessionTable) Delete(ctx context.Context, id string) error {
	return t.db.deleteKeys(ctx, nil, "forget a session", sessionsPrefix+id)
}
