package cluster

import (
	"context"
	"slices"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/pods"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/remediation"
)

// halt stops and disables k3s in the guest, and verifies that it has stopped. In a cluster of two
// servers, the server leaves etcd first. A server also releases the virtual IP. Then the application pods are stopped.
func (s *Steps) halt(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	sh, err := s.Guests.Open(ctx, req.GetWant())
	if err != nil {
		return nil, err
	}
	defer sh.Close()

	running, err := rolesNotHalted(ctx, sh)
	if err != nil {
		return nil, err
	}
	node := pods.NewNode(sh, e, "halting")
	if len(running) > 0 {
		node.SavePriorities(ctx)
	}
	if req.GetStep().GetLeavesFirst() && slices.Contains(running, k3s.Server) {
		if err := leaveEtcdBeforeStop(ctx, sh, e); err != nil {
			return nil, err
		}
	}

	for _, role := range running {
		e.Progress("halting", "stopping "+role.Unit())
		stopped, err := stopUnit(ctx, sh, role, e)
		switch {
		case err != nil:
			return nil, err
		case !stopped.Stopped:
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "%s did not stop: %s; %v",
				role.Unit(), stopped.Reason, remediation.InGuest(req.GetStep().GetGuest(), "to see why", "sudo systemctl status "+role.Unit()))
		}
	}

	if err := releaseVIP(ctx, sh, e); err != nil {
		return nil, err
	}
	if err := node.StopApplications(ctx); err != nil {
		return nil, err
	}
	if len(running) == 0 {
		return step.Done(false, "k3s is stopped and disabled"), nil
	}

	left, err := rolesNotHalted(ctx, sh)
	if err != nil {
		return nil, err
	}
	if len(left) > 0 {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "%s is still active or enabled; %v",
			left[0].Unit(), remediation.InGuest(req.GetStep().GetGuest(), "to see why", "sudo systemctl status "+left[0].Unit()))
	}
	return step.Done(true, "stopped and disabled k3s"), nil
}

// stopUnit stops and disables the unit of a role.
func stopUnit(ctx context.Context, sh *guest.Shell, role k3s.Role, e step.Emit) (stopped k3s.StopResult, err error) {
	err = e.Call(step.CallGuest, []string{"stop", role.Unit()}, func() (int, error) {
		res, err := sh.Run(ctx, k3s.StopScript(role), nil)
		stopped = k3s.ParseStopResult(res.Stdout, false)
		return res.Exit, err
	})
	return stopped, err
}

// rolesNotHalted returns the roles whose unit runs, or would start at the next boot.
func rolesNotHalted(ctx context.Context, sh *guest.Shell) ([]k3s.Role, error) {
	res, err := sh.Run(ctx, k3s.UnitsScript, nil)
	if err != nil {
		return nil, err
	}

	var out []k3s.Role
	for _, role := range []k3s.Role{k3s.Server, k3s.Agent} {
		u, err := k3s.ParseUnits(res.Stdout, role)
		if err != nil {
			return nil, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
		}
		if !u.IsStoppedAndDisabled() {
			out = append(out, role)
		}
	}
	return out, nil
}
