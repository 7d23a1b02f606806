package agent

import (
	"context"
	"errors"
	"time"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// driverRetryInterval is the retry interval for a driver that does not answer.
const driverRetryInterval = 200 * time.Millisecond

var errShuttingDown = errors.New("the host agent is shutting down")

// observer is the part of a driver that the readiness check needs.
type observer interface {
	WaitUp(ctx context.Context) error
	Observe(ctx context.Context, fresh bool) (*driverv1.ObserveResponse, error)
}

// awaitDriver waits for the driver's first observation, and reports whether it came before ctx ended.
// Its content does not matter: without pve-cluster the driver sees nothing, and the controller must
// learn that too.
func awaitDriver(ctx context.Context, d observer) bool {
	var err error
	wait.Until(ctx, driverRetryInterval, wait.Forever, func() bool {
		if err = d.WaitUp(ctx); err != nil {
			return true
		}
		_, err = d.Observe(ctx, false)
		return err == nil
	})
	return err == nil
}

// withShutdownCancel returns a child of ctx that is also canceled when the agent shuts down.
func (s *runningSteps) withShutdownCancel(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-s.shuttingDown:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// isShuttingDown reports whether the agent is shutting down.
func (s *runningSteps) isShuttingDown() bool {
	select {
	case <-s.shuttingDown:
		return true
	default:
		return false
	}
}
