package agent

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	"github.com/homeiac/homelab/internal/fact"
)

func TestRepeatedStepReturnsTheEarlierResult(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	first := w.mustRun(resetStep)

	for _, tc := range []struct {
		name    string
		run     int64
		repeats bool
		resets  int
	}{
		{"repetition", 1, true, 0},
		{"new request", 1, false, 1},
		{"repetition in another run", 2, true, 1},
	} {
		w.run = tc.run
		req := w.request(resetStep)
		req.Repeats = tc.repeats

		s, err := w.runStep(req)
		if err != nil || len(s.calls()) != tc.resets || s.result.GetText() != first.result.GetText() {
			t.Errorf("%s: got %v, %v and the calls %q, want the same result and %d resets", tc.name, s.result, err, s.calls(), tc.resets)
		}
	}
}

func TestStopCutsPowerOnlyIfQEMUStaysUnreachable(t *testing.T) {
	for unreachableFor, cutsPower := range map[time.Duration]bool{30 * time.Second: false, time.Hour: true} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			vm := w.addRunningVM()
			w.setFault(memorytest.QEMUHangs)

			began := time.Now()
			w.site.AtBoundary = func(memorytest.Boundary, string) error {
				if time.Since(began) >= unreachableFor {
					w.setFault(memorytest.NoFault)
				}
				return nil
			}
			w.mustRun(stopStep)

			if got := slices.Contains(w.driver.stops, "stop"); got != cutsPower || vm.State != memorytest.Stopped {
				t.Errorf("silent for %v: power cut = %t and VM is %v, want %t and stopped", unreachableFor, got, vm.State, cutsPower)
			}
		})
	}
}

func TestRemovalWaitsOnlyForVotesThatItNeeds(t *testing.T) {
	t.Parallel()
	const staying, leaving = "k3s-2", stoppedMember
	l := newQuickLab(t, 3)
	through := l.startCluster()

	for _, tc := range []struct {
		latency map[string]time.Duration
		limit   time.Duration
	}{
		{map[string]time.Duration{leaving: time.Hour}, 3 * time.Second},
		{map[string]time.Duration{leaving: time.Hour, staying: 4 * time.Second}, 30 * time.Second},
	} {
		l.mustRun(3, joinStep, through)
		ref := l.nodeRef(3)
		l.mustRun(3, haltStep)

		l.agents[0].guests.Interceptor = &injector{latency: tc.latency}
		may, err := l.agents[0].MayLeave(t.Context(), &agentv1.MayLeaveRequest{Through: l.guest(1), Member: ref})
		if !fact.IsYes(may.GetAllowed()) {
			t.Errorf("latency %v: MayLeave = %v, %v, want yes", tc.latency, may, err)
		}

		in := &injector{latency: tc.latency}
		if err := l.tryLeave(in, 3, ref); err != nil || in.skipped > tc.limit {
			t.Fatalf("latency %v: got %v after a delay of %v, want success within %v", tc.latency, err, in.skipped, tc.limit)
		}
		if in.skipped == 0 {
			t.Errorf("latency %v: no call was delayed", tc.latency)
		}
		l.wantServers(2)
		l.mustRun(3, cleanStep)
	}
}
