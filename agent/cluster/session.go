package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// session is one step's shell in a guest, and the events that the step sends about it.
type session struct {
	guests *guest.Finder
	want   *homelabv1.GuestWant
	sh     *guest.Shell // nil until connect has succeeded
	e      step.Emit
	phase  string // shown in progress events
}

func (s *Steps) newSession(req *agentv1.RunRequest, e step.Emit, phase string) *session {
	return &session{guests: s.Guests, want: req.GetWant(), e: e, phase: phase}
}

// connect opens a new shell. Call it again after a timeout, because the abandoned command may have broken the
// connection. On error it keeps the old shell.
func (s *session) connect(ctx context.Context) error {
	sh, err := s.guests.Open(ctx, s.want)
	if err != nil {
		return err
	}
	s.close()
	s.sh = sh
	return nil
}

// retryWhileUnknown connects and calls do, and repeats both while the result is unknown. It is for a rollback, which the controller does
// not repeat.
func (s *session) retryWhileUnknown(ctx context.Context, do func(context.Context) error) error {
	return s.e.Wait(ctx, step.Condition{
		Phase: s.phase, Timeout: wait.UnreachableTimeout, OnTimeout: errors.New,
		Check: func(context.Context) (bool, string, error) { // the timeout must not interrupt a rollback
			err := s.connect(ctx)
			if err == nil {
				err = do(ctx)
			}
			if errdefs.IsUnknown(err) {
				return false, err.Error(), nil
			}
			return true, "", err
		},
	})
}

// needsRollback reports whether a step has failed permanently. After an unknown result, or when the agent shuts down, the next
// attempt finishes the step.
func needsRollback(ctx context.Context, cause error) bool {
	return !errdefs.IsUnknown(cause) && !errors.Is(ctx.Err(), context.Canceled)
}

// beginRollback has the step's evidence collected, and returns a context that outlives the step's deadline.
func beginRollback(ctx context.Context) (context.Context, context.CancelFunc) {
	step.AnnounceRollback(ctx)
	return context.WithTimeout(context.WithoutCancel(ctx), rollbackTimeout)
}

func (s *session) close() {
	if s.sh != nil {
		_ = s.sh.Close()
	}
}

func (s *session) guestName() string { return s.want.GetIdentity().GetGuest() }

func (s *session) progress(text string) { s.e.Progress(s.phase, text) }

// probeScriptFor adapts a script that checks k3s to a guest.
func probeScriptFor(want *homelabv1.GuestWant, script string) string {
	if guest.IsAdopted(want.GetIdentity()) {
		return k3s.AdoptedPrologue + script
	}
	return script
}

func (s *session) probe(ctx context.Context) (k3s.Probe, error) {
	return runProbe(ctx, s.sh, probeScriptFor(s.want, k3s.ProbeScript))
}

// readInstallation reads the unit and the settings of k3s, whoever has installed it. It returns nil if k3s has no unit.
func (s *session) readInstallation(ctx context.Context) (*k3s.Installation, error) {
	p, err := runProbe(ctx, s.sh, k3s.AdoptedPrologue+k3s.K3sScript)
	if err == nil && p.Installation == nil && !p.Version.Known {
		err = errdefs.Unknownf("k3s cannot be checked: %s", p.Version.Reason)
	}
	return p.Installation, err
}

func runProbe(ctx context.Context, sh *guest.Shell, script string) (k3s.Probe, error) {
	res, err := sh.Run(ctx, script, nil)
	if err != nil {
		return k3s.Probe{}, err
	}
	p, err := k3s.ParseProbe(res.Stdout)
	if err != nil {
		return p, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
	}
	return p, nil
}

// readDiskSpace returns the guest's free space, and whether it can download url.
func (s *session) readDiskSpace(ctx context.Context, url string) (k3s.DiskSpace, error) {
	res, err := s.sh.Run(ctx, k3s.Proxy(s.want.GetProxy()).Export()+k3s.DiskSpaceScript(url), nil)
	if err != nil {
		return k3s.DiskSpace{}, err
	}
	room, err := k3s.ParseDiskSpace(res.Stdout)
	if err != nil {
		return room, errdefs.Errorf(errdefs.ErrUnavailable, "free space of %s: %w", s.guestName(), err)
	}
	return room, nil
}

// readFile reads a file in the guest.
func (s *session) readFile(ctx context.Context, file string) ([]byte, error) {
	return readOutput(ctx, s.sh, k3s.ReadFileScript(file), file)
}

// readOutput returns the output of a script that must succeed. what names that output in an error.
func readOutput(ctx context.Context, sh *guest.Shell, script, what string) ([]byte, error) {
	res, err := sh.Run(ctx, script, nil)
	if err != nil {
		return nil, err
	}
	if err := res.Check("read " + what); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
	}
	return res.Stdout, nil
}

// writeFile puts content into a file of the guest, through standard input.
func (s *session) writeFile(ctx context.Context, verb, file string, mode uint32, content io.Reader) error {
	return s.e.Call(step.CallGuest, []string{verb, file}, func() (int, error) {
		if s.sh.Conn() == nil {
			return s.writeInChunks(ctx, file, mode, content)
		}

		// To the guest, a lost connection looks like the end of the input. So only a second command replaces the file.
		if exit, err := runChecked(ctx, s.sh, "write "+file, k3s.WritePieceScript(file, true), content); err != nil {
			return exit, err
		}
		return runChecked(ctx, s.sh, "write "+file, k3s.PlaceFileScript(file, mode), nil)
	})
}

// writeSecret writes a file that only root can read.
func (s *session) writeSecret(ctx context.Context, verb, file string, content k3s.Secret) error {
	return s.writeFile(ctx, verb, file, 0o600, strings.NewReader(content.Reveal()))
}

// runChecked runs a script that must succeed. what describes its work in an error. stdin may be nil.
func runChecked(ctx context.Context, sh *guest.Shell, what, script string, stdin io.Reader) (exit int, err error) {
	res, err := sh.Run(ctx, script, stdin)
	if err != nil {
		return 0, err
	}
	if err := res.Check(what); err != nil {
		return res.Exit, errdefs.Errorf(errdefs.ErrUnavailable, "%w", err)
	}
	return 0, nil
}

// guestAgentChunkBytes is the size of one chunk sent through the guest agent, in bytes.
const guestAgentChunkBytes = 768 << 10

// writeInChunks writes a file in chunks, because the guest agent accepts only a megabyte per call.
func (s *session) writeInChunks(ctx context.Context, file string, mode uint32, content io.Reader) (exit int, err error) {
	piece := make([]byte, guestAgentChunkBytes)
	for first := true; ; first = false {
		n, err := io.ReadFull(content, piece)
		last := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		switch {
		case err != nil && !last:
			return 0, err
		case first && last:
			return runChecked(ctx, s.sh, "write "+file, k3s.WriteFileScript(file, mode), bytes.NewReader(piece[:n]))
		}

		if n > 0 {
			if exit, err := runChecked(ctx, s.sh, "write "+file, k3s.WritePieceScript(file, first), bytes.NewReader(piece[:n])); err != nil {
				return exit, err
			}
		}
		if last {
			return runChecked(ctx, s.sh, "write "+file, k3s.PlaceFileScript(file, mode), nil)
		}
	}
}

// runChangeScript runs a script that changes something in the guest. what describes the change in an error,
// and call names it in the step's events.
func runChangeScript(ctx context.Context, sh *guest.Shell, e step.Emit, script, what string, call ...string) error {
	return e.Call(step.CallGuest, call, func() (int, error) {
		res, err := sh.Run(ctx, script, nil)
		if err == nil && res.Exit != 0 {
			err = errdefs.Errorf(errdefs.ErrUnavailable, "%w", res.Check(what))
		}
		return res.Exit, err
	})
}

func (s *session) writeConfigFile(ctx context.Context, file string, text []byte) error {
	return s.writeFile(ctx, "config", file, k3s.ConfigMode(text), bytes.NewReader(text))
}
