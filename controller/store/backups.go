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
	Digest       string                                             `json:"digest,omitempty"`
	Destinations map[controllerv1.BackupPlaceKind]BackupDestination `json:"places,omitempty"`
	// MoreDestinations has the further off-site destinations of a kind, if the Specs name several.
	MoreDestinations map[controllerv1.BackupPlaceKind][]BackupDestination `json:"more,omitempty"`
	// Deleted identifies the etcd snapshots that people have deleted last. No new backup holds them.
	Deleted []string `json:"deleted,omitempty"`
}

// Of returns the backup destinations of the given kind.
func (s *BackupStatus) Of(k controllerv1.BackupPlaceKind) []BackupDestination {
	first, used := s.Destinations[k]
	if !used {
		return nil
	}
	return append([]BackupDestination{first}, s.MoreDestinations[k]...)
}

// Set replaces the backup destinations of the given kind. Call it within BackupTable.Change.
func (s *BackupStatus) Set(k controllerv1.BackupPlaceKind, places []BackupDestination) {
	delete(s.Destinations, k)
	delete(s.MoreDestinations, k)
	if len(places) > 0 {
		s.Destinations[k] = places[0]
	}
	if len(places) > 1 {
		s.MoreDestinations[k] = places[1:]
	}
}

// BackupDestination is the state of the backups at one destination.
type BackupDestination struct {
	// Location is the off-site folder or bucket.
	Location string `json:"place,omitempty"`
	// Storage is the Proxmox storage that has the folder, if a Spec names it in backups.storage.
	Storage string `json:"storage,omitempty"`
	// Name and At are the last backup that arrived, and when. Hosts keep it, or wrote it off-site.
	Name  string    `json:"name,omitempty"`
	At    time.Time `json:"at,omitzero"`
	Hosts []string  `json:"hosts,omitempty"`
	// OnRoot is true if the folder is on the root file system of that host.
	OnRoot bool `json:"onRoot,omitempty"`
	// Failed says why the last attempt failed.
	Failed string `json:"failed,omitempty"`
}

// BackupTable holds the status of the backups of the fleet.
type BackupTable struct{ db *db }

// Get returns the status, which is empty before the first backup.
func (t BackupTable) Get(ctx context.Context) (BackupStatus, error) {
	return t.db.getOrZero[BackupStatus](ctx, "backups")
}

// Change changes the status, and returns the result. change may be called more than once.
func (t BackupTable) Change(ctx context.Context, change func(*BackupStatus)) (BackupStatus, error) {
	return t.db.changeJSON(ctx, "backups", func(s *BackupStatus, _ bool) error {
		if s.Destinations == nil {
			s.Destinations = map[controllerv1.BackupPlaceKind]BackupDestination{}
		}
		if s.MoreDestinations == nil {
			s.MoreDestinations = map[controllerv1.BackupPlaceKind][]BackupDestination{}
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
