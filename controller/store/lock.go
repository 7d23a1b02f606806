package store

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
)

const (
	lockKey     = "lock"
	selftestKey = "selftest-lock"
	// lockTTL is how long an external etcd keeps the lock of a controller that died.
	lockTTL = 10 * time.Second
)

// LockHolder describes the holder of the run lock.
type LockHolder struct {
	// By is the caller of the run, such as admin@laptop.
	By string `json:"by"`
	// Controller is the controller that carries out the run.
	Controller string `json:"controller"`
	// Instance differs between two starts of one controller.
	Instance string `json:"life"`
	// Since is when the lock was taken.
	Since time.Time `json:"since"`
}

// ErrLockLost is returned by a write under a lock that is no longer held. Another run may have begun.
var ErrLockLost = errdefs.Errorf(errdefs.ErrBusy, "the run lock was lost, so another run may have started; %v", remediation.Runs.To("to see it"))

// Lock is a key that lasts as long as its holder does: the fleet's lock, or the key of an active run.
type Lock struct {
	db    *db
	key   string
	lease clientv3.LeaseID
	lost  chan struct{}
	stop  context.CancelFunc
	once  sync.Once
}

// LockTable holds the run lock. That of hlctl selftest works the same way, and guards no write.
type LockTable struct {
	db  *db
	key string
}

// Acquire takes the run lock. If the lock is held, it returns ErrBusy with the holder and the time. It takes over a
// lock that an earlier process of this controller left: that process is gone, and agents refuse its late requests
// by their fence.
func (t LockTable) Acquire(ctx context.Context, by string, now time.Time) (*Lock, error) {
	data, err := json.Marshal(t.db.newHolder(by, now))
	if err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	return t.db.holdKey(ctx, t.key, func(l *Lock) error { return l.acquire(ctx, data) })
}

func (d *db) newHolder(by string, now time.Time) LockHolder {
	return LockHolder{By: by, Controller: d.controller, Instance: d.instance, Since: now.UTC()}
}

func (d *db) isEarlierProcess(h LockHolder) bool {
	return h.Controller == d.controller && h.Instance != d.instance
}

// holdKey grants a lease, lets write store the key under it, and keeps the lease alive until Unlock.
func (d *db) holdKey(ctx context.Context, key string, write func(*Lock) error) (*Lock, error) {
	grantCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	lease, err := d.client.Grant(grantCtx, int64(lockTTL/time.Second))
	if err != nil {
		return nil, unavailableError("take the run lock", err)
	}
	l := &Lock{db: d, key: key, lease: lease.ID, lost: make(chan struct{})}
	if err := write(l); err != nil {
		l.revokeLease()
		return nil, err
	}

	keep, stop := context.WithCancel(context.Background())
	l.stop = stop
	alive, err := d.client.KeepAlive(keep, lease.ID)
	if err != nil {
		stop()
		l.revokeLease()
		return nil, unavailableError("keep the run lock", err)
	}

	go func() {
		defer close(l.lost)
		for range alive { // closed when the lease expires or Unlock is called
		}
	}()
	return l, nil
}

// put returns the write of the lock's key.
func (l *Lock) put(data []byte) clientv3.Op {
	return clientv3.OpPut(l.db.key(l.key), string(data), clientv3.WithLease(l.lease))
}

func (l *Lock) acquire(ctx context.Context, data []byte) error {
	for range changeAttempts {
		old, err := l.db.get(ctx, l.key)
		if err != nil {
			return err
		}
		if old.rev != 0 {
			var h LockHolder
			if err := json.Unmarshal(old.data, &h); err != nil {
				return fmt.Errorf("store: the run lock: %w", err)
			}
			if !l.db.isEarlierProcess(h) {
				return busyError(h)
			}
		}

		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		resp, err := l.db.client.Txn(ctx).If(l.db.unchangedCondition(old)).Then(l.put(data)).Commit()
		cancel()
		if err != nil {
			return unavailableError("take the run lock", err)
		}
		if resp.Succeeded {
			return nil
		}
	}
	return errdefs.Errorf(errdefs.ErrBusy, "another run is just starting; try again")
}

func busyError(h LockHolder) error {
	return errdefs.Errorf(errdefs.ErrBusy, "another run is in progress, started by %s at %s (%s); %v",
		h.By, h.Since.Local().Format("15:04:05"), h.Controller, remediation.FollowRun.To("to watch it"))
}

// Holder returns the holder of the run lock. ok is false if the lock is free.
func (t LockTable) Holder(ctx context.Context) (h LockHolder, ok bool, err error) {
	return t.db.getJSON[LockHolder](ctx, t.key)
}

// Lost returns a channel that is closed when the lock is no longer held. The run must then start nothing new.
func (l *Lock) Lost() <-chan struct{} { return l.lost }

// Unlock releases the lock. It may be called more than once.
func (l *Lock) Unlock() {
	l.once.Do(func() {
		l.stop()
		<-l.lost
		l.revokeLease()
	})
}

func (l *Lock) revokeLease() {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	if _, err := l.db.client.Revoke(ctx, l.lease); err != nil && !errors.Is(err, context.Canceled) {
		l.db.log.Warn("run lock not released, it expires by itself", "error", err, "after", lockTTL)
	}
}

// withHeldCondition adds the condition that the lock is held; a nil lock adds none.
func (l *Lock) withHeldCondition(cmps ...clientv3.Cmp) []clientv3.Cmp {
	if l == nil {
		return cmps
	}
	return append(cmps, clientv3.Compare(clientv3.LeaseValue(l.db.key(l.key)), "=", l.lease))
}

func (l *Lock) isLost() bool {
	if l == nil {
		return false
	}
	select {
	case <-l.lost:
		return true
	default:
		return false
	}
}

func newInstanceID() string {
	b := make([]byte, 8)
	_, _ = rand.Read(b) // does not fail since Go 1.24
	return hex.EncodeToString(b)
}
