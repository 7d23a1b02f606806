package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/pods"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
)

// minRetryTime is the minimum time that must remain to start a second attempt.
const minRetryTime = 30 * time.Second

// install writes k3s's files and runs the install script. It first retries with the data that an
// earlier attempt left. If that fails, and the guest was a learner (since removed from etcd) or
// logs that the cluster removed it, install cleans the guest and joins once
// more. It never cleans a guest that has finished a join or that starts the cluster, because its data
// may be the cluster's only copy.
func (j *joiner) install(ctx context.Context, p k3s.Probe) error {
	j.installer.newNode = !j.marker.joined
	for attempt := 1; ; attempt++ {
		if err := j.writeFiles(ctx, p); err != nil {
			return err
		}
		if j.from != nil {
			if err := j.restoreData(ctx); err != nil {
				return err
			}
		}
		failure, err := j.installer.runScript(ctx, k3s.StartByScript)
		if err == nil {
			return nil
		}

		failedAsLearner := j.marker.learner && failure.Kind != ""
		spent := failure.Kind == k3s.FailureRemoved || failedAsLearner
		if !spent || j.marker.joined || j.init {
			return j.abortJoin(ctx, err)
		}
		if cerr := j.removeLeftovers(ctx, j.role); cerr != nil {
			return errors.Join(err, cerr)
		}
		if attempt > 1 || time.Until(j.installer.deadline) < minRetryTime {
			return err
		}
	}
}

// writeFiles writes all files before the install script runs, so that the script's command line
// needs only the role.
func (j *joiner) writeFiles(ctx context.Context, p k3s.Probe) error {
	config, err := j.renderConfig(ctx, p)
	if err != nil {
		return err
	}
	script, err := j.installer.sources.fetchInstallScript(ctx)
	if err != nil {
		return err
	}
	token, err := j.tokenText(ctx)
	if err != nil {
		return err
	}

	j.progress("writing the k3s configuration")
	if !j.marker.began {
		if err := j.marker.write(ctx, ""); err != nil {
			return err
		}
	}
	if err := j.installer.copyFiles(ctx); err != nil {
		return err
	}
	if err := j.writeConfigFile(ctx, k3s.ConfigPath, config); err != nil {
		return err
	}
	if len(j.returningTaints) > 0 {
		if err := j.writeFile(ctx, "config", k3s.ReturningConfigPath, 0o600, strings.NewReader(k3s.ReturningConfig(j.returningTaints))); err != nil {
			return err
		}
	}

	// Only an update may remove an object from a manifest, because no other step lists what it deletes.
	_, losses, err := manifestLosses(ctx, j.k3sUnit, j.k3s)
	if err != nil {
		return err
	}
	registries, err := j.findOwnRegistries(ctx)
	if err != nil {
		return err
	}
	if err := j.installer.writeExtraFiles(ctx, append(losses.Files, registries...)); err != nil {
		return err
	}
	guest.AddStartHooks(ctx, j.sh, j.role, j.e)
	if err := j.setPodResolvers(ctx); err != nil {
		return err
	}

	if !token.IsZero() {
		if err := j.writeToken(ctx, token); err != nil {
			return err
		}
	}
	if err := j.acceptAgentToken(ctx); err != nil {
		return err
	}

	if guest.IsAdopted(j.want.GetIdentity()) {
		if err := j.run(ctx, "config", k3s.MarkManagedScript); err != nil {
			return err
		}
	}
	return j.writeFile(ctx, "script", k3s.ScriptPath, 0o700, bytes.NewReader(script))
}

// setPodResolvers gives pods the Spec's DNS servers, without those that DHCP or a router adds. An adopted guest keeps its own
// servers until the Spec changes them.
func (j *joiner) setPodResolvers(ctx context.Context) error {
	servers := j.want.GetHardware().GetDns()
	if len(servers) == 0 || guest.IsAdopted(j.want.GetIdentity()) {
		return nil
	}
	return guest.SetPodResolvers(ctx, j.sh, servers)
}

// tokenText returns the content for the token file; an empty value leaves the file unchanged. The
// first server gets a random password only once, because k3s encrypts its bootstrap data with it.
func (j *joiner) tokenText(ctx context.Context) (k3s.Secret, error) {
	if !j.init || j.from != nil {
		return j.token, nil
	}
	res, err := j.sh.Run(ctx, "test -s "+k3s.TokenPath, nil)
	switch {
	case err != nil:
		return k3s.Secret{}, err
	case res.Exit == 0:
		return k3s.Secret{}, nil
	case res.Exit == 1:
		return k3s.NewSecret(rand.Text()), nil
	}
	return k3s.Secret{}, errdefs.Errorf(errdefs.ErrUnavailable, "%w", res.Check("look for "+k3s.TokenPath))
}

// abortJoin stops the k3s unit after a failed join, and returns the failure. It leaves an etcd voter
// running, because the cluster would lose that vote.
func (j *joiner) abortJoin(ctx context.Context, cause error) error {
	if !needsRollback(ctx, cause) {
		return cause
	}
	ctx, cancel := beginRollback(ctx)
	defer cancel()

	voter, known := j.isVoter(ctx)
	if j.cannotReachEtcd() {
		return fmt.Errorf("%w; k3s is left running, because this server may count towards the etcd quorum", cause)
	}
	if voter {
		return fmt.Errorf("%w; k3s is left running, because this server counts towards the etcd quorum", cause)
	}

	var stopped k3s.StopResult
	err := j.retryWhileUnknown(ctx, func(ctx context.Context) (err error) {
		stopped, err = stopUnit(ctx, j.sh, j.role, j.e)
		return err
	})
	switch {
	case err != nil:
		return fmt.Errorf("%w; k3s could not be stopped: %w", cause, err)
	case !stopped.Stopped:
		return fmt.Errorf("%w; k3s did not stop: %s", cause, stopped.Reason)
	}

	if known && !j.marker.joined {
		// Record that the guest was only a learner. Its data is useless once etcd has removed it.
		if err := j.marker.write(ctx, asLearner); err != nil {
			return fmt.Errorf("%w; k3s was stopped; %w", cause, err)
		}
	}
	return fmt.Errorf("%w; k3s was stopped", cause)
}

// removeLeftovers removes the remains of a node that the cluster has removed, or of an older k3s without
// valuable data.
func (j *joiner) removeLeftovers(ctx context.Context, role k3s.Role) error {
	j.progress("cleaning up after an earlier attempt")
	if _, err := j.sh.Run(ctx, k3s.StopUnitsScript, nil); err != nil {
		return err
	}
	if err := pods.NewNode(j.sh, j.e, "joining").StopAll(ctx); err != nil {
		return err
	}

	script := k3s.CleanScript
	if j.installer.keptInstallation {
		script = k3s.RemoveStateScript
	}
	j.marker.began = false
	j.marker.learner = false
	return runRemoval(ctx, j.session, role, script)
}

// RemoveLearner removes the etcd learner that another guest's failed join left behind. It works
// through a healthy server on this host.
func (s *Steps) RemoveLearner(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	u, err := url.Parse(req.GetK3S().GetServerUrl())
	if err != nil || u.Hostname() == "" {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "step %s names no address of the guest whose failed join is cleaned up", req.GetStep().GetId())
	}

	sh, err := s.Guests.Open(ctx, req.GetWant())
	if err != nil {
		return nil, err
	}
	defer sh.Close()

	removed, err := removeLearners(ctx, sh, u.Hostname(), e)
	if err != nil {
		return nil, err
	}
	if len(removed) == 0 {
		return step.Done(false, "%s has no learner in etcd", req.GetStep().GetGuest()), nil
	}
	return step.Done(true, "removed learner %s", strings.Join(removed, ", ")), nil
}
