package agent

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func TestOlderRunGoesOnWithItsLongStepWhileItIsActive(t *testing.T) {
	f, err := openFence(filepath.Join(t.TempDir(), fenceFile))
	expect.NoError(t, "openFence", err)
	restore := &homelabv1.Fence{Epoch: 1, Run: 7}
	expect.NoError(t, "a repair", f.admit(&homelabv1.Fence{Epoch: 1, Run: 8, ActiveRuns: []int64{7}}, false))

	expect.NoError(t, "the long step", f.admit(restore, true))
	expect.Error(t, f.admit(restore, false), errdefs.ErrRefused)
	expect.Error(t, f.admit(&homelabv1.Fence{Epoch: 1, Run: 6}, true), errdefs.ErrRefused)

	expect.NoError(t, "a run after the restore has lost its claim", f.admit(&homelabv1.Fence{Epoch: 1, Run: 9}, false))
	expect.Error(t, f.admit(restore, true), errdefs.ErrRefused)
}

func TestOlderRunIsRefusedEvenAfterRestart(t *testing.T) {
	w := newWorld(t)
	w.run = 7
	w.mustRun(fetchStep)
	w.mustRun(fetchStep) // an equal number means the same run

	w.relaunch()
	for _, f := range []*homelabv1.Fence{{Fleet: "home", Epoch: 1, Run: 6}, {Fleet: "home", Epoch: 0, Run: 99}} {
		req := w.request(fetchStep)
		req.Fence = f
		if _, err := w.runStep(req); !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("%v: got %v, want ErrRefused", f, err)
		}
	}

	req := w.request(fetchStep)
	req.Fence = &homelabv1.Fence{Fleet: "home", Epoch: 2, Run: 1}
	if _, err := w.runStep(req); err != nil {
		t.Errorf("a later epoch counts more than the run: %v", err)
	}
	got := w.svc.fence.highestSeen()
	if have := got.GetEpoch(); have != 2 {
		t.Errorf("epoch = %v, want 2", have)
	}
	if have := got.GetRun(); have != 1 {
		t.Errorf("run = %v, want 1", have)
	}
}

func TestMisaddressedRequestsAreRejected(t *testing.T) {
	w := newWorld(t)
	for name, tc := range map[string]struct {
		kind   errdefs.Kind
		mutate func(*homelabv1.Step, *homelabv1.Fence, *homelabv1.GuestWant)
	}{
		"another host":      {errdefs.ErrInvalid, func(s *homelabv1.Step, _ *homelabv1.Fence, _ *homelabv1.GuestWant) { s.Host = "pve2" }},
		"another fleet":     {errdefs.ErrRefused, func(_ *homelabv1.Step, f *homelabv1.Fence, _ *homelabv1.GuestWant) { f.Fleet = "work" }},
		"a guest of theirs": {errdefs.ErrRefused, func(_ *homelabv1.Step, _ *homelabv1.Fence, g *homelabv1.GuestWant) { g.Identity.Fleet = "work" }},
		"another guest":     {errdefs.ErrInvalid, func(s *homelabv1.Step, _ *homelabv1.Fence, _ *homelabv1.GuestWant) { s.Guest = "k3s-2" }},
		"no uuid":           {errdefs.ErrInvalid, func(_ *homelabv1.Step, _ *homelabv1.Fence, g *homelabv1.GuestWant) { g.Identity.Uuid = "" }},
		"no action":         {errdefs.ErrInvalid, func(s *homelabv1.Step, _ *homelabv1.Fence, _ *homelabv1.GuestWant) { s.Action = 0 }},
		"a new action":      {errdefs.ErrUnsupported, func(s *homelabv1.Step, _ *homelabv1.Fence, _ *homelabv1.GuestWant) { s.Action = 99 }},
	} {
		req := w.request(startStep)
		tc.mutate(req.GetStep(), req.GetFence(), req.GetWant())
		if _, err := w.runStep(req); errdefs.KindOf(err) != tc.kind {
			t.Errorf("%s: got %v of kind %q, want kind %q", name, err, errdefs.KindOf(err), tc.kind)
		}
	}
}

func TestPausedHostChangesNothing(t *testing.T) {
	w := newWorld(t)
	if err := os.WriteFile(w.cfg.PauseFile, []byte("disk swap\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	_, err := w.runStep(w.request(fetchStep))
	expect.ErrorOf(t, "fetch", err, errdefs.ErrRefused, "disk swap")
}

func TestStepIsExclusivePerGuestAndOutlivesCaller(t *testing.T) {
	w := newWorld(t)
	w.mustRun(fetchStep)
	entered := make(chan struct{})
	leave := make(chan struct{})
	w.site.AtBoundary = func(at memorytest.Boundary, _ string) error {
		if at == memorytest.HalfCreated {
			close(entered)
			<-leave
		}
		return nil
	}

	ctx, hangUp := context.WithCancel(t.Context())
	first := &stream{ctx: ctx}
	ended := make(chan error, 1)
	go func() { ended <- w.svc.Run(w.request(createStep), first) }()
	<-entered

	_, err := w.runStep(w.request(createStep))
	expect.ErrorOf(t, "the same step", err, errdefs.ErrBusy, "ACTION_CREATE/pve1/k3s-1 of run 1")
	if _, err := w.runStep(w.request(startStep)); !errors.Is(err, errdefs.ErrBusy) {
		t.Errorf("another step of the guest: %v", err)
	}
	w.mustRun(fetchStep) // a fetch locks no guest
	steps := w.svc.running.list()
	if len(steps) != 1 {
		t.Fatalf("in flight: steps = %v, want 1", steps)
	}
	if got := steps[0].GetGuest(); got != "k3s-1" {
		t.Errorf("in flight: steps[0] guest = %q, want k3s-1", got)
	}
	if got := steps[0].GetRun(); got != 1 {
		t.Errorf("in flight: steps[0] run = %v, want 1", got)
	}

	hangUp()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("the caller: %v", err)
	}
	if len(w.svc.running.list()) != 1 {
		t.Fatal("the step ended with its caller")
	}

	close(leave)
	for {
		// The step finishes without its caller. The guest's next step is then accepted.
		if _, err := w.runStep(w.request(startStep)); !errors.Is(err, errdefs.ErrBusy) {
			if err != nil {
				t.Error(err)
			}
			break
		}
	}
	if vm := w.vm(201); vm.GetHalfBuilt() {
		t.Error("the create was not finished")
	}
}

func TestPanicFailsOnlyItsStep(t *testing.T) {
	w := newWorld(t)
	w.mustRun(fetchStep)
	w.site.AtBoundary = func(memorytest.Boundary, string) error { panic("bug") }
	_, err := w.runStep(w.request(createStep))
	if err == nil {
		t.Fatal("create: got no error, want one")
	}
	if got := err.Error(); strings.Contains(got, "bug") {
		t.Errorf("error = %q, want it without bug", got)
	}
	expect.Contains(t, err.Error(), "internal error")

	w.site.AtBoundary = nil
	w.mustRun(createStep)
}

func TestAgentShutdownCancelsSteps(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	w.svc.guests.SSHPort = 1 // nothing listens there
	s := &stream{ctx: t.Context()}
	ended := make(chan error, 1)
	go func() { ended <- w.svc.Run(w.request(bootStep), s) }()
	for len(w.svc.running.list()) == 0 {
		select {
		case err := <-ended:
			t.Fatal(err)
		default:
		}
	}
	w.stop()
	if err := <-ended; err == nil {
		t.Error("the step ended well")
	}
	if _, err := w.runStep(w.request(bootStep)); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("after the end: %v", err)
	}
}

// newRunningVM adds guest k3s-1's VM in the running state.
func TestHostWithoutQuorumIsNotChangedMidRun(t *testing.T) {
	w := newWorld(t)
	newBareGuest(t, w)
	w.writeFile("etc/pve/.members", `{"nodename": "pve1","version": 4,"cluster": {"name": "home","version": 3,"nodes": 2,"quorate": 0},"nodelist": {}}`)
	for _, req := range []*agentv1.RunRequest{w.request(fetchStep), w.joinRequest(joinStep)} {
		s, err := w.runStep(req)
		expect.ErrorOf(t, req.GetStep().GetId(), err, errdefs.ErrRefused, "no quorum")
		if got := s.calls(); len(got) != 0 {
			t.Errorf("%s: calls = %v, want none", req.GetStep().GetId(), got)
		}
	}
}
