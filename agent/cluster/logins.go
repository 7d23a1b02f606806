package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	// maxLoginAge is how long observations reuse one SSH connection. A login takes seconds on a slow
	// guest, and writes to its journal. The price is that a guest that stops accepting new logins
	// is noticed up to this much later.
	maxLoginAge = 10 * time.Minute
	// loginGrace is how long a replaced connection stays open for the observations that still use
	// it.
	loginGrace = 2 * slowCheckTimeout
)

// loginCache caches the SSH connections for observations. The zero value is ready to use.
type loginCache struct {
	mu     sync.Mutex
	byUUID map[string]*login // by the VM's uuid
}

type login struct {
	sh         *guest.Shell
	target     string
	at         time.Time
	closeTimer *time.Timer
}

// open returns a cached or new connection to a guest. The connection closes itself when it expires.
func (l *loginCache) open(ctx context.Context, id *homelabv1.Identity, t guest.Target) (*guest.Shell, error) {
	target := fmt.Sprint(t.User, t.Addresses, t.HostKeys)
	l.mu.Lock()
	last := l.byUUID[id.GetUuid()]
	l.mu.Unlock()
	if last != nil && last.target == target && time.Since(last.at) < maxLoginAge && last.sh.Conn().IsAlive() {
		return last.sh, nil
	}

	sh, err := guest.Open(ctx, t, nil, nil, guest.Identity{})
	if err != nil {
		l.replace(id, nil)
		return nil, err
	}

	sh.EnableReuse()
	closes := time.AfterFunc(maxLoginAge+loginGrace, func() { _ = sh.Close() })
	l.replace(id, &login{sh: sh, target: target, at: time.Now(), closeTimer: closes})
	return sh, nil
}

// replace sets the guest's cached connection to next, which may be nil.
func (l *loginCache) replace(id *homelabv1.Identity, next *login) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := l.byUUID[id.GetUuid()]; last != nil {
		last.closeTimer.Reset(loginGrace)
	}
	if l.byUUID == nil {
		l.byUUID = map[string]*login{}
	}
	l.byUUID[id.GetUuid()] = next
}
