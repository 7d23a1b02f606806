package engine

import (
	"errors"
	"testing"

	"github.com/homeiac/homelab/controller/dispatch"
	"github.com/homeiac/homelab/controller/request"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func TestCtrlCAndAPauseEndTheWaitForAnAnswer(t *testing.T) {
	t.Parallel()
	for _, paused := range []bool{false, true} {
		e, lock := locked(t)
		stopped := make(chan struct{})
		r := e.newRun(Session{Life: t.Context(), Lock: lock, Goal: noGoal{}}, request.Stage{})
		r.stopped = stopped
		r.journal = newJournal(e.fleet, 1, "admin@laptop", func(*homelabv1.Event) {})
		if !paused {
			close(stopped)
		} else if err := e.fleet.Store.Pause.Put(t.Context(), store.Pause{By: "admin@laptop"}); err != nil {
			t.Fatal(err)
		}
		err := r.awaitAnswer(&homelabv1.Step{}, func() error { return dispatch.UnknownError("no answer") })
		r.journal.close()
		if _, ok := errors.AsType[stoppedError](err); !ok {
			t.Errorf("paused: %t; got %v", paused, err)
		}
	}
}

type noGoal struct{ GoalTracker }

func (noGoal) IsCancelled() (bool, error) { return false, nil }
