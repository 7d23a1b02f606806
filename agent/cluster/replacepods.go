package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s/workload"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// CheckPodsOfClaims returns ErrRefused if the pods of restored claims cannot be replaced. Otherwise it returns the members of their
// workloads, and those of the other claims. Their claims may have to go back too.
func (s *Steps) CheckPodsOfClaims(
	ctx context.Context, server *homelabv1.GuestWant, files *homelabv1.FileRestore, otherClaims []string,
) ([]*homelabv1.ClaimUser, error) {
	api := &serverAPI{guests: s.Guests, server: server}
	defer api.close()

	c, err := api.readPods(ctx)
	if err != nil {
		return nil, err
	}
	claims := claimsOf(files)
	if why := c.WhyNotReplaceable(claims); why.Exists() {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "%v", why)
	}

	if slices.ContainsFunc(c.Pods, (*workload.Pod).InStatefulSet) {
		err = api.call(ctx, func(ctx context.Context, _ *guest.Shell) error { return addOwners(ctx, api.reader, c) })
	}
	return c.MembersOf(slices.Concat(claims, otherClaims)), err
}

// replacePods deletes the pods of restored claims, which still use the old files. It waits until they are gone, and their successors are Ready.
func (s *Steps) replacePods(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	api := &serverAPI{guests: s.Guests, server: req.GetThrough(), emit: e}
	defer api.close()

	c, err := api.readPods(ctx)
	if err != nil {
		return nil, err
	}
	claims := claimsOf(req.GetStep().GetFiles())
	replacement := c.PlanReplacement(claims)
	if err := api.change(ctx, replacement.Deletions()...); err != nil {
		return nil, err
	}

	awaited := "the k3s API"
	replaced := wait.Until(ctx, time.Second, action.ReplacePodsTimeout, func() bool {
		if c, err := api.readPods(ctx); err == nil {
			awaited = replacement.Awaited(c)
		}
		if awaited != "" {
			e.Progress("replacing pods", "waiting for "+awaited)
		}
		return awaited == ""
	})
	if !replaced {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the files are in place, but the wait for %s has timed out\n%v", awaited,
			remediation.RestoreFiles.To("if the application does not work with these files", append(claims, "--undo")...))
	}
	return step.Done(true, "%s", replacement), nil
}

func (a *serverAPI) readPods(ctx context.Context) (c *workload.Cluster, err error) {
	err = a.call(ctx, func(ctx context.Context, sh *guest.Shell) error {
		if a.reader == nil {
			a.reader = openAPIReader(ctx, sh)
		}
		c, err = readPods(ctx, a.reader, nil)
		return err
	})
	return c, err
}

func claimsOf(files *homelabv1.FileRestore) (claims []string) {
	for _, t := range files.GetTargets() {
		if t.GetClaim() != "" {
			claims = append(claims, t.GetClaim())
		}
	}
	return claims
}
