package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/backup"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// pendingRestore is a backup that hlctl recover has put into the state folder. The file stays there until its records are in the
// store, so an interrupted start imports it again.
type pendingRestore struct {
	file     string
	contents backup.Contents
}

// importBackup fills the store from that backup. It returns nil if there is none.
func (c *Controller) importBackup(ctx context.Context) (*pendingRestore, error) {
	_, err := os.Stat(filepath.Join(c.cfg.State, backup.RecoveredFile))
	c.Fleet.Recovered = err == nil

	r := &pendingRestore{file: filepath.Join(c.cfg.State, backup.RestoreFile)}
	f, err := os.Open(r.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil //nolint:nilnil // there is nothing to restore
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	if r.contents, err = backup.Read(f, c.Signer.Key, nil); err != nil {
		return nil, remediation.Errorf("the backup %s: %w\n  %s", r.file, err, c.cfg.repairHint())
	}
	if err := c.Store.Import(ctx, r.contents.Records); err != nil {
		return nil, fmt.Errorf("import %s: %w", r.file, err)
	}

	if err := c.markRecovered(ctx); err != nil {
		return nil, err
	}
	if err := c.markStale(ctx); err != nil {
		return nil, err
	}

	// The gossip keys in the state folder come from the agents, and may be newer than the backup.
	return r, c.Store.Trust.PutKeyRing(ctx, nil)
}

// markRecovered makes heal wait for a person's apply. The Specs may have changed since the backup.
func (c *Controller) markRecovered(ctx context.Context) error {
	all, err := c.Store.Specs.All(ctx)
	for _, one := range all.Applied {
		one.Recovered = true
		one.DiscardedFor = ""
		if err == nil {
			err = c.Store.Specs.Put(ctx, nil, one)
		}
	}
	return err
}

// markStale marks the records of guests and clusters as stale, so that observations override them.
func (c *Controller) markStale(ctx context.Context) error {
	guests, err := c.Store.Guests.All(ctx)
	if err != nil {
		return err
	}
	for name := range guests {
		if _, _, err := c.Store.Guests.Write(ctx, nil, records.MarkRestored(name)); err != nil {
			return err
		}
	}

	all, err := c.Store.Specs.All(ctx)
	if err != nil {
		return err
	}
	for _, one := range all.Applied {
		cluster, err := c.Store.Cluster.Get(ctx, one.ID)
		if cluster != nil {
			cluster.Stale = true
			err = c.Store.Cluster.Put(ctx, nil, one.ID, cluster)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// finishRestore revokes the earlier controllers, and keeps the backup as this controller's newest.
func (c *Controller) finishRestore(ctx context.Context, r *pendingRestore) error {
	if r == nil {
		return nil
	}
	if err := c.authority.RevokeOtherControllers(ctx); err != nil {
		return err
	}

	status, err := c.Store.Backups.Get(ctx)
	if err != nil {
		return err
	}
	dir := c.cfg.backupDir()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	name := backup.Name{Fleet: c.Name, At: r.contents.Written, Series: cmp.Or(status.Series, backup.NewSeries())}
	if err := os.Rename(r.file, filepath.Join(dir, name.String())); err != nil {
		return err
	}

	c.Log.Info("records restored from a backup", "written", r.contents.Written, "by", r.contents.Controller)
	return errors.Join(durable.Sync(dir), durable.Sync(c.cfg.State))
}
