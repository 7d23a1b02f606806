package hosts

import (
	"context"
	"fmt"
	"strings"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/command"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// pausePrefix begins the reason of every pause by hlctl hosts, so that a leftover pause can be recognised.
const pausePrefix = "hlctl hosts "

// runPause is the pause that keeps runs from starting while hosts are changed. A pause that a person began serves
// as well, and is not ended.
type runPause struct {
	env *command.Env
	// reason begins the pause's text in the status. The rest of that text can change with the controller's version.
	reason string
	own    bool
	wait   readiness
}

// pauseRuns pauses all changes. It returns ErrBusy during a run, or during the pause of another hlctl hosts
// command.
func pauseRuns(ctx context.Context, env *command.Env, wait readiness, what string) (*runPause, error) {
	c, err := env.ConnectToAnyVersion(ctx)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	was, err := client.Ask(ctx, c.Status, &controllerv1.StatusRequest{})
	if err != nil {
		return nil, err
	}
	if err := checkNoRun(was); err != nil {
		return nil, fmt.Errorf("nothing was done: %w", err)
	}
	if strings.HasPrefix(was.GetPaused(), pausePrefix) {
		return nil, errdefs.Errorf(errdefs.ErrBusy, "nothing was done: another hlctl hosts command is running, or was interrupted: %s", was.GetPaused())
	}
	if was.GetPaused() != "" {
		return &runPause{env: env, wait: wait}, nil
	}

	h := &runPause{env: env, wait: wait, reason: pausePrefix + what, own: true}
	if _, err := client.Ask(ctx, c.Pause, &controllerv1.PauseRequest{Reason: h.reason, KeepsGoals: true}); err != nil {
		return nil, err
	}

	// A run may have begun just before the pause. End the pause to let it continue; the run reports what it
	// skipped.
	if err := h.checkStillPaused(ctx); err != nil {
		return nil, h.end(ctx, fmt.Errorf("nothing was done: %w", err))
	}
	return h, nil
}

// checkNoRun returns ErrBusy during a run.
func checkNoRun(status *controllerv1.StatusResponse) error {
	if run := status.GetRun(); run != 0 {
		return errdefs.Errorf(errdefs.ErrBusy, "run %d is still running; repeat this command when it has finished", run)
	}
	return nil
}

// checkStillPaused returns an error unless the pause still holds and no run is in progress.
func (h *runPause) checkStillPaused(ctx context.Context) error {
	now, err := h.env.FrozenStatus(ctx, rpc.Cached)
	if err != nil {
		return err
	}
	switch paused := now.GetPaused(); {
	case paused == "":
		return errdefs.Errorf(errdefs.ErrBusy, "somebody resumed changes (hlctl resume), so runs can start")
	case h.own && !strings.HasPrefix(paused, h.reason):
		h.own = false // somebody else's pause must stay
		return errdefs.Errorf(errdefs.ErrBusy, "somebody else paused all changes: %s", paused)
	}
	return checkNoRun(now)
}

// end ends the pause, also after Ctrl-C. It returns err, and adds an error if it could not end the pause.
func (h *runPause) end(ctx context.Context, err error) error {
	if !h.own {
		return err
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.wait.release)
	defer cancel()
	var failed error
	wait.Until(ctx, h.wait.poll, wait.Forever, func() bool {
		failed = h.release(ctx)
		return failed == nil
	})
	if failed == nil {
		return err
	}

	still := fmt.Errorf("all changes are still PAUSED, because resuming failed: %w\n  to resume: hlctl resume", failed)
	if err == nil {
		return still
	}
	return fmt.Errorf("%w\n%w", err, still)
}

func (h *runPause) release(ctx context.Context) error {
	c, err := h.env.ConnectToAnyVersion(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	now, err := client.Ask(ctx, c.Status, &controllerv1.StatusRequest{})
	if err != nil || !strings.HasPrefix(now.GetPaused(), h.reason) {
		return err // the pause has ended, or somebody else's has replaced it
	}
	_, err = client.Ask(ctx, c.Resume, &controllerv1.ResumeRequest{})
	return err
}
