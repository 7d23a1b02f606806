//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// moment is a point in the making of one guest: the first event that is it.
type moment struct {
	name string
	// step is the step's verb; with text, what its progress says then. A step
	// may be too fast to say it, and its end counts as well.
	step, kind, text string
}

func (m moment) is(e eventDoc, guest, host string) bool {
	id := m.step + "/" + host + "/" + guest
	switch {
	case m.step == "fetch":
		id = "fetch/" + host + "/lab"
	case m.step == "join" && guest == "k3s-1":
		id = "init/" + host + "/" + guest // the first one joins nobody
	}
	if e.Step != id {
		return false
	}
	if m.text != "" {
		return strings.Contains(e.Text, m.text) || e.Kind == "step-done"
	}
	return e.Kind == m.kind
}

// story is a part of a guest's making, as moments in their order.
type story struct {
	name    string
	options options
	// servers makes every guest a server.
	servers bool
	moments []moment
}

var stories = []story{
	{
		name: "while guests are made", options: options{hosts: 4, real: true}, servers: false,
		moments: []moment{
			{name: "fetch begins", step: "fetch", kind: "step-started"},
			{name: "create begins", step: "create", kind: "step-started"},
			{name: "qm create is at work", step: "create", text: "creating VM"},
			{name: "create is done", step: "create", kind: "step-done"},
		},
	},
	{
		name: "while guests boot and join", options: options{hosts: 6}, servers: false,
		moments: []moment{
			{name: "start begins", step: "start", kind: "step-started"},
			{name: "boot begins", step: "boot", kind: "step-started"},
			{name: "cloud-init runs", step: "boot", text: "cloud-init is running"},
			{name: "join begins", step: "join", kind: "step-started"},
			{name: "k3s is installed", step: "join", text: "installing and starting k3s"},
			{name: "join is done", step: "join", kind: "step-done"},
		},
	},
	{
		name: "while servers join", options: options{hosts: 5, tick: time.Second}, servers: true,
		moments: []moment{
			{name: "cluster-init begins", step: "join", kind: "step-started"},
			{name: "join begins", step: "join", kind: "step-started"},
			{name: "the configuration is written", step: "join", text: "writing the k3s configuration"},
			{name: "the learner waits", step: "join", text: "waiting for promotion"},
			{name: "the API is waited for", step: "join", text: "waiting for the k3s API"},
		},
	},
}

// victims are whom kill -9 hits; each gives the function that does it at once,
// looked up before the apply begins.
var victims = map[string]func(l *lab, host string, a *applying) func(){
	"controller": func(l *lab, _ string, _ *applying) func() { return l.killer(l.controllerPID("controller-1")) },
	"agent":      func(l *lab, host string, _ *applying) func() { return l.killer(l.agentPID(host)) },
	"driver":     func(l *lab, host string, _ *applying) func() { return l.killer(l.driverPID(host)) },
	"hlctl":      func(_ *lab, _ string, a *applying) func() { return a.kill },
}

func (l *lab) killer(pid int, ok bool) func() {
	l.t.Helper()
	if !ok {
		l.t.Fatal("it does not run, so it cannot be killed")
	}
	return func() { _ = syscall.Kill(pid, syscall.SIGKILL) } // one that ended by itself is as dead
}

// Killed at each moment in the making of a guest, everything is made all the
// same by the same command: one guest of a name, no volume left, one etcd member
// for each server. A lab goes through all moments of a story, one guest each.
func TestKilledInTheMiddleOfAnApply(t *testing.T) {
	begin(t)
	for victim, aim := range victims {
		for _, s := range stories {
			t.Run(victim+" "+s.name, func(t *testing.T) {
				begin(t)
				l := newLab(t, s.options)
				var servers []string
				for i, m := range s.moments {
					guest := fmt.Sprintf("k3s-%d", i+1)
					host := fmt.Sprintf("pve%d", i+1)
					if s.servers || i == 0 {
						servers = append(servers, guest)
					}

					spec := l.firstGuests(i+1, len(servers))
					began := time.Now()
					killed := l.killAt(spec, guest, host, m, aim)
					tries := l.convergeWithin(spec, 40*time.Second, victim+" killed when "+m.name)
					t.Logf("%s killed when %s of %s: that apply ended with %d after %.1f s; all was done by %d more after %.1f s",
						victim, m.name, guest, killed.exit, killed.took.Seconds(), tries, time.Since(began).Seconds())

					l.mustBeHealthy(names(i + 1)...)
					l.mustBeClean(slices.Clone(servers)...)
					if t.Failed() {
						t.Fatalf("after %s was killed when %s (%s)", victim, m.name, guest)
					}
				}
				l.mustChangeNothing(l.firstGuests(len(s.moments), len(servers)))
			})
		}
	}
}

// firstGuests is a Spec of the first n guests, of which the first are servers.
func (l *lab) firstGuests(n, servers int) string {
	l.t.Helper()
	return l.edited(l.spec, func(d doc) {
		all := at(d, "guests")
		for i := range len(all) {
			name := fmt.Sprintf("k3s-%d", i+1)
			switch {
			case i >= n:
				delete(all, name)
			case i < servers:
				at(all, name)["k3s"] = doc{"role": "server"}
			default:
				at(all, name)["k3s"] = doc{"role": "agent"}
			}
		}
	})
}

// killAt is killWhen at a moment in the making of a guest.
func (l *lab) killAt(spec, guest, host string, m moment, aim func(*lab, string, *applying) func()) applied {
	l.t.Helper()
	return l.killWhen(spec, fmt.Sprintf("%q of %s", m.name, guest), func(e eventDoc) bool { return m.is(e, guest, host) },
		func(a *applying) func(eventDoc) {
			shoot := aim(l, host, a)
			return func(eventDoc) { shoot() }
		})
}

// killWhen applies, kills at the first event that is it, and starts at once what
// was killed, as systemd would. It returns when the apply has ended, and that is
// its to say how.
func (l *lab) killWhen(spec, what string, is func(eventDoc) bool, aim func(*applying) func(eventDoc)) applied {
	l.t.Helper()
	return l.killIn(what, is, aim, "apply", "-f", spec)
}

// killIn is killWhen for any command of hlctl that carries out a plan. On a busy machine the cluster may
// look ill for a moment: then the command does nothing yet, and is typed again, as a person would.
func (l *lab) killIn(what string, is func(eventDoc) bool, aim func(*applying) func(eventDoc), args ...string) applied {
	l.t.Helper()
	for again := 3; ; again-- {
		a, killed := l.killOnce(is, aim, args...)
		if killed {
			return a
		}
		if again == 0 || a.exit == 0 {
			l.t.Fatalf("the moment %s never came\n%s\nsteps %q", what, a, a.steps())
		}
		l.t.Logf("the moment %s did not come yet\n%s", what, a)
		time.Sleep(time.Second)
	}
}

func (l *lab) killOnce(is func(eventDoc) bool, aim func(*applying) func(eventDoc), args ...string) (a applied, killed bool) {
	l.t.Helper()
	var once sync.Once
	var shoot func(eventDoc)
	aimed := make(chan struct{})
	shot := make(chan struct{})
	running := l.startRun(l.config, func(e eventDoc) {
		if is(e) {
			<-aimed
			once.Do(func() { shoot(e); close(shot) })
		}
	}, args...)

	shoot = aim(running)
	close(aimed)
	select {
	case <-shot:
	case <-running.done:
	}

	select {
	case <-shot:
		l.up()
		return running.wait(), true
	default:
		return running.wait(), false
	}
}

// convergeWithin applies until everything is done. While the run of a killed
// hlctl ends, another is refused; beside that three applies must do. It gives
// how many it took.
func (l *lab) convergeWithin(spec string, limit time.Duration, after string) int {
	l.t.Helper()
	deadline := time.Now().Add(limit)
	var story []string
	for tries := 0; tries < 3; {
		a := l.apply(spec)
		if a.exit == 0 {
			return len(story) + 1
		}
		story = append(story, a.String())
		if a.summary != nil {
			tries++
		}
		if time.Now().After(deadline) {
			break
		}
		time.Sleep(300 * time.Millisecond)
	}
	l.t.Fatalf("%s: it does not converge\n%s", after, strings.Join(story, "\n"))
	return 0
}

// An agent that dies in the middle of an apply and stays away takes only its own
// guest along; the apply gives it some time to come back.
func TestAnAgentThatDiesInTheMiddleAndStaysAway(t *testing.T) {
	begin(t)
	l := newLab(t, options{})
	spec := l.edited(l.spec, oneServer)

	pid, ok := l.agentPID("pve3")
	shoot := l.killer(pid, ok)
	var once sync.Once
	a := l.startApply(l.config, spec, func(e eventDoc) {
		if e.Kind == "step-started" && e.Step == "boot/pve3/k3s-3" {
			once.Do(shoot)
		}
	}).wait()
	text := a.failures()
	a.wantExit(t, 3)
	if !strings.Contains(text, "k3s-3") {
		t.Errorf("text = %q, want it to contain %q\n%s", text, "k3s-3", a)
	}
	if !strings.Contains(text, "pve3") {
		t.Errorf("text = %q, want it to contain %q\n%s", text, "pve3", a)
	}
	l.mustBeHealthy("k3s-1", "k3s-2")

	again := l.mustApply(spec, 3)
	text = again.notes("skipped", "k3s-3")
	if want := "host agent not responding since"; !strings.Contains(text, want) {
		t.Errorf("text = %q, want it to contain %q\n%s", text, want, again)
	}
	if again.summary.MutatingCalls != 0 {
		t.Errorf("again.summary.MutatingCalls = %v, want 0\n%s", again.summary.MutatingCalls, again)
	}

	l.fault("agent-start", "pve3")
	l.awaitState("pve3", "online")
	l.mustApply(spec, 0)
	l.mustBeHealthy(names(3)...)
	l.mustBeClean("k3s-1")
}

// Killed at random moments, from fixed seeds.
func TestKilledAtRandomMoments(t *testing.T) {
	begin(t)
	for seed := range uint64(3) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			begin(t)
			random := rand.New(rand.NewPCG(seed, 2))
			l := newLab(t, options{real: seed == 0})
			kinds := []string{"controller", "agent", "driver", "hlctl"}
			var history []string
			for range 5 {
				victim := kinds[random.IntN(len(kinds))]
				host := fmt.Sprintf("pve%d", 1+random.IntN(3))
				after := time.Duration(random.IntN(5000)) * time.Millisecond

				a := l.startApply(l.config, l.spec, nil)
				shoot := victims[victim](l, host, a)
				select {
				case <-time.After(after - time.Since(a.began)):
					shoot()
					history = append(history, fmt.Sprintf("%s (%s) after %s", victim, host, after))
				case <-a.done:
				}
				l.up()
				a.wait()
			}

			l.convergeWithin(l.spec, 40*time.Second, "killed "+strings.Join(history, ", "))
			l.mustBeHealthy(names(3)...)
			l.mustBeClean(names(3)...)
			l.mustChangeNothing(l.spec)
			if t.Failed() {
				t.Logf("killed %s", strings.Join(history, ", "))
			}
		})
	}
}
