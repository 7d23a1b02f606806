package store

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

// Host is what is remembered of one host.
type Host struct {
	// Seen is when its agent last answered.
	Seen time.Time `json:"seen"`
	// State is homelab.v1.HostState at the last look, and Since its beginning.
	State int32     `json:"state"`
	Since time.Time `json:"since"`
	// Reason is why the state is what it is.
	Reason string `json:"reason,omitempty"`
	// Address is where its agent answered.
	Address string `json:"address,omitempty"`
	// Version is its agent's version.
	Version string `json:"version,omitempty"`
	// VMIDs were in use there (containers and leftover volumes too) when it was
	// last seen: they stay taken while it is silent.
	VMIDs []int32 `json:"vmids,omitempty"`
}

// HostTable holds the last known state of each host.
type HostTable struct{ db *db }

// All are all remembered hosts by name.
func (t HostTable) All(ctx context.Context) (map[string]Host, error) {
	return mapJSON[Host](ctx, t.db, "hosts/")
}

// Put remembers a host.
func (t HostTable) Put(ctx context.Context, name string, h Host) error {
	data, err := json.Marshal(h)
	if err != nil {
		return fmt.Errorf("store: host %s: %w", name, err)
	}
	return t.db.putHeld(ctx, nil, "hosts/"+name, data)
}

// Forget forgets a host; one that is not remembered is forgotten already.
func (t HostTable) Forget(ctx context.Context, name string) error {
	_, err := t.db.commit(ctx, "forget host "+name, nil, deleteOp(t.db.key("hosts/"+name)), deleteOp(t.db.key("drains/"+name)))
	return err
}
