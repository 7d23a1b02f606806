// Package backups writes backups of the fleet in the background, and copies them to two hosts and off-site. Agents
// make the off-site copies, because the controller's service can reach neither a mounted folder nor root's files.
//
// Two rules protect a good backup from a controller that has lost its records. Nothing is written until a Spec was
// applied. And retention deletes only the files of the series that the records name, so new records begin a new series.
// Package backup has the file format and the destinations.
package backups

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	trustv1 "github.com/homeiac/homelab/gen/homelab/trust/v1"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

type kind = controllerv1.BackupPlaceKind

const (
	onController = controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_CONTROLLER
	onHosts      = controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_HOSTS
	inFolder     = controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_FOLDER
	inS3         = controllerv1.BackupPlaceKind_BACKUP_PLACE_KIND_S3
)

// copyKinds are the destinations that get a copy of the controller's file.
var copyKinds = []kind{onHosts, inFolder, inS3}

const (
	// keepNearby is the retention on the controller and the hosts.
	keepNearby = 3
	// hostCopies is how many hosts get a copy.
	hostCopies = 2
	// renewAfter is the age at which a backup is written although nothing has changed. That reveals a broken destination.
	renewAfter = 24 * time.Hour
	// debounceDelay is the delay that combines the changes of one command into one backup.
	debounceDelay = 200 * time.Millisecond
	// The pause after a failure doubles from firstRetry to idleCheck, which is also the pause between two checks.
	firstRetry = 30 * time.Second
	idleCheck  = time.Hour
	// listTimeout bounds the listing of one destination.
	listTimeout = 30 * time.Second
)

// Config is what Backups needs from the controller.
type Config struct {
	// Dir is the folder of the controller's own backups.
	Dir string
	// Controller is its name, and Address its IP address.
	Controller, Address string
	Key                 mark.Key
	// Trust returns the roots, revocations and gossip keys.
	Trust func() (*trustv1.Trust, error)
	// Settings returns what a new controller takes over of this one's configuration.
	Settings func() *backup.Settings
	// Removed returns the hosts that were removed from the fleet.
	Removed func(context.Context) map[string]bool
}

// Backups makes the backups of one controller.
type Backups struct {
	cfg   Config
	fleet *fleet.Fleet
	own   backup.Folder
	// Each destination has its own worker, so that a slow bucket delays no other copy.
	workers map[kind]*worker
	forced  atomic.Bool // the next check writes a backup in any case
	// withoutSnapshots are the own backups that need not be decrypted again in a search for snapshots.
	withoutSnapshots atomic.Pointer[[]backup.File]

	mu        sync.Mutex
	reachable map[string]string // the agents' addresses and versions at the last HandleObservation, by host
}

// New returns the backups of a fleet. It does no I/O.
func New(cfg Config, f *fleet.Fleet) *Backups {
	b := &Backups{cfg: cfg, fleet: f, own: backup.Folder(cfg.Dir), workers: map[kind]*worker{onController: newWorker()}}
	for _, k := range copyKinds {
		b.workers[k] = newWorker()
	}
	return b
}

// RequestBackup asks for a backup if its content would differ from the last one's. It returns at once.
func (b *Backups) RequestBackup() { b.workers[onController].wake() }

// HandleRunEnd asks for a backup, and forces one if the run has changed something. It returns at once.
func (b *Backups) HandleRunEnd(record *controllerv1.RunRecord) {
	if sum := record.GetSummary(); sum.GetDone() > 0 || sum.GetMutatingCalls() > 0 {
		b.forced.Store(true)
	}
	b.RequestBackup()
}

// HandleObservation calls RequestBackup if the reachable agents have changed since its last call.
func (b *Backups) HandleObservation() {
	now := map[string]string{}
	for name, h := range b.fleet.Observer.All() {
		if fleet.IsReachable(h) {
			now[name] = h.Address + " " + h.Version
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !maps.Equal(now, b.reachable) {
		b.reachable = now
		b.RequestBackup()
	}
}

// Run writes and copies backups until ctx ends.
func (b *Backups) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, k := range copyKinds {
		wg.Go(func() { b.workers[k].run(ctx, func() error { return b.copyLatest(ctx, k) }) })
	}

	b.workers[onController].run(ctx, func() error {
		if !b.waitUntilIdle(ctx) {
			return nil
		}
		err := b.writeIfDue(ctx)
		for _, k := range copyKinds {
			b.workers[k].wake()
		}
		return err
	})

	wg.Wait()
	return nil
}

// waitUntilIdle waits until no run is in progress, so that a backup never competes with one. It reports whether ctx is
// still alive.
func (b *Backups) waitUntilIdle(ctx context.Context) bool {
	for sleep.Idle(ctx, debounceDelay) {
		if _, held, err := b.fleet.Store.RunLock.Holder(ctx); err != nil || !held {
			return true
		}
	}
	return false
}

// Create writes a backup now, and waits for its copies. The response says which of them failed.
func (b *Backups) Create(ctx context.Context) (*controllerv1.CreateBackupResponse, error) {
	resp := new(controllerv1.CreateBackupResponse)
	defer b.RequestBackup() // the workers repeat what fails here

	err := b.workers[onController].runExclusively(ctx, func() error {
		d, err := b.collectDraft(ctx)
		if err == nil {
			resp.File, resp.Snapshots, err = b.writeBackup(ctx, d)
		}
		return err
	})
	if resp.GetFile() == nil {
		return nil, err
	}

	b.copyEverywhere(ctx)
	resp.Places, err = b.Status(ctx)
	return resp, err
}

// copyEverywhere copies the latest backup to all destinations that lack it, and waits for them. The status has their errors.
func (b *Backups) copyEverywhere(ctx context.Context) {
	var wg sync.WaitGroup
	for _, k := range copyKinds {
		wg.Go(func() { _ = b.workers[k].runExclusively(ctx, func() error { return b.copyLatest(ctx, k) }) })
	}
	wg.Wait()
}

// Status returns the state of each destination.
func (b *Backups) Status(ctx context.Context) ([]*controllerv1.BackupStatus, error) {
	status, err := b.fleet.Store.Backups.Get(ctx)
	var all []*controllerv1.BackupStatus
	for _, k := range slices.Sorted(maps.Keys(status.Destinations)) {
		for _, p := range status.Of(k) {
			s := &controllerv1.BackupStatus{Kind: k, Place: p.Location, Name: p.Name, Hosts: p.Hosts, Failed: p.Failed, OnRoot: p.OnRoot}
			if !p.At.IsZero() {
				s.At = timestamppb.New(p.At)
			}
			all = append(all, s)
		}
	}
	return all, err
}

// recordAttempt stores the state of a destination with the result of an attempt, and returns that result. A cancelled
// attempt says nothing about the destination.
func (b *Backups) recordAttempt(ctx context.Context, k kind, p store.BackupDestination, result error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}

	p.Failed = ""
	if result != nil {
		p.Failed = result.Error()
		b.fleet.Log.Warn("backup failed", "place", k.String(), "error", result)
	}

	if _, err := b.fleet.Store.Backups.Change(ctx, func(s *store.BackupStatus) {
		places := s.Of(k)
		if i := slices.IndexFunc(places, func(old store.BackupDestination) bool { return old.Location == p.Location }); i >= 0 {
			places[i] = p
		} else {
			places = append(places, p)
		}
		s.Set(k, places)
	}); err != nil {
		return err
	}
	return result
}
