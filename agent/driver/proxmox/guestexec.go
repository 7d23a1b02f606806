package proxmox

import (
	"context"
	"errors"
	"time"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/sleep"
)

const (
	// guestExecTimeout is the timeout of a command if the request sets no deadline.
	guestExecTimeout = 30 * time.Second
	// execWait is how long one qm guest exec waits for a command. It is much shorter than an
	// installation: only the waiting qm knows the command's PID, and the PID is lost if that qm
	// dies.
	execWait = 20 * time.Second
	// execGrace is how long qm may take to exit after its timeout.
	execGrace = 15 * time.Second
	// minExecPoll and maxExecPoll are the first and the longest interval between status polls after
	// execWait. Each poll costs almost a second of CPU time.
	minExecPoll = time.Second
	maxExecPoll = 8 * time.Second
)

// Exec implements driver.Driver. qm guest exec waits for the command and prints its result as JSON.
// A command that takes longer is polled with qm guest exec-status. Both exit with 0 even if the
// command failed.
func (d *Driver) Exec(ctx context.Context, req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
	id := req.GetIdentity()
	unmarked := req.GetUnmarked() && id.GetMark() == "" && id.GetUuid() != ""
	if err := vmconfig.CheckIdentity(id); err != nil && !unmarked {
		return nil, err
	}
	if len(req.GetArgv()) == 0 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "no command")
	}

	c, err := d.host.Config(id.GetVmid())
	if err != nil {
		return nil, err
	}
	if err := vmconfig.CheckOurs(id, c); err != nil {
		return nil, err
	}
	if !c.HasGuestAgent() {
		return nil, errdefs.Errorf(errdefs.ErrUnsupported, "VM %d has no guest agent configured", id.GetVmid())
	}

	timeout := req.GetDeadline().AsDuration()
	if timeout <= 0 {
		timeout = guestExecTimeout
	}
	deadline := time.Now().Add(timeout)
	// qm exits by itself at its timeout, but needs about a second to start.
	ctx, cancel := context.WithTimeout(ctx, timeout+execGrace)
	defer cancel()

	wait := min(timeout, d.execWait)
	call := args.GuestExec(id.GetVmid(), int(wait/time.Second), len(req.GetStdin()) > 0, req.GetArgv())
	var stdin []byte
	if len(req.GetStdin()) > 0 {
		stdin = req.GetStdin()
	}
	out, err := d.programs.Run(ctx, call, stdin, discardEvent)
	if err != nil {
		return nil, err
	}

	got, err := parse.GuestExec(out.Stdout)
	if err != nil {
		return nil, err
	}
	if got.Running {
		if got, err = d.waitForExecResult(ctx, id.GetVmid(), got.PID, deadline); err != nil {
			return nil, err
		}
	}
	return &driverv1.ExecResponse{Stdout: []byte(got.Stdout), Stderr: []byte(got.Stderr), Exit: got.Exit, Truncated: got.Truncated}, nil
}

// waitForExecResult polls until the deadline for the result of a command that outlasted qm guest exec. It
// retries if the guest agent does not answer, because the command keeps running.
func (d *Driver) waitForExecResult(ctx context.Context, vmid int32, pid int64, deadline time.Time) (parse.GuestResult, error) {
	var last error
	for every := minExecPoll; ; every = min(2*every, maxExecPoll) {
		if left := time.Until(deadline); pid == 0 || left <= 0 {
			break
		} else if !sleep.For(ctx, min(every, left)) {
			return parse.GuestResult{}, errdefs.Errorf(errdefs.ErrUnavailable, "the command in VM %d was cancelled, but is still running (process %d in the VM): %w", vmid, pid, ctx.Err())
		}

		out, err := d.programs.Run(ctx, args.GuestExecStatus(vmid, pid), nil, discardEvent)
		last = err
		switch {
		case err != nil && !errors.Is(err, errdefs.ErrUnavailable):
			// The guest agent or the VM was restarted, and has forgotten the command.
			return parse.GuestResult{}, errdefs.Errorf(errdefs.ErrUnavailable, "the result of the command in VM %d is unknown (process %d in the VM): %v", vmid, pid, err)
		case err != nil:
			continue
		}
		got, err := parse.GuestExec(out.Stdout)
		if err != nil || !got.Running {
			return got, err
		}
	}

	err := errdefs.Errorf(errdefs.ErrUnavailable, "the command in VM %d timed out and is still running (process %d in the VM)", vmid, pid)
	if last != nil {
		err = errdefs.Errorf(errdefs.ErrUnavailable, "timed out waiting for the result of the command in VM %d (process %d in the VM): %w", vmid, pid, last)
	}
	return parse.GuestResult{}, err
}
