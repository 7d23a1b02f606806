// Package step is what the steps of all kinds have in common: the events that they report,
// their waits, their results, and the record of what was begun on a VM. It knows no action.
package step

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sleep"
)

// Handler runs a step of one action. It checks the present state first and does only what
// is missing, so that a step may be repeated at any time, and judges its success by
// checking again. Its errors do not name the step or the guest: the caller knows them.
type Handler func(context.Context, *agentv1.RunRequest, Emit) (*agentv1.StepResult, error)

// Done is the result of a step that succeeded.
func Done(changed bool, format string, args ...any) *agentv1.StepResult {
	return &agentv1.StepResult{Changed: changed, Text: fmt.Sprintf(format, args...), Learned: &agentv1.Learned{}}
}

// Remaining is what is left of the step's deadline, for the driver. The driver ends a
// little before the step, so that its reason arrives.
func Remaining(ctx context.Context) *durationpb.Duration {
	end, ok := ctx.Deadline()
	if !ok {
		return nil
	}
	left := time.Until(end)
	return durationpb.New(left - min(left/10, 10*time.Second))
}

// StopGrace is how long an agent that ends waits for a program that works on a VM. The
// unit's TimeoutStopSec is longer.
const StopGrace = 90 * time.Second

// ChangeVM makes a changing call of the driver, which goes on for StopGrace after ctx was
// cancelled. The agent cancels it when it ends, and a qm that may finish leaves nothing to
// clean up. Anything else that the call waits for ends by itself then (driver.Process.End).
// When ctx has ended already, ChangeVM begins nothing. The step's deadline stays in force.
func ChangeVM[Req any](
	ctx context.Context, call func(context.Context, Req, driver.Report) (*homelabv1.VirtualMachine, error), req Req, e Emit,
) (*homelabv1.VirtualMachine, error) {
	if ctx.Err() != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "the VM was not changed: %w", ctx.Err())
	}
	long, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	if deadline, ok := ctx.Deadline(); ok {
		long, cancel = context.WithDeadline(long, deadline)
		defer cancel()
	}
	stop := context.AfterFunc(ctx, func() {
		sleep.For(long, StopGrace)
		cancel()
	})
	defer stop()
	return call(long, req, driver.Report(e))
}
