package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/durable"
)

// fence records the newest run from which this agent accepted steps. Without it, a controller that
// was presumed dead could keep working beside its successor.
type fence struct {
	path string

	mu      sync.Mutex
	highest *homelabv1.Fence
}

func openFence(path string) (*fence, error) {
	f := &fence{path: path, highest: &homelabv1.Fence{}}
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err != nil {
		return nil, err
	}
	if err := protojson.Unmarshal(data, f.highest); err != nil {
		return nil, fmt.Errorf("fence %s: %w", path, err)
	}
	return f, nil
}

// admit refuses a run that is older than the newest accepted run, unless the step is a long one of a run that was still
// active then. It writes a newer run to disk before any of that run's steps start.
func (f *fence) admit(got *homelabv1.Fence, isLong bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	needsNoLock := isLong && slices.Contains(f.highest.GetActiveRuns(), got.GetRun())
	if isOlderFence(got, f.highest) && !needsNoLock {
		return errdefs.Errorf(errdefs.ErrRefused, "run %d of epoch %d is older than run %d of epoch %d, from which the host agent has accepted steps",
			got.GetRun(), got.GetEpoch(), f.highest.GetRun(), f.highest.GetEpoch())
	}
	if !isOlderFence(f.highest, got) {
		return nil
	}

	data, err := protojson.Marshal(got)
	if err != nil {
		return err
	}
	if err := durable.Write(f.path, data); err != nil {
		return fmt.Errorf("fence: %w", err)
	}
	f.highest = proto.CloneOf(got)
	return nil
}

func (f *fence) highestSeen() *homelabv1.Fence {
	f.mu.Lock()
	defer f.mu.Unlock()
	return proto.CloneOf(f.highest)
}

func isOlderFence(a, b *homelabv1.Fence) bool {
	if a.GetEpoch() != b.GetEpoch() {
		return a.GetEpoch() < b.GetEpoch()
	}
	return a.GetRun() < b.GetRun()
}
