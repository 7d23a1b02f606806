package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// soakCheckTimeout is the timeout of one health check during a soak.
const soakCheckTimeout = 10 * time.Second

// soak verifies that a guest stays healthy for the whole soak time. It fails early if the guest
// becomes unhealthy, so that the run does not touch the next guest.
func (s *Steps) soak(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	need := req.GetSoak().AsDuration()
	c := &nodeCheck{k3sUnit: s.newUnit(req, e, "soaking"), k3s: req.GetK3S(), keepsVersion: true}
	defer c.close()
	if err := c.soak(ctx, need, s.SoakGrace); err != nil {
		return nil, err
	}
	if need == 0 {
		return step.Done(false, "is healthy"), nil
	}
	return step.Done(false, "stayed healthy for %s", need), nil
}

// soak waits until the guest has been continuously healthy for need. grace is Steps.SoakGrace. Time in which the
// guest or the cluster does not answer counts neither for the guest nor against it.
func (c *nodeCheck) soak(ctx context.Context, need, grace time.Duration) error {
	var healthySince, unhealthySince, checked time.Time
	c.started = time.Time{}
	c.starts = 0
	return c.e.Wait(ctx, step.Condition{Phase: "soaking", Timeout: need + wait.UnreachableTimeout, Check: func(ctx context.Context) (bool, string, error) {
		why, err := c.whyUnhealthy(ctx)
		if errors.Is(err, errdefs.ErrUnavailable) {
			c.unreachable = errdefs.IsUnknown(err)
			why, err = err.Error(), nil
		}
		now := time.Now()
		sinceCheck := now.Sub(checked)
		checked = now

		overdue := why != "" && !unhealthySince.IsZero() && now.Sub(unhealthySince) > grace
		switch {
		case err != nil:
			return false, "", err
		case c.starts > 1, overdue && c.hasExited(ctx):
			return false, "", errdefs.Errorf(errdefs.ErrRefused, "the guest did not stay healthy, because k3s exited: %w", c.exitError(ctx))
		case why == "":
			unhealthySince = time.Time{}
			if healthySince.IsZero() {
				healthySince = now
			}
			healthyFor := now.Sub(healthySince)
			return healthyFor >= need, fmt.Sprintf("healthy for %s of %s", healthyFor.Round(time.Second), need), nil
		case c.unreachable && !c.hasExited(ctx):
			if !healthySince.IsZero() {
				healthySince = healthySince.Add(sinceCheck)
			}
			unhealthySince = time.Time{}
		case unhealthySince.IsZero():
			healthySince = time.Time{}
			unhealthySince = now
		case overdue:
			return false, "", errdefs.Errorf(errdefs.ErrRefused, "the guest did not stay healthy: %s; %v", why, remediation.Why.See(c.guestName()))
		}
		return false, why, nil
	}, Soon: func() bool {
		return !c.unreachable && !healthySince.IsZero() && time.Since(healthySince) > need-step.LastPoll
	}, OnTimeout: func(text string) error {
		return errdefs.Errorf(errdefs.ErrUnavailable, "the guest was not continuously healthy for %s: %s", need, text)
	}})
}

// whyUnhealthy returns why the guest is unhealthy, or "" if it is healthy. An error other than
// ErrUnavailable means that waiting will not help.
func (c *nodeCheck) whyUnhealthy(ctx context.Context) (why string, err error) {
	ctx, cancel := context.WithTimeout(ctx, soakCheckTimeout)
	defer cancel()

	c.unreachable = false
	vm, err := c.guests.VMNow(ctx, c.want.GetIdentity())
	switch {
	case errors.Is(err, errdefs.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		return "", errdefs.Unknownf("%w", err)
	case err != nil:
		return "", err
	case guest.IsOff(vm):
		return "VM " + fmt.Sprint(vm.GetVmid()) + " is " + guest.PowerText(vm), nil
	}

	broken := c.sh == nil || c.cannotReachEtcd() // SSH may only have been late
	if !broken {
		_, err := c.sh.Run(ctx, ":", nil)
		broken = err != nil
	}
	if broken {
		if err := c.connect(ctx); err != nil {
			return "", errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
		}
	}

	if c.role == "" {
		return "", nil
	}
	return c.whyNotReady(ctx, false)
}
