//go:build e2e

package e2e

import (
	"flag"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/internal/xslices"
)

// victims are the programs that can be killed. Each entry looks up the process before the apply begins, and returns
// a function that kills it at once.
var victims = map[string]func(l *lab, host string, a *activeRun) func(){
	"controller": func(l *lab, _ string, _ *activeRun) func() { return l.killFunc(l.controllerPID("controller-1")) },
	"agent":      func(l *lab, host string, _ *activeRun) func() { return l.killFunc(l.agentPID(host)) },
	"driver":     func(l *lab, host string, _ *activeRun) func() { return l.killFunc(l.driverPID(host)) },
	"hlctl":      func(_ *lab, _ string, a *activeRun) func() { return a.kill },
}

func (l *lab) killFunc(pid int, ok bool) func() {
	l.t.Helper()
	if !ok {
		l.t.Fatal("it does not run, so it cannot be killed")
	}
	return func() { l.kill(pid) }
}

// killWhen runs an apply, kills at the first matching event, and restarts the killed programs at once, as systemd would.
// It returns the apply's result without checking it.
func (l *lab) killWhen(spec, what string, is func(eventDoc) bool, aim func(*activeRun) func(eventDoc)) runResult {
	l.t.Helper()
	return l.killIn(what, is, aim, "apply", "-f", spec)
}

// killIn is like killWhen for any command of hlctl that runs a plan. On a busy machine the cluster can briefly look unhealthy.
// The command then does nothing, and is repeated as a user would repeat it.
func (l *lab) killIn(what string, is func(eventDoc) bool, aim func(*activeRun) func(eventDoc), args ...string) runResult {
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

func (l *lab) killOnce(is func(eventDoc) bool, aim func(*activeRun) func(eventDoc), args ...string) (a runResult, killed bool) {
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

// Without the agent among them, a step goes on while the next command begins.
var killAtSteps = flag.String("kill", "controller,agent,hlctl", "who is killed at each step boundary; controller or hlctl must be among them")

// killAtEachStep runs a command until it succeeds. Each time that it begins a step with a chosen verb for the first time, the
// controller, the agent of that step's host and hlctl are killed, and the same command is typed again. It
// returns the verbs of all steps in their order, each once.
func (l *lab) killAtEachStep(chosen func(verb string) bool, args ...string) (verbs []string) {
	l.t.Helper()

	begun := map[string]bool{}
	verbOf := func(e eventDoc) string { return strings.Split(e.Step, "/")[0] }

	for last := time.Now(); ; {
		var at eventDoc
		isNew := func(e eventDoc) bool { // a check changes no guest
			return e.Kind == "step-started" && verbOf(e) != "check" && chosen(verbOf(e)) && !begun[verbOf(e)+" "+e.Guest]
		}
		a, killed := l.killOnce(isNew, func(a *activeRun) func(eventDoc) {
			kills := map[string][]func(){}
			for _, host := range l.hostNames() {
				for victim := range strings.SplitSeq(*killAtSteps, ",") {
					kills[host] = append(kills[host], victims[victim](l, host, a))
				}
			}
			return func(e eventDoc) {
				at = e
				for _, kill := range kills[e.Host] {
					kill()
				}
			}
		}, args...)

		for _, e := range a.events {
			if e.Kind == "step-started" && !slices.Contains(verbs, verbOf(e)) {
				verbs = append(verbs, verbOf(e))
			}
		}

		switch {
		case killed:
			l.t.Logf("killed at %s after %.0f s", at.Step, time.Since(last).Seconds())
			begun[verbOf(at)+" "+at.Guest] = true
			last = time.Now()
		case a.exit == 0:
			return verbs
		case time.Since(last) > hangTimeout:
			l.t.Fatalf("hlctl %s does not go on\n%s", strings.Join(args, " "), a)
		default:
			if failed := a.failures(); failed != "" {
				l.t.Log(failed)
			}
			time.Sleep(time.Second)
		}
	}
}

// mustResume is like killAtEachStep, and wants steps with these verbs in this order. CI kills at one of these verbs only.
func (l *lab) mustResume(verbs string, args ...string) {
	l.t.Helper()
	want := strings.Fields(verbs)
	chosen := func(verb string) bool { return sweepsAll() || slices.Contains(sample(want, 1), verb) }
	all := l.killAtEachStep(chosen, args...)
	got := xslices.Filter(all, func(verb string) bool { return slices.Contains(want, verb) })
	if !slices.Equal(got, want) {
		l.t.Errorf("hlctl %s had the steps %s, want %s among them", strings.Join(args, " "), all, want)
	}
}

// startOfStep matches the start of a step whose id has the prefix.
func startOfStep(prefix string) func(eventDoc) bool {
	return func(e eventDoc) bool { return e.Kind == "step-started" && strings.HasPrefix(e.Step, prefix) }
}

// aimAt returns the aim of killIn for some victims. An agent or a driver is the one of host.
func (l *lab) aimAt(host string, who ...string) func(*activeRun) func(eventDoc) {
	return func(a *activeRun) func(eventDoc) {
		var kills []func()
		for _, victim := range who {
			kills = append(kills, victims[victim](l, host, a))
		}
		return func(eventDoc) {
			for _, kill := range kills {
				kill()
			}
		}
	}
}

// finishThroughAKill kills the controller when a step starts, and waits until the next one has finished with no command.
func (l *lab) finishThroughAKill(step string, guests []string, args ...string) {
	l.t.Helper()
	l.killIn(step, startOfStep(step), l.aimAt("", "controller"), args...)
	l.awaitEndOfGoal()
	l.mustBeHealthy(guests...)
}

func (l *lab) awaitEndOfGoal() {
	l.t.Helper()
	l.eventually("the command ends by itself", func() (bool, string) {
		l.hlctl("runs", "follow") // waits for a run without observing the fleet
		status := inOneLine(l.hlctl("status").stdout)
		goesOn := strings.Contains(status, "is in progress") || strings.Contains(status, "will resume automatically")
		return !goesOn && l.hlctl("doctor").exit == 0, status
	})
}
