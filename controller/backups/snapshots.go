package backups

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/store"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/snapshot"
)

// InBackup is the host of a snapshot that is in one of the controller's backups. No host can have that name.
const InBackup = "(backup)"

// snapshotCopy is an etcd snapshot on a host, or in one of the controller's backups. Its Host and Path are empty.
type snapshotCopy struct {
	*homelabv1.Snapshot
	origin     string // the name of the host, or of the backup
	fromBackup bool   // it is in a backup
	open       func(context.Context) (io.ReadCloser, k3s.Tokens, error)
}

func (c snapshotCopy) inBackup() bool { return c.fromBackup }
func (c snapshotCopy) onHost() bool   { return !c.fromBackup }

// rememberedDeletions is how many deleted snapshots the records name.
const rememberedDeletions = 1000

// deletionKey differs for a later snapshot that has the same name and data.
func deletionKey(snap *homelabv1.Snapshot) string {
	return fmt.Sprintf("%.12x", sha256.Sum256(fmt.Append(nil, snap.GetName(), snap.GetSha256(), snap.GetAt().AsTime().UnixNano())))
}

// ExcludeSnapshots records that a user deletes snapshots. Otherwise each backup would copy them from the previous backup.
func (b *Backups) ExcludeSnapshots(ctx context.Context, snapshots []*homelabv1.Snapshot) error {
	_, err := b.fleet.Store.Backups.Change(ctx, func(s *store.BackupStatus) {
		for _, snap := range snapshots {
			if key := deletionKey(snap); !slices.Contains(s.Deleted, key) {
				s.Deleted = append(s.Deleted, key)
			}
		}
		s.Deleted = s.Deleted[max(0, len(s.Deleted)-rememberedDeletions):]
	})
	return err
}

func (b *Backups) withoutDeleted(ctx context.Context, copies []snapshotCopy) []snapshotCopy {
	status, _ := b.fleet.Store.Backups.Get(ctx) // if in doubt, a snapshot stays
	return slices.DeleteFunc(copies, func(c snapshotCopy) bool { return slices.Contains(status.Deleted, deletionKey(c.Snapshot)) })
}

// snapshotCopies returns the snapshots on the hosts that answer, and in the controller's own backups.
func (b *Backups) snapshotCopies(ctx context.Context) []snapshotCopy {
	var mu sync.Mutex
	var wg sync.WaitGroup
	var found []snapshotCopy
	for _, h := range b.reachableHosts(ctx) {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, listTimeout)
			defer cancel()
			resp, _ := h.client.ListSnapshots(ctx, &agentv1.ListSnapshotsRequest{}) // the next check asks again

			mu.Lock()
			defer mu.Unlock()
			for _, snap := range resp.GetSnapshots() {
				snap.Host = ""
				snap.Path = ""
				open := func(ctx context.Context) (io.ReadCloser, k3s.Tokens, error) { return h.getSnapshot(ctx, snap) }
				found = append(found, snapshotCopy{Snapshot: snap, origin: h.name, open: open})
			}
		})
	}

	wg.Wait()
	return append(b.snapshotsInOwnBackups(ctx), b.withoutDeleted(ctx, found)...)
}

func (h host) getSnapshot(ctx context.Context, snap *homelabv1.Snapshot) (io.ReadCloser, k3s.Tokens, error) {
	stream, err := h.client.GetSnapshot(ctx, &agentv1.GetSnapshotRequest{Sha256: snap.GetSha256()})
	if err != nil {
		return nil, k3s.Tokens{}, err
	}
	head, err := stream.Recv()
	return rpc.ReadChunks(stream.Recv, nil), k3s.TokensIn(head), err
}

// snapshotsInOwnBackups returns the snapshots in the controller's own backups, from the newest backup on.
func (b *Backups) snapshotsInOwnBackups(ctx context.Context) (all []snapshotCopy) {
	files, _ := b.own.List(ctx)
	var empty []backup.File
	for _, file := range files {
		c, err := b.peekSnapshots(ctx, file)
		if err == nil && len(c.Snapshots()) == 0 {
			empty = append(empty, file)
		}

		for i, snap := range c.Snapshots() {
			if token, err := k3s.ParseToken(snap.Tokens.Server); err == nil && snap.GetCluster() == "" {
				snap.Cluster = token.CAHash // as an agent reports it
			}

			open := func(ctx context.Context) (io.ReadCloser, k3s.Tokens, error) {
				r, w := io.Pipe()
				onlyThis := append(make([]io.Writer, i), w)
				go func() { w.CloseWithError(b.readOwnBackup(ctx, file.Name, onlyThis...)) }() // closing r ends it
				return r, snap.Tokens, nil
			}
			all = append(all, snapshotCopy{Snapshot: snap.Snapshot, origin: file.Name, fromBackup: true, open: open})
		}
	}

	b.withoutSnapshots.Store(&empty)
	return b.withoutDeleted(ctx, all)
}

// peekSnapshots returns the contents of one of the controller's backups, or none if that file is known to have no snapshot.
func (b *Backups) peekSnapshots(ctx context.Context, file backup.File) (backup.Contents, error) {
	if empty := b.withoutSnapshots.Load(); empty != nil && slices.Contains(*empty, file) {
		return backup.Contents{}, nil
	}

	f, err := b.own.Get(ctx, file.Name)
	if err != nil {
		return backup.Contents{}, err
	}
	defer f.Close()
	return backup.Peek(f, b.cfg.Key)
}

// Snapshots returns the etcd snapshots in the controller's own backups, except those with a name in onHosts.
func (b *Backups) Snapshots(ctx context.Context, onHosts []*homelabv1.Snapshot) (only []*homelabv1.Snapshot) {
	listed := map[string]bool{}
	for _, snap := range onHosts {
		listed[snap.GetName()] = true
	}
	for _, c := range b.snapshotsInOwnBackups(ctx) {
		if !listed[c.GetName()] {
			listed[c.GetName()] = true
			snap := proto.CloneOf(c.Snapshot)
			snap.Host = InBackup
			snap.Path = filepath.Join(b.cfg.Dir, c.origin)
			only = append(only, snap)
		}
	}
	return only
}

// UnpackSnapshot copies an etcd snapshot with its token from the controller's backups to one of the hosts.
func (b *Backups) UnpackSnapshot(ctx context.Context, snap *homelabv1.Snapshot, hosts []string) error {
	err := errdefs.Errorf(errdefs.ErrUnavailable, "no host of the Spec is reachable; %v", remediation.Hosts.See())
	for _, c := range b.snapshotsInOwnBackups(ctx) {
		for _, h := range b.reachableHosts(ctx) {
			if !snapshot.Same(c.Snapshot, snap) || !slices.Contains(hosts, h.name) {
				continue
			}
			if err = h.putSnapshot(ctx, c); err == nil {
				return nil
			}
			err = h.wrapError(err)
		}
	}
	return fmt.Errorf("nothing was done: snapshot %s is only in a backup, and cannot be copied to a host: %w", snap.GetName(), err)
}

func (h host) putSnapshot(ctx context.Context, from snapshotCopy) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout(from.GetBytes()))
	defer cancel()
	data, tokens, err := from.open(ctx)
	if err != nil {
		return err
	}
	defer data.Close()
	stream, err := h.client.PutSnapshot(ctx)
	if err != nil {
		return err
	}
	head := &agentv1.PutSnapshotRequest{Snapshot: from.Snapshot, Token: tokens.Server.Bytes(), AgentToken: tokens.Agent.Bytes()}
	return rpc.Upload(stream, head, data, func(data []byte) *agentv1.PutSnapshotRequest { return &agentv1.PutSnapshotRequest{Data: data} })
}
