package step

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
)

func TestWaitPollsFastAtFirstAndReportsReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		var probes []time.Duration
		var said []string
		var saidAt time.Duration
		e := Emit(func(ev *homelabv1.Event) {
			if got := ev.GetPhase(); got != "booting" {
				t.Errorf("phase = %q, want booting", got)
			}
			if got := ev.GetLimit().AsDuration(); got != time.Minute {
				t.Errorf("limit = %v, want %v", got, time.Minute)
			}
			if at := time.Since(began); at-saidAt > 5*time.Second {
				t.Errorf("silent from %s to %s", saidAt, at)
			} else {
				saidAt = at
			}
			said = append(said, ev.GetText())
		})

		err := e.Wait(t.Context(), Condition{Phase: "booting", Timeout: time.Minute, Check: func(context.Context) (bool, string, error) {
			at := time.Since(began)
			probes = append(probes, at)
			if at < 12*time.Second {
				return false, "SSH refused", nil
			}
			return at > 14*time.Second, "cloud-init runs", nil
		}, OnTimeout: func(string) error { t.Error("overdue"); return nil }})
		if err != nil {
			t.Fatal(err)
		}

		if probes[1] != 100*time.Millisecond {
			t.Errorf("looks[1] = %v, want %v", probes[1], 100*time.Millisecond)
		}
		if probes[2]-probes[1] != 150*time.Millisecond {
			t.Errorf("looks[2]-looks[1] = %v, want %v", probes[2]-probes[1], 150*time.Millisecond)
		}
		if last := probes[len(probes)-1] - probes[len(probes)-2]; last != 2*time.Second {
			t.Errorf("the last pause was %s", last)
		}
		// Progress is not reported at every check, but when the text changes, and every 5 s.
		if want := []string{"SSH refused", "SSH refused", "SSH refused", "cloud-init runs"}; !slices.Equal(said, want) {
			t.Errorf("said = %v, want %v", said, want)
		}
	})
}

func TestWaitTimesOutWithReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		late := errdefs.Errorf(errdefs.ErrUnavailable, "late")
		var waited string
		err := Emit(func(*homelabv1.Event) {}).Wait(t.Context(), Condition{Phase: "x", Timeout: 30 * time.Second, Check: func(ctx context.Context) (bool, string, error) {
			return false, "the API", nil
		}, OnTimeout: func(text string) error { waited = text; return late }})
		// The controller must not retry a timeout.
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("Wait: got %v, want context.DeadlineExceeded", err)
		}
		if errdefs.KindOf(err) != "" {
			t.Fatalf("Wait: got %v of kind %q, want kind %q", err, errdefs.KindOf(err), "")
		}
		if got := err.Error(); got != "late" {
			t.Errorf("error = %q, want late", got)
		}
		if want := "the API"; waited != want {
			t.Errorf("waited = %q, want %q", waited, want)
		}
		if got := time.Since(began); got != 30*time.Second {
			t.Errorf("duration = %v, want %v", got, 30*time.Second)
		}

		// A check that hangs is interrupted by the timeout, and its own error is not returned.
		err = Emit(func(*homelabv1.Event) {}).Wait(t.Context(), Condition{Phase: "x", Timeout: time.Second, Check: func(ctx context.Context) (bool, string, error) {
			<-ctx.Done()
			return false, "", ctx.Err()
		}, OnTimeout: func(string) error { return late }})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("hung Check: got %v, want context.DeadlineExceeded", err)
		}
		if got := err.Error(); got != "late" {
			t.Errorf("hung Check: error = %q, want late", got)
		}

		// A cancelled wait is not a timeout.
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		err = Emit(func(*homelabv1.Event) {}).Wait(ctx, Condition{
			Phase: "x", Timeout: time.Hour, Check: func(context.Context) (bool, string, error) { return false, "y", nil },
			OnTimeout: func(string) error { return late },
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("cancelled: got %v, want context.Canceled", err)
		}
	})
}

func TestWaitIsWokenAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		wake := make(chan struct{})
		time.AfterFunc(10*time.Second+time.Millisecond, func() { close(wake) })
		err := Emit(func(*homelabv1.Event) {}).Wait(t.Context(), Condition{
			Timeout: time.Minute, Wake: wake,
			Check: func(context.Context) (bool, string, error) {
				select {
				case <-wake:
					return true, "", nil
				default:
					return false, "x", nil
				}
			},
		})
		took := time.Since(began)
		if err != nil {
			t.Fatalf("Wait: %v", err)
		}
		if took != 10*time.Second+time.Millisecond {
			t.Errorf("duration = %v, want %v", took, 10*time.Second+time.Millisecond)
		}
	})
}

func TestMutatingCallsCountAndOthersDoNot(t *testing.T) {
	var got []bool
	e := Emit(func(ev *homelabv1.Event) { got = append(got, ev.GetCall().GetMutating()) })
	for _, c := range []struct {
		p    Program
		verb string
	}{{CallImage, "fetch"}, {CallSnippet, "write"}, {CallGuest, "install"}, {CallEtcd, "remove-member"}, {CallNode, "evict"}, {CallEtcd, "snapshot"}, {CallGuest, "verify"}} {
		_ = e.Call(c.p, []string{c.verb}, func() (int, error) { return 0, errors.New("a failed attempt counts too") })
	}
	if want := []bool{true, true, true, true, true, false, false}; !slices.Equal(got, want) {
		t.Errorf("result = %v, want %v", got, want)
	}
}

func TestEveryActionHasADeadline(t *testing.T) {
	short := []homelabv1.Action{
		homelabv1.Action_ACTION_RESET, homelabv1.Action_ACTION_RESUME, homelabv1.Action_ACTION_ADOPT, homelabv1.Action_ACTION_UNCORDON, homelabv1.Action_ACTION_LABEL,
		homelabv1.Action_ACTION_RESTART, homelabv1.Action_ACTION_SNIPPET, homelabv1.Action_ACTION_REBOOT,
	}
	for n, name := range homelabv1.Action_name {
		a := homelabv1.Action(n)
		if a == homelabv1.Action_ACTION_UNSPECIFIED || a == homelabv1.Action_ACTION_AWAIT { // no agent is sent these
			continue
		}
		got := action.StepTimeout(&agentv1.RunRequest{Step: &homelabv1.Step{Action: a}, Want: &homelabv1.GuestWant{}, Soak: durationpb.New(time.Minute)})
		if got < action.TimeoutMargin || got == action.TimeoutMargin && !slices.Contains(short, a) {
			t.Errorf("deadline of %v = %v, want one of its own", name, got)
		}
	}
}
