package store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// embedStartTimeout bounds the start of the embedded etcd. It takes under 0.1 s; a
// large log after a crash takes longer.
const embedStartTimeout = 30 * time.Second

// startEmbeddedEtcd starts a single etcd member in this process. The member opens no port: the client reaches it by function
// calls.
func (d *db) startEmbeddedEtcd(ctx context.Context, cfg Config) error {
	if cfg.Dir == "" {
		return errdefs.Errorf(errdefs.ErrInvalid, "store: neither a folder nor endpoints are configured")
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return fmt.Errorf("store: %w", err)
	}
	unlock, err := lockDir(cfg.Dir)
	if err != nil {
		return err
	}

	var server *embed.Etcd
	dir := filepath.Join(cfg.Dir, "etcd")
	if !cfg.NoSync {
		err = createEtcd(ctx, dir)
	}
	if err == nil {
		server, err = startEtcd(ctx, dir, cfg.NoSync)
	}
	if err != nil {
		unlock()
		return err
	}

	d.client = v3client.New(server.Server)
	d.stop = func() {
		server.Close()
		unlock()
	}

	// Only this process can use the embedded etcd, so any lock in it was left by a process that was killed.
	if err := d.deleteKeys(ctx, nil, "free the lock", lockKey, selftestKey); err != nil {
		d.close()
		return err
	}
	return nil
}

// createEtcd creates etcd's folder, unless it exists. It works under another name, because an etcd whose first start was
// interrupted has no member, and never becomes ready.
func createEtcd(ctx context.Context, dir string) error {
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	fresh := dir + ".new"
	if err := os.RemoveAll(fresh); err != nil {
		return fmt.Errorf("store: %w", err)
	}
	server, err := startEtcd(ctx, fresh, false)
	if err != nil {
		return err
	}
	server.Close()

	if err := os.Rename(fresh, dir); err != nil {
		return fmt.Errorf("store: %w", err)
	}
	return durable.Sync(filepath.Dir(dir))
}

func startEtcd(ctx context.Context, dir string, noSync bool) (*embed.Etcd, error) {
	c := embed.NewConfig()
	c.Name = "controller"
	c.Dir = dir

	// The address is only a name within etcd's own records.
	nowhere := url.URL{Scheme: "http", Host: "127.0.0.1:1"}
	c.ListenPeerUrls = nil
	c.ListenClientUrls = nil
	c.AdvertisePeerUrls = []url.URL{nowhere}
	c.AdvertiseClientUrls = []url.URL{nowhere}
	c.InitialCluster = c.InitialClusterFromName(c.Name)

	// Even a single member waits for an election, which takes up to five ticks at each start. Each tick wakes the
	// process, so only tests get short ones.
	c.TickMs = 100
	c.SnapshotCount = 10_000
	if noSync {
		c.TickMs = 5
		// etcd panics if an election falls into the replay of over 100 entries, which short ticks make likely.
		c.SnapshotCount = 50
	}
	c.ElectionMs = 5 * c.TickMs // the least that etcd allows

	c.BackendBatchInterval = 5 * time.Second // safe, because the raft log has every write that the database lacks
	c.AutoCompactionMode = embed.CompactorModePeriodic
	c.AutoCompactionRetention = "1h"
	c.MaxRequestBytes = 10 << 20 // the list of a Proxmox Backup Server can have many thousand archives
	c.UnsafeNoFsync = noSync
	c.EnableGRPCGateway = false
	c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop().WithOptions(zap.WithFatalHook(zapcore.WriteThenPanic)))

	if err := awaitUnlockedLog(ctx, dir); err != nil {
		return nil, err
	}
	e, err := checkAndStart(c)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeoutCause(ctx, embedStartTimeout, fmt.Errorf("not ready after %s", embedStartTimeout))
	defer cancel()
	select {
	case <-e.Server.ReadyNotify():
		return e, nil
	case err = <-e.Err():
	case <-e.Server.StopNotify():
		err = fmt.Errorf("etcd stopped unexpectedly")
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	e.Close()
	return nil, fmt.Errorf("store: start etcd in %s: %w", dir, err)
}

// awaitUnlockedLog waits until no file of etcd's log is locked. etcd releases those locks only by closing the files, so a
// forked child keeps them until its exec. If etcd finds a file locked, it panics as it does for a damaged log.
func awaitUnlockedLog(ctx context.Context, dir string) error {
	log := filepath.Join(dir, "member", "wal")
	files, _ := os.ReadDir(log) // checkFiles and etcd report a log that cannot be read
	unlocked := func() bool {
		return !slices.ContainsFunc(files, func(f fs.DirEntry) bool { return isLocked(filepath.Join(log, f.Name())) })
	}

	if !wait.Until(ctx, 10*time.Millisecond, embedStartTimeout, unlocked) {
		return errdefs.Errorf(errdefs.ErrBusy, "store: another process has locked the log in %s; see it with: fuser %s/*", dir, log)
	}
	return nil
}

// isLocked reports whether a file has the kind of lock that etcd uses for its log.
func isLocked(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()

	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}

// checkAndStart starts etcd. It returns a DamagedError for files that etcd cannot use.
func checkAndStart(c *embed.Config) (e *embed.Etcd, err error) {
	var damage error
	defer func() {
		if damage != nil {
			err = &DamagedError{Dir: c.Dir, Cause: damage}
		}
	}()
	defer panicAsError(&damage)

	if err := checkFiles(c.Dir); errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("store: %w", err)
	} else if err != nil {
		return nil, &DamagedError{Dir: c.Dir, Cause: err}
	}

	if e, err = embed.StartEtcd(c); err != nil {
		return nil, fmt.Errorf("store: start etcd in %s: %w", c.Dir, err)
	}
	return e, nil
}

// lockDir keeps a second process out of the folder. etcd itself would wait forever for the lock of its database.
func lockDir(dir string) (unlock func(), err error) {
	name := filepath.Join(dir, "lock")
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close()
		return nil, errdefs.Errorf(errdefs.ErrBusy, "store: %s is in use by another controller process (%w); see it with: fuser %s", dir, err, name)
	}

	return func() {
		// Closing is not enough, because a forked child shares the lock until its exec.
		_ = unix.Flock(int(f.Fd()), unix.LOCK_UN)
		_ = f.Close()
	}, nil
}
