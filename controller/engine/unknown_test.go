package engine

import (
	"errors"
	"testing"

	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

func TestCtrlCAndAPauseEndTheWaitForAnAnswer(t *testing.T) {
	t.Parallel()
	for _, paused := range []bool{false, true} {
		e, lock := newLockedEngine(t)
		stopped := make(chan struct{})
		session := Session{Life: t.Context(), Goal: noGoal{}}
		pr, _ := recordedProgress()
		p := &poller{timing: &e.Timing, lockLost: lock.Lost(), stopped: stopped, progress: pr}
		p.pauseReason = func() string { return session.pauseReason(e.fleet) }
		if !paused {
			close(stopped)
		} else if err := e.fleet.Store.Pause.Put(t.Context(), store.Pause{By: "admin@laptop"}); err != nil {
			t.Fatal(err)
		}

		err := p.awaitAnswer(&homelabv1.Step{}, func() error { return errdefs.Unknownf("no answer") })
		if _, ok := errors.AsType[stoppedError](err); !ok {
			t.Errorf("paused: %t: awaitAnswer = %v, want a stoppedError", paused, err)
		}
	}
}

type noGoal struct{ GoalTracker }

func (noGoal) IsCancelled() (bool, error) { return false, nil }
