package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/image"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sleep"
)

const (
	// maxScript is the maximum size of an install script in bytes. The official script has 40 kB.
	maxScript = 1 << 20
	// worthTrying is the minimum time that must remain to start a second attempt.
	worthTrying = 30 * time.Second
)

// reserve returns the part of the join timeout that is set aside for diagnosing a failure and for
// the checks after the install script.
func (j *joining) reserve() time.Duration { return min(10*time.Second, action.JoinTimeout(j.want)/5) }

// install writes k3s's files and runs the install script. It first retries with the data that an
// earlier attempt left. If that fails, and the guest was a learner (since removed from etcd) or
// logs that the cluster removed it, install cleans the guest with k3s's own script and joins once
// more. It never cleans a guest that was a full member or that starts the cluster, because its data
// may be the cluster's only copy.
func (j *joining) install(ctx context.Context, p k3s.Probe) error {
	for attempt := 1; ; attempt++ {
		if err := j.writeFiles(ctx, p); err != nil {
			return err
		}
		if j.from != nil {
			if err := j.restoreData(ctx); err != nil {
				return err
			}
		}
		failure, err := j.runInstall(ctx, true)
		if err == nil {
			return nil
		}
		spent := failure.Kind == k3s.FailureRemoved || j.learner && failure.Kind != ""
		if !spent || j.joined || j.init {
			return j.giveUp(ctx, err)
		}
		if cerr := j.clean(ctx, j.role); cerr != nil {
			return errors.Join(err, cerr)
		}
		if attempt > 1 || time.Until(j.until) < worthTrying {
			return err
		}
	}
}

// writeFiles writes all files before the install script runs, so that the script's command line
// needs only the role.
func (j *joining) writeFiles(ctx context.Context, p k3s.Probe) error {
	config, err := j.config(ctx, p)
	if err != nil {
		return err
	}
	script, err := j.script(ctx)
	if err != nil {
		return err
	}
	token, err := j.tokenText(ctx)
	if err != nil {
		return err
	}
	j.e.Progress(j.phase, "writing k3s's configuration")
	if !j.began {
		if err := j.writeMark(ctx, ""); err != nil {
			return err
		}
	}
	if err := j.copyFiles(ctx); err != nil {
		return err
	}
	if err := j.write(ctx, "config", k3s.ConfigPath, 0o600, bytes.NewReader(config)); err != nil {
		return err
	}
	if err := j.extraFiles(ctx); err != nil {
		return err
	}
	if !token.IsZero() {
		if err := j.write(ctx, "token", k3s.TokenPath, 0o600, strings.NewReader(token.Reveal()+"\n")); err != nil {
			return err
		}
	}
	return j.write(ctx, "script", k3s.ScriptPath, 0o700, bytes.NewReader(script))
}

// copyFiles copies the k3s binary and images into the guest: those of the host's release, and those that the Spec names.
func (j *joining) copyFiles(ctx context.Context) error {
	if err := j.supply(ctx, j.placeFile); err != nil {
		return err
	}
	if err := j.copyFile(ctx, "binary", j.k3s.GetBinary(), k3s.BinaryPath, 0o755); err != nil {
		return err
	}
	images := j.k3s.GetImages()
	return j.copyFile(ctx, "images", images, path.Join(k3s.ImagesDir, path.Base(images)), 0o644)
}

// extraFiles writes the files that k3s reads besides config.yaml, and removes those that only an
// earlier Spec had.
func (j *joining) extraFiles(ctx context.Context) error {
	files, paths, err := j.filesToWrite(ctx)
	if err != nil {
		return err
	}
	for _, f := range files {
		if paths = append(paths, f.GetPath()); f.GetSource() != "" {
			err = j.copyFile(ctx, "config", f.GetSource(), f.GetPath(), 0o600)
		} else {
			err = j.write(ctx, "config", f.GetPath(), 0o600, strings.NewReader(f.GetText()))
		}
		if err != nil {
			return err
		}
	}
	res, err := j.sh.Run(ctx, k3s.FilesScript, strings.NewReader(strings.Join(paths, "\n")+"\n"))
	if err == nil && res.Exit != 0 {
		err = errdefs.Errorf(errdefs.ErrUnavailable, "%w", res.Check("set up the files of k3s"))
	}
	return err
}

// writeMark writes the marker file at markerPath, with more appended.
func (j *joining) writeMark(ctx context.Context, more string) error {
	return j.write(ctx, "config", markerPath, 0o600, strings.NewReader(j.markerText()+more+"\n"))
}

// write puts content into a file of the guest, through standard input.
func (j *joining) write(ctx context.Context, verb, file string, mode uint32, content io.Reader) error {
	return j.e.Call(step.CallGuest, []string{verb, file}, func() (int, error) {
		if j.sh.Conn() == nil {
			return j.writePieces(ctx, file, mode, content)
		}
		return j.feed(ctx, file, k3s.WriteFileScript(file, mode), content)
	})
}

// feed runs a script that writes its standard input into a file.
func (j *joining) feed(ctx context.Context, file, script string, content io.Reader) (exit int, err error) {
	res, err := j.sh.Run(ctx, script, content)
	if err != nil {
		return 0, err
	}
	if err := res.Check("write " + file); err != nil {
		return res.Exit, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
	}
	return 0, nil
}

// agentPiece is the size of one chunk sent through the guest agent, in bytes.
const agentPiece = 768 << 10

// writePieces writes a file in chunks, because the guest agent accepts only a megabyte per call.
func (j *joining) writePieces(ctx context.Context, file string, mode uint32, content io.Reader) (exit int, err error) {
	piece := make([]byte, agentPiece)
	for first := true; ; first = false {
		n, err := io.ReadFull(content, piece)
		last := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		switch {
		case err != nil && !last:
			return 0, err
		case first && last:
			return j.feed(ctx, file, k3s.WriteFileScript(file, mode), bytes.NewReader(piece[:n]))
		}
		if n > 0 {
			if exit, err := j.feed(ctx, file, k3s.WritePieceScript(file, first), bytes.NewReader(piece[:n])); err != nil {
				return exit, err
			}
		}
		if last {
			return j.feed(ctx, file, k3s.PlaceFileScript(file, mode), nil)
		}
	}
}

// copyFile copies a file from a local path or a URL into the guest.
func (j *joining) copyFile(ctx context.Context, verb, from, to string, mode uint32) error {
	if from == "" {
		return nil
	}
	f, _, err := j.s.Files.Open(ctx, from)
	if err != nil {
		return fmt.Errorf("k3s %s: %w", verb, err)
	}
	defer f.Close()
	j.e.Progress(j.phase, "copying "+path.Base(from)+" into the guest")
	return j.write(ctx, verb, to, mode, f)
}

// script returns the install script. The agent fetches it instead of the guest, so it does not
// depend on the guest's internet access and can be checked before it runs.
func (j *joining) script(ctx context.Context) ([]byte, error) {
	from := j.k3s.GetScript()
	if from == "" {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "k3s.source has no install script")
	}
	f, _, err := j.open(ctx, source{scriptKey, from})
	if err != nil {
		return nil, fmt.Errorf("k3s install script: %w", err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxScript+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("k3s install script: %w", err)
	case len(text) > maxScript:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "k3s install script: it is larger than %d bytes", maxScript)
	case !bytes.HasPrefix(text, []byte("#!")):
		return nil, errdefs.Errorf(errdefs.ErrRefused, "k3s install script: the file from %s is not a script", image.Masked(from))
	}
	return text, nil
}

// tokenText returns the content for the token file; an empty value leaves the file unchanged. The
// first server gets a random password only once, because k3s encrypts its bootstrap data with it.
func (j *joining) tokenText(ctx context.Context) (k3s.Secret, error) {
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

// runInstall runs the install script with its own timeout. The script returns only when k3s is
// ready, so runInstall reports progress meanwhile. If start is false, k3s is installed but not
// started.
func (j *joining) runInstall(ctx context.Context, start bool) (k3s.Failure, error) {
	version, err := k3s.ParseVersion(j.k3s.GetVersion())
	if err != nil {
		return k3s.Failure{}, errdefs.Errorf(errdefs.ErrInvalid, "%w", err)
	}
	limit := time.Until(j.until) - j.reserve()
	if limit < time.Second {
		return k3s.Failure{}, step.OverdueError("timeouts.join has passed")
	}
	script := k3s.InstallScript(k3s.Install{Role: j.role, Version: version, Timeout: limit, Skip: j.skip(), Releases: j.k3s.GetReleases(), NoStart: !start, Proxy: j.want.GetProxy()})
	var in k3s.Installed
	err = j.e.Call(step.CallGuest, []string{"install", string(j.role), version.String()}, func() (int, error) {
		res, err := j.runReporting(ctx, limit, script)
		in = k3s.ParseInstall(res.Stdout)
		return max(in.Exit, 0), err
	})
	if err != nil {
		return k3s.Failure{}, err
	}
	if in.Exit == 0 && (in.Active || !start) {
		return k3s.Failure{}, nil
	}
	why := k3s.Classify(in.Output+"\n"+in.Journal, j.where())
	switch {
	case in.TimedOut:
		return why, step.OverdueError(fmt.Sprintf("k3s was not ready within %s: %s", limit.Round(time.Second), why.Error()))
	case in.Exit < 0:
		return why, errdefs.Errorf(errdefs.ErrUnavailable, "%s: %s", in.Reason, why.Error())
	}
	kind := errdefs.ErrUnavailable
	if why.Kind.Permanent() {
		kind = errdefs.ErrRefused // keeps the controller from retrying
	}
	return why, errdefs.Errorf(kind, "the install script ended with exit %d, the unit %s is %s: %s", in.Exit, j.role.Unit(), in.Unit, why.Error())
}

// runReporting runs the install script. Meanwhile it reports the stages of the join, and promotes
// the learner.
func (j *joining) runReporting(ctx context.Context, limit time.Duration, script string) (guest.Result, error) {
	type outcome struct {
		res guest.Result
		err error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var out outcome
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		out.res, out.err = j.sh.Run(ctx, script, nil)
	}()
	var m *etcdMember
	var stage string
	defer func() {
		if m != nil {
			m.close()
		}
	}()
	err := j.e.Wait(ctx, step.Waiting{
		Phase: j.phase, Limit: limit + j.reserve()/2, Wake: ended, Pause: step.ShortPoll,
		Soon: func() bool { return m != nil && stage == stageStarting && !j.joined && !j.updating },
		Check: func(ctx context.Context) (bool, string, error) {
			select {
			case <-ended:
				return true, "", out.err
			default:
				stage = j.stage(ctx, &m)
				return false, stage, nil
			}
		},
		Overdue: func(text string) error {
			return errdefs.Errorf(errdefs.ErrUnavailable, "the install script did not end: %s", text)
		},
	})
	cancel()
	<-ended
	return out.res, err
}

const stageStarting = "installing and starting k3s"

// stage describes what k3s is doing while its install script runs. Once etcd answers as a learner,
// stage requests its promotion. It opens *m once, after k3s has written etcd's certificates.
func (j *joining) stage(ctx context.Context, m **etcdMember) string {
	if j.role != k3s.Server || j.sh.Conn() == nil {
		return stageStarting
	}
	if *m == nil {
		var err error
		if *m, err = openEtcd(ctx, j.sh); err != nil {
			return stageStarting
		}
	}
	st, err := (*m).status(ctx)
	if err != nil {
		return stageStarting
	}
	if st.IsLearner {
		u, err := url.Parse(j.k3s.GetServerUrl())
		if err != nil || (*m).promote(ctx, st.Header.GetMemberId(), u.Hostname(), j.e) != nil {
			return "waiting to be promoted from learner"
		}
	}
	return "waiting for the k3s API"
}

// reconnect opens a new shell after a timeout, because the abandoned command may have broken the
// connection. On error it keeps the old shell.
func (j *joining) reconnect(ctx context.Context) error {
	sh, err := j.s.Guests.Open(ctx, j.want)
	if err != nil {
		return err
	}
	if j.sh != nil {
		_ = j.sh.Close()
	}
	j.sh = sh
	return nil
}

// giveUp stops the k3s unit after a failed join, and returns the failure. It leaves an etcd voter
// running, because the cluster would lose that vote. If the agent is shutting down, it stops
// nothing: the next run continues the join.
func (j *joining) giveUp(ctx context.Context, cause error) error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return cause
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), action.Slack)
	defer cancel()
	_ = j.reconnect(ctx)
	if j.blind() {
		return fmt.Errorf("%w; its etcd member may have a vote, so k3s is left running", cause)
	}
	voter, known := j.votes(ctx)
	if voter {
		return fmt.Errorf("%w; its etcd member has a vote, so k3s is left running", cause)
	}
	var stopped k3s.Stopped
	err := j.e.Call(step.CallGuest, []string{"stop", j.role.Unit()}, func() (int, error) {
		res, err := j.sh.Run(ctx, k3s.StopScript(j.role), nil)
		stopped = k3s.ParseStopped(res.Stdout, false)
		return res.Exit, err
	})
	switch {
	case err != nil:
		return fmt.Errorf("%w; its unit could not be stopped: %w", cause, err)
	case !stopped.Stopped:
		return fmt.Errorf("%w; its unit did not stop: %s", cause, stopped.Reason)
	}
	if known && !j.joined {
		// Record that the guest was only a learner. Its data is useless once etcd has removed it.
		if err := j.writeMark(ctx, asLearner); err != nil {
			return fmt.Errorf("%w; its unit was stopped; %w", cause, err)
		}
	}
	return fmt.Errorf("%w; its unit was stopped", cause)
}

// votes reports whether the server's etcd member is a voter. known is false if etcd does not
// answer.
func (j *joining) votes(ctx context.Context) (voter, known bool) {
	if j.role != k3s.Server || j.sh.Conn() == nil {
		return false, false
	}
	m, err := openEtcd(ctx, j.sh)
	if err != nil {
		return false, false
	}
	defer m.close()
	// Retry, because etcd may be restarting and a voter must not be stopped.
	ctx, cancel := context.WithTimeout(ctx, etcdLimit)
	defer cancel()
	for {
		voter, err = m.self(ctx)
		if err == nil || !sleep.For(ctx, step.FirstPoll) {
			return voter, err == nil
		}
	}
}

// clean removes the remains of a member that the cluster has removed, or of an older k3s without
// valuable data. It keeps the Node password: the cluster may remember it, and would reject a new
// password.
func (j *joining) clean(ctx context.Context, role k3s.Role) error {
	j.e.Progress(j.phase, "removing what an earlier attempt left")
	return j.e.Call(step.CallGuest, []string{"clean", role.Unit()}, func() (int, error) {
		res, err := j.sh.Run(ctx, k3s.CleanScript(role), nil)
		if err != nil {
			return 0, err
		}
		if c := k3s.ParseStopped(res.Stdout, true); !c.Cleaned {
			return res.Exit, j.notRemoved(c)
		}
		j.began, j.learner = false, false
		return 0, nil
	})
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
