package controller

import (
	"context"

	"github.com/homeiac/homelab/internal/daemon"
)

// feedWatchdog feeds systemd's watchdog until ctx ends. Before each feed, it takes the mutexes that all calls
// share, so a deadlocked controller is restarted. It does not wait for a host or the store, because the controller
// is not at fault when they do not respond.
func (c *Controller) feedWatchdog(ctx context.Context, supervisor *daemon.Supervisor) error {
	beat, stop := supervisor.WatchdogTicks()
	defer stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-beat:
			c.IsBusy("")
			c.Observer.All()
			supervisor.FeedWatchdog()
		}
	}
}
