package store

import (
	"context"

	"github.com/homeiac/homelab/controller/records"
)

const (
	volumesKind     = "volumes"
	archivesPrefix  = "archives/"
	protectedPrefix = "protected/"
	historiesPrefix = "backup-histories/"
	damagedPrefix   = "damaged/"
)

// VolumeTable holds the persistent volumes of each Spec, and the backups of VMs on each storage. Both come from observations,
// so they need no lock.
type VolumeTable struct{ db *db }

// Get returns the volumes of a Spec.
func (t VolumeTable) Get(ctx context.Context, id SpecID) (records.Volumes, error) {
	return t.db.getOrZero[records.Volumes](ctx, id.key(volumesKind))
}

// Put replaces the volumes of a Spec.
func (t VolumeTable) Put(ctx context.Context, id SpecID, volumes records.Volumes) error {
	return t.db.putJSON(ctx, nil, id.key(volumesKind), volumes)
}

// Archives returns the lists of all storages, by the keys of records.BackupStorages.
func (t VolumeTable) Archives(ctx context.Context) (map[string]records.ArchiveList, error) {
	return t.db.mapJSON[records.ArchiveList](ctx, archivesPrefix)
}

// PutArchives replaces one list.
func (t VolumeTable) PutArchives(ctx context.Context, key string, list records.ArchiveList) error {
	return t.db.putJSON(ctx, nil, archivesPrefix+key, list)
}

// DeleteArchives forgets one list.
func (t VolumeTable) DeleteArchives(ctx context.Context, key string) error {
	return t.db.deleteKeys(ctx, nil, "forget the archives of "+key, archivesPrefix+key)
}

// Histories returns what is known of the backups of each VM, by its uuid.
func (t VolumeTable) Histories(ctx context.Context) (map[string]records.BackupHistory, error) {
	return t.db.mapJSON[records.BackupHistory](ctx, historiesPrefix)
}

// History returns the history of one VM.
func (t VolumeTable) History(ctx context.Context, uuid string) (records.BackupHistory, error) {
	return t.db.getOrZero[records.BackupHistory](ctx, historiesPrefix+uuid)
}

// PutHistory replaces the history of a VM.
func (t VolumeTable) PutHistory(ctx context.Context, uuid string, h records.BackupHistory) error {
	return t.db.putJSON(ctx, nil, historiesPrefix+uuid, h)
}

// DeleteHistory forgets the history of a VM.
func (t VolumeTable) DeleteHistory(ctx context.Context, uuid string) error {
	return t.db.deleteKeys(ctx, nil, "forget the backups of "+uuid, historiesPrefix+uuid)
}

// Protected returns the archives that an earlier release has protected, by volume id.
func (t VolumeTable) Protected(ctx context.Context) (map[string]records.ProtectedArchive, error) {
	return t.db.mapJSON[records.ProtectedArchive](ctx, protectedPrefix)
}

// DeleteProtected forgets the protection of an archive.
func (t VolumeTable) DeleteProtected(ctx context.Context, volid string) error {
	return t.db.deleteKeys(ctx, nil, "forget the protection of "+volid, protectedPrefix+volid)
}

// Damaged returns the damaged archives, by volume id.
func (t VolumeTable) Damaged(ctx context.Context) (map[string]records.DamagedArchive, error) {
	return t.db.mapJSON[records.DamagedArchive](ctx, damagedPrefix)
}

// PutDamaged records that an archive is damaged.
func (t VolumeTable) PutDamaged(ctx context.Context, volid string, a records.DamagedArchive) error {
	return t.db.putJSON(ctx, nil, damagedPrefix+volid, a)
}

// DeleteDamaged forgets the damage of an archive.
func (t VolumeTable) DeleteDamaged(ctx context.Context, volid string) error {
	return t.db.deleteKeys(ctx, nil, "forget the damage of "+volid, damagedPrefix+volid)
}
