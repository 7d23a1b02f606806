package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/xslices"
)

// sweepsAll is false for a sample of one point in each step. Any other value of SWEEP is the seed of that sample.
func sweepsAll() bool { return os.Getenv("SWEEP") == "all" }

// sweep has the fault points of a scenario, by the name of their step.
type sweep struct {
	mu                        sync.Mutex
	pending                   map[string][]faultPoint
	found, absorbed, injected map[string]int
}

// sweptLab is a lab in which a sweep runs.
type sweptLab struct {
	*lab
	sweep *sweep
	last  string // the latest fault
	after string // see injector
}

// scenario prepares a lab. Its round runs steps with mustRunWithFault, checks their results, and leaves the lab ready for the next round.
type scenario func(*sweptLab) (round func())

// runSweep repeats the round of a scenario until no point is left. A whole sweep uses several labs, because rounds mostly wait.
func runSweep(t *testing.T, servers, labs int, prepare scenario) {
	t.Helper()
	if !sweepsAll() {
		labs = 1
	}

	s := &sweep{pending: map[string][]faultPoint{}, found: map[string]int{}, absorbed: map[string]int{}, injected: map[string]int{}}
	var running sync.WaitGroup
	for range labs {
		running.Go(func() {
			for s.useLab(t, servers, prepare) && s.hasPoints() {
				t.Log("continuing in a new lab")
			}
		})
	}
	running.Wait()

	// Some calls depend on timing, and do not occur in every round.
	for _, name := range slices.Sorted(maps.Keys(s.found)) {
		t.Logf("%s: %d points, %d injected, and %d more stalls that a command waits out", name, s.found[name], s.injected[name], s.absorbed[name])
		if sweepsAll() && s.injected[name] <= s.found[name]/2 {
			t.Errorf("%s: most calls did not occur again, so their names are not stable", name)
		}
	}
}

// useLab runs rounds in a new lab until one fails or no point is left. It reports whether it has injected any fault.
func (s *sweep) useLab(t *testing.T, servers int, prepare scenario) bool {
	t.Helper()
	l := &sweptLab{sweep: s}
	t.Run("lab", func(t *testing.T) {
		defer func() {
			if t.Failed() {
				t.Log("the latest fault:", cmp.Or(l.last, "none"))
			}
		}()

		l.lab = newQuickLab(t, servers)
		round := prepare(l)
		round()
		for s.hasPoints() {
			round()
		}
	})
	return l.last != ""
}

func (s *sweep) hasPoints() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.pending) > 0
}

// takePoint returns the next point of a step, or the zero point for an undisturbed run.
func (s *sweep) takePoint(name string) faultPoint {
	s.mu.Lock()
	defer s.mu.Unlock()

	left := s.pending[name]
	if len(left) == 0 {
		return faultPoint{}
	}
	s.pending[name] = left[1:]
	if len(left) == 1 {
		delete(s.pending, name)
	}
	return left[0]
}

func (s *sweep) requeuePoint(name string, p faultPoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.fault != "" {
		s.pending[name] = append(s.pending[name], p)
	}
}

// recordRun counts a run of a step. The first run supplies the points.
func (s *sweep) recordRun(name string, in *injector) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if in.injected {
		s.injected[name]++
	}
	if s.found[name] > 0 || len(in.seen) == 0 {
		return
	}

	points := xslices.Without(in.seen, func(p faultPoint) bool { return p.fault == absorbedStall })
	s.found[name] = len(points)
	s.absorbed[name] = len(in.seen) - len(points)
	s.pending[name] = points
	if !sweepsAll() {
		seed := uint64(crc32.ChecksumIEEE([]byte(os.Getenv("SWEEP") + name)))
		s.pending[name] = []faultPoint{points[rand.New(rand.NewPCG(seed, 0)).IntN(len(points))]}
	}
}

// mustRunWithFault is runWithFault for a step that must succeed.
func (l *sweptLab) mustRunWithFault(name string, n int, action homelabv1.Action, modifiers ...func(*agentv1.RunRequest)) {
	l.t.Helper()
	if err := l.runWithFault(name, n, action, modifiers...); err != nil {
		l.t.Fatalf("%s: %v", name, err)
	}
}

// runWithFault runs a step on host n, with the next of its faults. To save restarts of k3s, a repetition gets a further fault
// if the guest is in a state from which another round finishes the step.
func (l *sweptLab) runWithFault(name string, n int, action homelabv1.Action, modifiers ...func(*agentv1.RunRequest)) error {
	l.t.Helper()
	in := l.nextInjector(name)
	first := in
	defer func() {
		l.sweep.recordRun(name, in)
		if in != first && !in.injected {
			l.sweep.requeuePoint(name, in.chosen) // a repetition skips some calls
		}
	}()

	return l.repeatAsController(func(repeats func(*agentv1.RunRequest)) error {
		err := l.tryThrough(in, n, action, append(slices.Clone(modifiers), repeats)...)
		if in.chosen.fault == cutInput {
			l.mustSucceedInGuest(n, "! grep -rls '"+cutMark+"' /etc/rancher /usr/local/bin /var/lib/hl "+k3s.ImagesDir+" | grep -v '.hl-new$'")
		}
		if errdefs.IsUnknown(err) && in.leftNoNewState() {
			l.sweep.recordRun(name, in)
			in = l.nextInjector(name)
		}
		return err
	})
}

func (l *sweptLab) nextInjector(name string) *injector {
	p := l.sweep.takePoint(name)
	if p.fault != "" {
		l.last = fmt.Sprintf("%s: %s at %s", name, p.fault, p.call)
	}
	return &injector{chosen: p, after: l.after}
}

// repeatAsController makes attempts at a step of a new run, by the controller's rule but with shorter pauses.
func (l *lab) repeatAsController(attempt func(repeats func(*agentv1.RunRequest)) error) (err error) {
	l.run++
	failures := 0
	wait.Until(l.t.Context(), step.FirstPoll, wait.UnreachableTimeout, func() bool {
		err = attempt(func(r *agentv1.RunRequest) { r.Repeats = err != nil })
		if errdefs.IsUnknown(err) {
			return false
		}

		failures++
		isRetried := errdefs.KindOf(err) == errdefs.ErrUnavailable || errors.Is(err, errdefs.ErrBusy)
		return !isRetried || failures == 4
	})
	return err
}

// tryLeave removes guest n from the cluster, with the calls going through in.
func (l *lab) tryLeave(in *injector, n int, ref *homelabv1.MemberRef) error {
	return l.repeatAsController(func(repeats func(*agentv1.RunRequest)) error {
		return l.tryThrough(in, 1, leaveStep, l.aboutGuest(n, ref), repeats)
	})
}

// tryThrough makes one attempt at a step, whose calls go through in.
func (l *lab) tryThrough(in *injector, n int, action homelabv1.Action, modifiers ...func(*agentv1.RunRequest)) error {
	svc := l.agents[n-1]
	handler := svc.handlers[action]
	defer func() {
		svc.handlers[action] = handler
		svc.guests.Interceptor = nil
	}()

	svc.guests.Interceptor = in
	svc.handlers[action] = func(ctx context.Context, req *agentv1.RunRequest, emit step.Emit) (*agentv1.StepResult, error) {
		return handler(ctx, req, func(e *homelabv1.Event) {
			in.trackProgress(e)
			emit(e)
		})
	}
	_, err := l.runStep(n, action, modifiers...)
	return err
}

// mustSucceedInGuest runs commands in guest n, each of which must succeed. It is cheaper than runInGuest, because it uses SSH.
func (l *lab) mustSucceedInGuest(n int, commands ...string) {
	l.t.Helper()
	shell, err := l.agents[n-1].guests.Open(l.t.Context(), l.guest(n))
	if err != nil {
		l.t.Fatal(err)
	}
	defer shell.Close()

	for _, command := range commands {
		res, err := shell.Run(l.t.Context(), command, nil)
		if err := cmp.Or(err, res.Check(command)); err != nil {
			l.t.Fatalf("in k3s-%d: %v", n, err)
		}
	}
}
