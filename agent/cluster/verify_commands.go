package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/verifytext"
	"github.com/homeiac/homelab/internal/text/human"
)

// verifyPause is the longest pause between two attempts. The commands may be costly, and each is an event of the run.
const verifyPause = 10 * time.Second

// verify runs the Spec's verify commands in the guest.
func (s *Steps) verify(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	return s.awaitCommands(ctx, req, req.GetWant(), e)
}

// verifyCluster runs the commands of k3s.verify on a server.
func (s *Steps) verifyCluster(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
	return s.awaitCommands(ctx, req, req.GetThrough(), e)
}

// awaitCommands runs a guest's verify commands until all succeed in one attempt. No attempt begins after its verify timeout.
func (s *Steps) awaitCommands(ctx context.Context, req *agentv1.RunRequest, in *homelabv1.GuestWant, e step.Emit) (*agentv1.StepResult, error) {
	timeout := in.GetVerifyTimeout().AsDuration()
	began := time.Now()
	waits := false
	err := e.Wait(ctx, step.Condition{
		Phase: "verifying", Timeout: action.StepTimeout(req), Pause: min(verifyPause, timeout/4),
		Check: func(ctx context.Context) (bool, string, error) {
			err := s.runCommands(ctx, verifytext.Key(req.GetStep()), in, e)
			mayPass := errors.Is(err, errdefs.ErrRefused) || errors.Is(err, errdefs.ErrUnavailable)
			if !mayPass || timeout == 0 {
				return err == nil, "", err
			}

			first, output, _ := strings.Cut(err.Error(), "\n")
			if time.Since(began) >= timeout {
				text := fmt.Sprintf("%s, still after %s (timeouts.verify)\n%s", first, human.Span(timeout), output)
				return false, "", step.WithOutput(errdefs.Errorf(errdefs.ErrRefused, "%s", strings.TrimSpace(text)), step.OutputOf(err))
			}

			if !waits {
				waits = true
				e.ReportOnlyWaiting()
			}
			return false, first + "; it is tried again", nil
		},
		OnTimeout: func(string) error { return errors.New("a verify command timed out") },
	})
	if err != nil {
		return nil, err
	}
	return step.Done(false, "%d verify commands succeeded", len(in.GetVerify())), nil
}

// runCommands runs the verify commands once. It returns ErrRefused for the first that fails. key is their place in the Spec.
func (s *Steps) runCommands(ctx context.Context, key string, in *homelabv1.GuestWant, e step.Emit) error {
	sh, err := s.Guests.Open(ctx, in)
	if err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	defer sh.Close()

	for i, command := range in.GetVerify() {
		var res guest.Result
		err := e.Call(step.CallGuest, []string{"verify", command}, func() (int, error) {
			var err error
			res, err = sh.Run(ctx, guest.LocalPath+command, nil)
			return res.Exit, err
		})
		if err != nil {
			return fmt.Errorf("%s[%d]: %w", key, i, err)
		}

		if res.Exit != 0 {
			// The command and its output go on later lines, which viewers do not see.
			text := fmt.Sprintf("%s[%d]: exit %d\n  $ %s", key, i, res.Exit, strings.ReplaceAll(strings.TrimSpace(command), "\n", "\n    "))
			if said := cmp.Or(guest.Tail(res.Stderr, 3), guest.Tail(res.Stdout, 3)); said != "" {
				text += "\n  " + said
			}
			output := &homelabv1.Evidence{Title: "output of the command", Text: string(res.Stdout) + string(res.Stderr), Private: true}
			return step.WithOutput(errdefs.Errorf(errdefs.ErrRefused, "%s", text), output)
		}
	}
	return nil
}
