package cluster

import (
	"context"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/text/redact"
)

// installer puts the files of k3s into a guest and runs the install script, for a join or an update.
type installer struct {
	*k3sUnit
	k3s      *homelabv1.K3SWant
	sources  hostSources
	release  *releaseCopier
	deadline time.Time // deadline from the Spec's timeouts.join
	// installed is true if the guest has the wanted version already.
	installed bool
	// keptInstallation is true if the guest has kept its installation when the cluster's state was removed.
	keptInstallation bool
	// newNode is true if the guest has never finished a join, so that a server may soon wait for its promotion.
	newNode bool
}

func (s *Steps) newInstaller(u *k3sUnit, req *agentv1.RunRequest) *installer {
	return &installer{
		k3sUnit: u, k3s: req.GetK3S(), sources: s.sources(req), release: s.newReleaseCopier(u.session, req),
		deadline: time.Now().Add(action.JoinTimeout(u.want)),
	}
}

// timeForChecks returns how long a node may take to become healthy after the install script.
func (i *installer) timeForChecks() time.Duration {
	return max(time.Until(i.deadline), i.reservedTime())
}

// reservedTime returns the part of the join timeout that is set aside for diagnosing a failure and for
// the checks after the install script.
func (i *installer) reservedTime() time.Duration {
	return min(10*time.Second, action.JoinTimeout(i.want)/5)
}

// copyFiles copies the k3s binary and images into the guest: those of the host's release, and those that the Spec names.
// The binary is last, because a repeated update copies nothing once the binary has the wanted version.
func (i *installer) copyFiles(ctx context.Context) error {
	images := i.k3s.GetImages()
	if err := i.copyFile(ctx, "images", images, path.Join(k3s.ImagesDir, path.Base(images)), 0o644); err != nil {
		return err
	}
	if err := i.release.forEachFile(ctx, i.release.placeFile); err != nil {
		return err
	}
	return i.copyFile(ctx, "binary", i.k3s.GetBinary(), k3s.BinaryPath, 0o755)
}

// writeExtraFiles writes the files that k3s reads besides config.yaml, and removes those that only an
// earlier Spec had. It leaves the paths in stay unchanged.
func (i *installer) writeExtraFiles(ctx context.Context, stay []string) error {
	paths := slices.Clone(stay)
	for _, f := range filesToWrite(i.k3s, stay) {
		var err error
		paths = append(paths, f.GetPath())
		if f.GetSource() != "" {
			err = i.copyFile(ctx, "config", f.GetSource(), f.GetPath(), 0o600)
		} else {
			err = i.writeFile(ctx, "config", f.GetPath(), 0o600, strings.NewReader(f.GetText()))
		}
		if err != nil {
			return err
		}
	}

	_, err := runChecked(ctx, i.sh, "set up the files of k3s", k3s.FilesScript, strings.NewReader(strings.Join(paths, "\n")+k3s.EndOfInput))
	return err
}

// copyFile copies a file from a local path or a URL into the guest.
func (i *installer) copyFile(ctx context.Context, verb, from, to string, mode uint32) error {
	if from == "" {
		return nil
	}
	f, _, err := i.sources.files.Open(ctx, from)
	if err != nil {
		return fmt.Errorf("k3s %s: %w", verb, err)
	}
	defer f.Close()
	i.progress("copying " + path.Base(from) + " into the guest")
	return i.writeFile(ctx, verb, to, mode, f)
}

// runScript runs the install script with its own timeout. The script returns only when k3s is
// ready, so runScript reports progress meanwhile.
func (i *installer) runScript(ctx context.Context, start k3s.Start) (k3s.Failure, error) {
	version, err := k3s.ParseVersion(i.k3s.GetVersion())
	if err != nil {
		return k3s.Failure{}, errdefs.Errorf(errdefs.ErrInvalid, "%w", err)
	}
	timeout := time.Until(i.deadline) - i.reservedTime()
	if timeout < time.Second {
		return k3s.Failure{}, step.TimeoutError("timed out (timeouts.join)")
	}

	skip := i.release.downloadsToSkip()
	if i.installed {
		skip = k3s.SkipAll
	}
	if i.keptInstallation && start == k3s.StartByScript {
		start = k3s.StartBySystemctl
	}
	script := k3s.InstallScript(k3s.Install{
		Role: i.role, Version: version, Timeout: timeout, Skip: skip,
		Releases: i.k3s.GetReleases(), Start: start, Proxy: i.want.GetProxy(), KeepsUnit: i.keptInstallation,
	})

	var in k3s.InstallResult
	err = i.e.Call(step.CallGuest, []string{"install", string(i.role), version.String()}, func() (int, error) {
		res, err := i.runWithProgress(ctx, timeout, script)
		in = k3s.ParseInstall(res.Stdout)
		return max(in.Exit, 0), err
	})
	if err != nil {
		return k3s.Failure{}, err
	}
	if in.Exit == 0 && (in.Active || start == k3s.StartNever) {
		return k3s.Failure{}, nil
	}

	why := k3s.ClassifyFailure(redact.Tail(in.Output)+"\n"+in.Journal, i.failureContext())
	return why, step.WithOutput(i.explainFailure(in, why, timeout), &homelabv1.Evidence{Title: "output of the install script", Text: in.Output})
}

func (i *installer) explainFailure(in k3s.InstallResult, why k3s.Failure, timeout time.Duration) error {
	switch {
	case in.TimedOut:
		return step.Timeoutf("k3s was not ready within %s: %s", timeout.Round(time.Second), why)
	case in.Exit < 0:
		return errdefs.Errorf(errdefs.ErrUnavailable, "%s: %s", in.Reason, why)
	}
	kind := errdefs.ErrUnavailable
	if why.Kind.Permanent() {
		kind = errdefs.ErrRefused // keeps the controller from retrying
	}
	return errdefs.Errorf(kind, "the install script exited with code %d, and the unit %s is %s: %s", in.Exit, i.role.Unit(), in.Unit, why)
}

// runWithProgress runs the install script. Meanwhile it reports the stages of the join, and promotes
// the learner.
func (i *installer) runWithProgress(ctx context.Context, timeout time.Duration, script string) (guest.Result, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var res guest.Result
	var runErr error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		res, runErr = i.sh.Run(ctx, script, nil)
	}()

	var m *etcdMember
	var stage string
	defer func() {
		if m != nil {
			m.close()
		}
	}()
	err := i.e.Wait(ctx, step.Condition{
		Phase: i.phase, Timeout: timeout + i.reservedTime()/2, Wake: ended, Pause: step.ShortPoll,
		Soon: func() bool { return m != nil && stage == stageStarting && i.newNode },
		Check: func(ctx context.Context) (bool, string, error) {
			select {
			case <-ended:
				return true, "", runErr
			default:
				stage = i.advanceJoinStage(ctx, &m)
				return false, stage, nil
			}
		},
		OnTimeout: func(text string) error {
			return errdefs.Errorf(errdefs.ErrUnavailable, "the install script timed out: %s", text)
		},
	})

	cancel()
	<-ended
	return res, err
}

const stageStarting = "installing and starting k3s"

// advanceJoinStage describes what k3s is doing while its install script runs. Once etcd answers as a learner,
// it requests the promotion. It opens *m once, after k3s has written etcd's certificates.
func (i *installer) advanceJoinStage(ctx context.Context, m **etcdMember) string {
	if i.role != k3s.Server || i.sh.Conn() == nil {
		return stageStarting
	}
	if *m == nil {
		var err error
		if *m, err = openEtcd(ctx, i.sh); err != nil {
			return stageStarting
		}
	}

	st, err := (*m).status(ctx)
	if err != nil {
		return stageStarting
	}
	if st.IsLearner {
		u, err := url.Parse(i.k3s.GetServerUrl())
		if err != nil || (*m).promote(ctx, st.Header.GetMemberId(), u.Hostname(), i.e) != nil {
			return "waiting for promotion from etcd learner"
		}
	}
	return "waiting for the k3s API"
}
