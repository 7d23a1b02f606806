package agent

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// A step that only waits is cancelled with its call, which frees the guest for the next step. Such steps are a boot, a soak,
// and the wait for a node's k3s to start.
func TestWaitingStepsAreCancelledWithTheirCall(t *testing.T) {
	for name, request := range map[string]func(*testing.T, *world) *agentv1.RunRequest{
		"boot": func(_ *testing.T, w *world) *agentv1.RunRequest { return w.request(bootStep) },
		"soak": func(_ *testing.T, w *world) *agentv1.RunRequest {
			req := w.request(homelabv1.Action_ACTION_SOAK)
			req.Soak = durationpb.New(time.Hour)
			return req
		},
		"member that comes back": func(t *testing.T, w *world) *agentv1.RunRequest {
			g, req := newFormerNode(t, w)
			g.unit = "activating"
			return req
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.addRunningVM()
			w.svc.guests.SSHPort = 1 // nothing listens there
			req := request(t, w)

			ctx, hangUp := context.WithCancel(t.Context())
			s := &waitStream{ctx: ctx, waits: make(chan struct{})}
			ended := make(chan error, 1)
			go func() { ended <- w.svc.Run(req, s) }()
			select {
			case <-s.waits:
			case err := <-ended:
				t.Fatal(err)
			}
			if steps := w.svc.running.list(); len(steps) != 1 {
				t.Fatalf("in flight: %v", steps)
			}

			hangUp()
			if err := <-ended; !errors.Is(err, context.Canceled) {
				t.Errorf("the caller: %v", err)
			}
			for until := time.Now().Add(5 * time.Second); len(w.svc.running.list()) > 0; time.Sleep(time.Millisecond) {
				if time.Now().After(until) {
					t.Fatalf("still in flight: %v", w.svc.running.list())
				}
			}
			if _, err := w.runStep(w.request(startStep)); errors.Is(err, errdefs.ErrBusy) {
				t.Errorf("the next step: %v", err)
			}
		})
	}
}

func TestStalledPruningBlocksNoOtherRunAndEndsWithItsCall(t *testing.T) {
	w := newWorld(t)
	stalls := make(chan struct{})
	ended := make(chan struct{})
	w.svc.handlers[homelabv1.Action_ACTION_PRUNE_ARCHIVES] = func(ctx context.Context, _ *agentv1.RunRequest, _ step.Emit) (*agentv1.StepResult, error) {
		defer close(ended)
		close(stalls)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	w.svc.handlers[homelabv1.Action_ACTION_SCHEDULE] = func(context.Context, *agentv1.RunRequest, step.Emit) (*agentv1.StepResult, error) {
		return &agentv1.StepResult{}, nil
	}

	pruning := w.request(homelabv1.Action_ACTION_PRUNE_ARCHIVES)
	pruning.Fence.Run++
	call, hangUp := context.WithCancel(t.Context())
	defer hangUp()
	_, err := w.svc.beginStep(call, pruning)
	expect.NoError(t, "the pruning", err)
	<-stalls

	expect.Equal(t, "steps that other runs wait for", len(w.svc.running.list()), 0)
	_, err = w.runStep(w.request(homelabv1.Action_ACTION_SCHEDULE))
	expect.NoError(t, "a step of an older run on the same host", err)

	hangUp()
	<-ended
}

// waitStream signals when its step reports that it only waits.
type waitStream struct {
	stream
	waits chan struct{}
}

func (s *waitStream) Send(m *agentv1.RunResponse) error {
	if m.GetEvent().GetOnlyWaits() {
		close(s.waits)
	}
	return s.stream.Send(m)
}
