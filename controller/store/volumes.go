package store

import (
	"context"

	"github.com/homeiac/homelab/controller/records"
)

const (
	volumesKind    = "volumes"
	archivesPrefix = "archives/"
)

// VolumeTable holds the persistent volumes of each Spec, and the backups of VMs on each storage. Both come from observations,
// so they need no lock.
type VolumeTable struct{ db *db }

// Get returns the volumes of a Spec.
func (t VolumeTable) Get(ctx context.Context, id SpecID) (records.Volumes, error) {
	return getOrZero[records.Volumes](ctx, t.db, id.key(volumesKind))
}

// Put replaces the volumes of a Spec.
func (t VolumeTable) Put(ctx context.Context, id SpecID, volumes records.Volumes) error {
	return putJSON(ctx, t.db, nil, id.key(volumesKind), volumes)
}

// Archives returns the lists of all storages, by the keys of records.BackupStorages.
func (t VolumeTable) Archives(ctx context.Context) (map[string]records.ArchiveList, error) {
	return mapJSON[records.ArchiveList](ctx, t.db, archivesPrefix)
}

// PutArchives replaces one list.
func (t VolumeTable) PutArchives(ctx context.Context, key string, list records.ArchiveList) error {
	return putJSON(ctx, t.db, nil, archivesPrefix+key, list)
}
