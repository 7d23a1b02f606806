package engine

import (
	"context"
	"errors"
	"fmt"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/text/human"
)

// pruneArchives has a host agent delete the surplus archives of a step.
func (r *run) pruneArchives(ctx context.Context, s *homelabv1.Step) error {
	result, v := r.sendWithRetries(ctx, s)
	switch {
	case errors.Is(v.err, context.DeadlineExceeded):
		return fmt.Errorf("storage %s did not finish within %s", s.GetStorage(), human.Span(action.Of(s.GetAction()).Timeout))
	case v.err != nil:
		return v.err
	}

	r.reportProgress(s, result.GetText())
	return nil
}

// checkNoOtherRun returns an error that names a run to which pruning gives way. That run may need an archive, or raise the retention.
// A newer run counts even after its end, because it may have been shorter than the time between two checks.
func (r *run) checkNoOtherRun(ctx context.Context) error {
	active, _ := r.fleet.Store.Runs.Active(ctx) // a store that does not answer ends the claim itself
	for _, other := range active {
		if !other.Routine {
			return fmt.Errorf("stopped, because run %d is in progress", other.Run)
		}
	}

	latest, _ := r.fleet.Store.Runs.Latest(ctx, 1)
	if len(latest) > 0 && latest[0].GetRun() > r.number {
		return fmt.Errorf("stopped, because run %d has begun", latest[0].GetRun())
	}
	return nil
}
