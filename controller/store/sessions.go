package store

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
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
	data, err := json.Marshal(session)
	if err != nil {
		return false, fmt.Errorf("store: %w", err)
	}
	key := sessionsPrefix + session.ID
	return t.db.commit(ctx, "write a session", []clientv3.Cmp{t.db.unchanged(value{key: key, rev: session.rev})}, t.db.put(key, data))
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
	var session Session
	if err := json.Unmarshal(v.data, &session); err != nil {
		return Session{}, fmt.Errorf("store: %s: %w", v.key, err)
	}
	session.rev = v.rev
	return session, nil
}

// All returns all sessions.
func (t SessionTable) All(ctx context.Context) ([]Session, error) {
	values, _, err := t.db.list(ctx, sessionsPrefix)
	if err != nil {
		return nil, err
	}
	all := make([]Session, 0, len(values))
	for _, v := range values {
		session, err := readSession(v)
		if err != nil {
			return nil, err
		}
		all = append(all, session)
	}
	return all, nil
}

// Delete removes a session.
func (t SessionTable) Delete(ctx context.Context, id string) error {
	_, err := t.db.commit(ctx, "forget a session", nil, deleteOp(t.db.key(sessionsPrefix+id)))
	return err
}
