package store

import (
	"context"
	"encoding/json"
	"fmt"
)

const (
	defaultSpecKey  = "default-spec"
	defaultUsersKey = defaultSpecKey + "-holders"
)

// Default says which Spec commands mean if they name none, and who knows that.
type Default struct {
	ID SpecID `json:"-"`
	// MovedBy is the user that last made another Spec the default, or "".
	MovedBy string `json:"movedBy,omitempty"`
	// LeftBy is the default as each user has left it.
	LeftBy map[string]SpecID `json:"leftBy,omitempty"`
}

// PutDefault stores a Spec and the default in one transaction.
func (t SpecTable) PutDefault(ctx context.Context, lock *Lock, spec Spec, d Default) error {
	users, err := json.Marshal(d)
	if err != nil {
		return fmt.Errorf("store: default spec: %w", err)
	}
	return t.put(ctx, lock, spec, t.db.put(defaultSpecKey, []byte(d.ID)), t.db.put(defaultUsersKey, users))
}
