package controller

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/homeiac/homelab/internal/daemon/metrics"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

// metricsRetryInterval is the pause between attempts to open the address of the metrics.
const metricsRetryInterval = time.Minute

// listenForScrapes returns the function that serves the metrics. If their address cannot be opened, as may happen on a new
// host, that function keeps trying: no guest depends on them, and Prometheus reports their absence.
func (c *Controller) listenForScrapes(ctx context.Context) (serve func(context.Context) error, err error) {
	server, err := metrics.Listen(ctx, c.cfg.Metrics, c.creds, c.Log, c.metrics)
	if _, closed := errors.AsType[*net.OpError](err); !closed {
		return server.Run, err
	}
	c.Log.Error("metrics are not served", "error", err)
	return func(ctx context.Context) error {
		for sleep.For(ctx, metricsRetryInterval) {
			if server, err := metrics.Listen(ctx, c.cfg.Metrics, c.creds, c.Log, c.metrics); err == nil {
				return server.Run(ctx)
			}
		}
		return nil
	}, nil
}
