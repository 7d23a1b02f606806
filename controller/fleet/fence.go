package fleet

import (
	"cmp"
	"context"
	"fmt"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Fence returns a fence for a run that is above all fences that the agents have seen. It raises the epoch if agents
// know later runs, which happens after the store was lost.
func (f *Fleet) Fence(ctx context.Context, run int64, hosts map[string]HostState) (*homelabv1.Fence, error) {
	epoch, err := f.Store.Epoch.Get(ctx)
	if err != nil {
		return nil, err
	}
	active, err := f.Store.Runs.Active(ctx)
	if err != nil {
		return nil, err
	}

	next := &homelabv1.Fence{Fleet: f.Name, Epoch: epoch, Run: run}
	for _, other := range active {
		if other.Run != run && other.Unlocked {
			next.ActiveRuns = append(next.ActiveRuns, other.Run)
		}
	}
	if high := highestFence(f.Name, hosts); compareFences(next, high) <= 0 {
		if next.Epoch, err = f.Store.Epoch.Raise(ctx, high.GetEpoch()+1); err != nil {
			return nil, fmt.Errorf("a new epoch after %d: %w", high.GetEpoch(), err)
		}
	}
	return next, nil
}

// highestFence returns the highest fence of this fleet that any agent has accepted.
func highestFence(fleet string, hosts map[string]HostState) *homelabv1.Fence {
	highest := &homelabv1.Fence{Fleet: fleet}
	for _, s := range hosts {
		if f := s.Observation.GetFence(); f.GetFleet() == fleet && compareFences(f, highest) > 0 {
			highest = f
		}
	}
	return highest
}

func compareFences(a, b *homelabv1.Fence) int {
	return cmp.Or(cmp.Compare(a.GetEpoch(), b.GetEpoch()), cmp.Compare(a.GetRun(), b.GetRun()))
}
