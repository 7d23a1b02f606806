package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

// soakCheckLimit is the timeout of one health check during a soak.
const soakCheckLimit = 10 * time.Second

// soak verifies that a guest stays healthy for the whole soak time. It fails early if the guest
// becomes unhealthy, so that the run does not touch the next guest.
func (s *Steps) soak(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	want, need := req.GetWant(), req.GetSoak().AsDuration()
	j := &joining{s: s, e: e, want: want, k3s: req.GetK3S(), role: roleOf(req.GetK3S())}
	defer func() {
		if j.sh != nil {
			_ = j.sh.Close()
		}
	}()
	if err := j.awaitSoak(ctx, need); err != nil {
		return nil, err
	}
	if need == 0 {
		return step.Done(false, "is healthy"), nil
	}
	return step.Done(false, "stayed healthy for %s", need), nil
}

// awaitSoak waits until the guest has been continuously healthy for need.
func (j *joining) awaitSoak(ctx context.Context, need time.Duration) error {
	var healthySince, unhealthySince time.Time
	j.started, j.starts = time.Time{}, 0
	return j.e.Wait(ctx, step.Waiting{Phase: "soaking", Limit: need + action.Slack/2, Check: func(ctx context.Context) (bool, string, error) {
		why, err := j.s.unhealthy(ctx, j)
		now := time.Now()
		overdue := why != "" && !unhealthySince.IsZero() && now.Sub(unhealthySince) > j.s.SoakGrace
		switch {
		case err != nil:
			return false, "", err
		case j.starts > 1, overdue && j.ended(ctx):
			return false, "", errdefs.Errorf(errdefs.ErrRefused, "it did not stay healthy: k3s ended: %w", j.whyEnded(ctx))
		case why == "":
			unhealthySince = time.Time{}
			if healthySince.IsZero() {
				healthySince = now
			}
			return now.Sub(healthySince) >= need, fmt.Sprintf("healthy for %s of %s", now.Sub(healthySince).Round(time.Second), need), nil
		case unhealthySince.IsZero():
			healthySince, unhealthySince = time.Time{}, now
		case overdue:
			return false, "", errdefs.Errorf(errdefs.ErrRefused, "it did not stay healthy: %s; see hlctl why %s", why, j.want.GetIdentity().GetGuest())
		}
		return false, why, nil
	}, Overdue: func(text string) error {
		return errdefs.Errorf(errdefs.ErrUnavailable, "it was not healthy for %s without a break: %s", need, text)
	}})
}

// ended reports whether k3s is known not to run. systemd pauses for about as long as SoakGrace before it starts k3s again.
func (j *joining) ended(ctx context.Context) bool {
	if j.role == "" || j.sh == nil {
		return false
	}
	life, err := j.process(ctx)
	return err == nil && !life.Active
}

// unhealthy returns why the guest is unhealthy, or "" if it is healthy. A guest that cannot be
// checked counts as unhealthy, so the next guest waits. An error means that waiting will not help.
func (s *Steps) unhealthy(ctx context.Context, j *joining) (why string, err error) {
	ctx, cancel := context.WithTimeout(ctx, soakCheckLimit)
	defer cancel()
	vm, err := s.Guests.VMNow(ctx, j.want.GetIdentity())
	switch {
	case errors.Is(err, errdefs.ErrUnavailable):
		return err.Error(), nil
	case err != nil:
		return "", err
	case vm.GetPower() != homelabv1.Power_POWER_RUNNING:
		return "VM " + fmt.Sprint(vm.GetVmid()) + " is " + guest.PowerText(vm), nil
	}
	broken := j.sh == nil
	if !broken {
		_, err := j.sh.Run(ctx, ":", nil)
		broken = err != nil
	}
	if broken {
		if err := j.reconnect(ctx); err != nil {
			return err.Error(), nil
		}
	}
	if j.role == "" {
		return "", nil
	}
	missing, err := j.member(ctx, false)
	if errors.Is(err, errdefs.ErrUnavailable) {
		return err.Error(), nil
	}
	return missing, err
}
