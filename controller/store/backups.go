package store

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
)

// BackupStatus describes the backups of the fleet.
type BackupStatus struct {
	// Series is the part of the file names that identifies these records.
	Series string `json:"series"`
	// Digest identifies the content of the latest backup.
	Digest string                                       `json:"digest,omitempty"`
	Places map[controllerv1.BackupPlaceKind]BackupPlace `json:"places,omitempty"`
	// MoreDestinations has the further off-site destinations of a kind, if the Specs name several.
	More map[controllerv1.BackupPlaceKind][]BackupPlace `json:"more,omitempty"`
	// Deleted identifies the etcd snapshots that people have deleted last. No new backup holds them.
	Deleted []string `json:"deleted,omitempty"`
}

// Of returns the backup destinations of the given kind.
func (s *BackupStatus) Of(k controllerv1.BackupPlaceKind) []BackupPlace {
	first, used := s.Places[k]
	if !used {
		return nil
	}
	return append([]BackupPlace{first}, s.More[k]...)
}

// Set replaces the backup destinations of the given kind. Call it within BackupTable.Change.
func (s *BackupStatus) Set(k controllerv1.BackupPlaceKind, places []BackupPlace) {
	delete(s.Places, k)
	delete(s.More, k)
	if len(places) > 0 {
		s.Places[k] = places[0]
	}
	if len(places) > 1 {
		s.More[k] = places[1:]
	}
}

// BackupDestination is the state of the backups at one destination.
type BackupPlace struct {
	// Place is the off-site folder or bucket.
	Place string `json:"place,omitempty"`
	// Name and At are the last backup that arrived, and when. Hosts keep it, or wrote it off-site.
	Name  string    `json:"name,omitempty"`
	At    time.Time `json:"at,omitzero"`
	Hosts []string  `json:"hosts,omitempty"`
	// Failed says why the last attempt failed.
	Failed string `json:"failed,omitempty"`
}

// BackupTable holds the status of the backups of the fleet.
type BackupTable struct{ db *db }

// Get returns the status, which is empty before the first backup.
func (t BackupTable) Get(ctx context.Context) (BackupStatus, error) {
	return getOrZero[BackupStatus](ctx, t.db, "backups")
}

// Change changes the status, and returns the result. change may be called more than once.
func (t BackupTable) Change(ctx context.Context, change func(*BackupStatus)) (BackupStatus, error) {
	return changeJSON(ctx, t.db, "backups", func(s *BackupStatus, _ bool) error {
		if s.Places == nil {
			s.Places = map[controllerv1.BackupPlaceKind]BackupPlace{}
		}
		if s.More == nil {
			s.More = map[controllerv1.BackupPlaceKind][]BackupPlace{}
		}
		change(s)
		return nil
	})
}

// RecordsDigest returns a hash of the records whose change calls for a new backup. It omits logs and observations,
// which change all the time, and the Specs, whose records change with each apply. It also omits the records of except.
func (t BackupTable) RecordsDigest(ctx context.Context, except Owner) ([]byte, error) {
	sum := sha256.New()
	for _, prefix := range []string{"cluster", defaultSpecKey, "drains/", "guests/", "images", issuedPrefix, "pause", setAsidePrefix} {
		values, _, err := t.db.list(ctx, prefix)
		if err != nil {
			return nil, err
		}
		for _, v := range values {
			if !except.Has(v.key) {
				fmt.Fprintf(sum, "%s %d %s", v.key, len(v.data), v.data)
			}
		}
	}
	return sum.Sum(nil), nil
}
