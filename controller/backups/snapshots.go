package backups

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/rpc"
)

// InBackup is the host of a snapshot that is in one of the controller's backups. No host can have that name.
const InBackup = "(backup)"

// snapshotCopy is an etcd snapshot on a host, or in one of the controller's backups. Its Host and Path are empty.
type snapshotCopy struct {
	*homelabv1.Snapshot
	origin string // the name of the host, or of the backup
	open   func(context.Context) (io.ReadCloser, k3s.Secret, error)
}

// triedCopies is how many of the hosts' snapshot files a backup tries: both copies of the newest two.
const triedCopies = 4

// snapshotCopies returns the snapshots for the next backup, newest first. Of equal ones, that in an earlier backup
// comes first, because it needs no transfer.
func (b *Backups) snapshotCopies(ctx context.Context) []snapshotCopy {
	newestFirst := func(a, b snapshotCopy) int { return b.GetAt().AsTime().Compare(a.GetAt().AsTime()) }
	var mu sync.Mutex
	var wg sync.WaitGroup
	var found []snapshotCopy
	for _, h := range b.hosts(ctx) {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, listTimeout)
			defer cancel()
			resp, _ := h.client.ListSnapshots(ctx, &agentv1.ListSnapshotsRequest{}) // the next check asks again
			mu.Lock()
			defer mu.Unlock()
			for _, snap := range resp.GetSnapshots() {
				snap.Host, snap.Path = "", ""
				found = append(found, snapshotCopy{snap, h.name, func(ctx context.Context) (io.ReadCloser, k3s.Secret, error) { return h.getSnapshot(ctx, snap) }})
			}
		})
	}
	wg.Wait()
	slices.SortFunc(found, newestFirst)
	found = append(b.carried(ctx), found[:min(len(found), triedCopies)]...)
	slices.SortStableFunc(found, newestFirst)
	return found
}

func (h host) getSnapshot(ctx context.Context, snap *homelabv1.Snapshot) (io.ReadCloser, k3s.Secret, error) {
	stream, err := h.client.GetSnapshot(ctx, &agentv1.GetSnapshotRequest{Sha256: snap.GetSha256()})
	if err != nil {
		return nil, k3s.Secret{}, err
	}
	head, err := stream.Recv()
	return rpc.ReadChunks(stream.Recv, nil), k3s.NewSecret(string(head.GetToken())), err
}

// carried returns the snapshots in the controller's own backups, from the newest backup on.
func (b *Backups) carried(ctx context.Context) (all []snapshotCopy) {
	files, _ := b.own.List(ctx)
	for _, file := range files {
		f, err := b.own.Get(ctx, file.Name)
		if err != nil {
			continue
		}
		c, err := backup.Peek(f, b.cfg.Key)
		_ = f.Close()
		if err != nil || c.Snapshot == nil {
			continue
		}
		all = append(all, snapshotCopy{c.Snapshot, file.Name, func(ctx context.Context) (io.ReadCloser, k3s.Secret, error) {
			r, w := io.Pipe()
			go func() { w.CloseWithError(b.readOwn(ctx, file.Name, w)) }() // closing r ends it
			return r, c.Token, nil
		}})
	}
	return all
}

// Snapshots returns the etcd snapshots in the controller's own backups, except those with a name in onHosts.
func (b *Backups) Snapshots(ctx context.Context, onHosts []*homelabv1.Snapshot) (only []*homelabv1.Snapshot) {
	listed := map[string]bool{}
	for _, snap := range onHosts {
		listed[snap.GetName()] = true
	}
	for _, c := range b.carried(ctx) {
		if !listed[c.GetName()] {
			listed[c.GetName()] = true
			snap := proto.CloneOf(c.Snapshot)
			snap.Host, snap.Path = InBackup, filepath.Join(b.cfg.Dir, c.origin)
			only = append(only, snap)
		}
	}
	return only
}

// Unpack copies an etcd snapshot with its token from the controller's backups to one of the hosts.
func (b *Backups) Unpack(ctx context.Context, snap *homelabv1.Snapshot, hosts []string) error {
	err := errdefs.Errorf(errdefs.ErrUnavailable, "no host of the Spec answers; see: hlctl hosts")
	for _, c := range b.carried(ctx) {
		for _, h := range b.hosts(ctx) {
			if c.GetSha256() != snap.GetSha256() || !slices.Contains(hosts, h.name) {
				continue
			}
			if err = h.putSnapshot(ctx, c); err == nil {
				return nil
			}
			err = h.blame(err)
		}
	}
	return fmt.Errorf("nothing was done: snapshot %s is only in a backup, and cannot be copied to a host: %w", snap.GetName(), err)
}

func (h host) putSnapshot(ctx context.Context, from snapshotCopy) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout(from.GetBytes()))
	defer cancel()
	data, token, err := from.open(ctx)
	if err != nil {
		return err
	}
	defer data.Close()
	stream, err := h.client.PutSnapshot(ctx)
	if err != nil {
		return err
	}
	head := &agentv1.PutSnapshotRequest{Snapshot: from.Snapshot, Token: []byte(token.Reveal())}
	return rpc.Upload(stream, head, data, func(data []byte) *agentv1.PutSnapshotRequest { return &agentv1.PutSnapshotRequest{Data: data} })
}
