package store

import (
	"context"
	"time"
)

// StorageUse holds the recent samples of a host's storages.
type StorageUse struct {
	// At is when the host was last sampled.
	At time.Time `json:"at"`
	// Storages has the samples of each storage, oldest first.
	Storages map[string][]UseSample `json:"storages,omitempty"`
}

// UseSample is the used space of a storage at one time.
type UseSample struct {
	At    time.Time `json:"at"`
	Bytes int64     `json:"bytes"`
}

// StorageUseTable holds the samples of each host.
type StorageUseTable struct{ db *db }

// All returns the samples, by host.
func (t StorageUseTable) All(ctx context.Context) (map[string]StorageUse, error) {
	return t.db.mapJSON[StorageUse](ctx, "storage-use/")
}

// Put stores the samples of a host.
func (t StorageUseTable) Put(ctx context.Context, host string, use StorageUse) error {
	return t.db.putJSON(ctx, nil, "storage-use/"+host, use)
}
