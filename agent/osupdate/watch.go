package osupdate

import (
	"context"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// HostPackages returns the host's packages for an observation, or nil. It starts no process, and does not wait.
func (u *Updater) HostPackages(bootID string) *homelabv1.Packages {
	return u.cachedPackages(u.hostMachine(), bootID)
}

// GuestPackages is HostPackages for a guest. Watch reads the guest over sh, the SSH connection of the observation.
func (u *Updater) GuestPackages(want *homelabv1.GuestWant, bootID string, sh *guest.Shell) *homelabv1.Packages {
	m := u.guestMachine(want)
	m.shell = borrowedShell{sh}
	return u.cachedPackages(m, bootID)
}

func (u *Updater) cachedPackages(m *machine, bootID string) *homelabv1.Packages {
	if bootID == "" {
		return nil
	}
	p, due := u.cache.get(m.key, bootID, m.stamp(), time.Now())
	if due {
		select {
		case u.due <- m:
		default:
			u.cache.release(m.key, time.Time{})
		}
	}
	return p
}

// Watch reads the packages that observations found outdated, one machine at a time, until ctx ends.
func (u *Updater) Watch(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case m := <-u.due:
			began := time.Now()
			_, err := u.readPackages(ctx, m, false)
			pause := restFactor * time.Since(began)
			if err != nil {
				pause = retryPause // an Inspect reports the cause
			}
			u.cache.release(m.key, time.Now().Add(pause))
		}
	}
}
