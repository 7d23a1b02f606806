package store

import (
	"context"
	"time"
)

// Host is the last known state of a host.
type Host struct {
	// Seen is when the agent last answered.
	Seen time.Time `json:"seen"`
	// State is the last observed homelab.v1.HostState. Since is when that state began.
	State int32     `json:"state"`
	Since time.Time `json:"since"`
	// Reason explains the state.
	Reason string `json:"reason,omitempty"`
	// Address and Version are those of the agent.
	Address string `json:"address,omitempty"`
	Version string `json:"version,omitempty"`
	// BootID is the boot in which the host was last seen. It is empty in the records of earlier versions.
	BootID string `json:"bootId,omitempty"`
	// VMIDs were in use on the host when it was last seen, also by containers and leftover volumes. They stay
	// reserved while the host is unreachable.
	VMIDs []int32 `json:"vmids,omitempty"`
}

// HostTable holds the last known state of each host.
type HostTable struct{ db *db }

// All returns the hosts, by name.
func (t HostTable) All(ctx context.Context) (map[string]Host, error) {
	return t.db.mapJSON[Host](ctx, "hosts/")
}

// Put stores the state of a host.
func (t HostTable) Put(ctx context.Context, name string, h Host) error {
	return t.db.putJSON(ctx, nil, "hosts/"+name, h)
}

// Delete removes a host, its drain and the samples of its storages. An unknown host is not an error.
func (t HostTable) Delete(ctx context.Context, name string) error {
	return t.db.deleteKeys(ctx, nil, "forget host "+name, "hosts/"+name, "drains/"+name, "storage-use/"+name)
}
