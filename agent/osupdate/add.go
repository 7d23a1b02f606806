package osupdate

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/step"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/guestos/packages"
)

// AddPackages installs packages in a running guest. It first finishes an interrupted installation, and removes no package.
func (u *Updater) AddPackages(ctx context.Context, want *homelabv1.GuestWant, names []string, e step.Emit) error {
	m := u.guestMachine(want)
	defer m.shell.close()
	defer u.cache.suspendReadings(m.key)()

	if _, err := m.awaitJob(ctx, e); err != nil {
		return err
	}
	if _, err := u.readWhenUnlocked(ctx, m, false, e); err != nil {
		return err
	}

	lists, err := u.refreshLists(ctx, m)
	if err != nil {
		return err
	}
	if lists.Failure != "" {
		return errors.New(lists.Failure)
	}

	err = m.startJob(ctx, packages.Add, strings.Join(names, " "), packages.AddScript(names, m.proxy), e)
	u.cache.invalidate(m.key, time.Now())
	return err
}
