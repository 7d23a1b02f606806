//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

// runConfirmed runs a command of hlctl, such as guests recreate k3s-2, with --yes.
func (l *lab) runConfirmed(args ...string) runResult {
	l.t.Helper()
	return l.startRun(l.config, nil, args...).wait()
}

// mustDo is like runConfirmed, and checks the exit code.
func (l *lab) mustDo(exit int, args ...string) runResult {
	l.t.Helper()
	a := l.runConfirmed(args...)
	if a.exit != exit {
		l.t.Fatalf("hlctl %s: exit %d expected\n%s", strings.Join(args, " "), exit, a)
	}
	return a
}

// allText returns all text of an apply: notes, waits, failures and the reasons of its steps.
func (a runResult) allText() string {
	var b strings.Builder
	for _, e := range a.events {
		if e.Text != "" {
			fmt.Fprintf(&b, "%s %s\n", e.Guest, e.Text)
		}
	}
	return b.String() + a.stderr
}

// mustReport checks that the text of an apply contains each of the words.
func (l *lab) mustReport(a runResult, words ...string) {
	l.t.Helper()
	text := a.allText()
	for _, w := range words {
		if !strings.Contains(text, w) {
			l.t.Errorf("it does not say %q: %s\n%s", w, text, a)
		}
	}
}

// mustTouchNothing wants an apply to have begun no step and changed nothing.
func (l *lab) mustTouchNothing(a runResult) {
	l.t.Helper()
	if steps := a.steps(); len(steps) > 0 {
		l.t.Errorf("steps %q were begun\n%s", steps, a)
	}
	if a.summary != nil && a.summary.MutatingCalls != 0 {
		l.t.Errorf("%d calls changed something\n%s", a.summary.MutatingCalls, a)
	}
}

// mustBegin wants a run to have begun each of the steps.
func (l *lab) mustBegin(a runResult, steps ...string) {
	l.t.Helper()
	expect.Contains(l.t, strings.Join(a.steps(), " "), steps...)
}

// mustRefuse wants an apply to leave a guest alone, for a reason that has the words. A host agent may report a fault a few seconds late.
func (l *lab) mustRefuse(spec, guest string, words ...string) {
	l.t.Helper()
	l.awaitNote(spec, guest, words...)

	before := len(l.calls())
	l.mustTouchNothing(l.mustApply(spec, 3))
	for _, c := range l.calls()[before:] {
		if !c.byHand() && c.isMutating() && !c.concernsArchives() {
			l.t.Errorf("a refused apply called %q on %s", c.Argv, c.Host)
		}
	}
}

// awaitNote waits until the plan's notes about a guest have the words.
func (l *lab) awaitNote(spec, guest string, words ...string) {
	l.t.Helper()
	l.eventually(fmt.Sprintf("a note about %s with %q", guest, words), func() (bool, string) {
		p, _ := l.plan(spec)
		notes := fmt.Sprint(slices.DeleteFunc(p.Notes, func(n noteDoc) bool { return n.Guest != guest }))
		return !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(notes, w) }), fmt.Sprint(notes, p.Steps)
	})
}

// awaitSteps waits until the plan has steps, and returns them.
func (l *lab) awaitSteps() []stepDoc {
	l.t.Helper()
	var p planDoc
	l.eventually("a plan with steps", func() (bool, string) {
		p, _ = l.plan(l.spec)
		return len(p.Steps) > 0, fmt.Sprint(p.Notes)
	})
	return p.Steps
}

// converge applies until everything is done. Three applies must be enough, not counting those that could begin no step yet.
func (l *lab) converge(spec string) runResult {
	l.t.Helper()
	var a runResult
	var unfinished []runResult
	l.eventually("apply succeeds", func() (bool, string) {
		a = l.apply(spec)
		if a.exit != 0 && len(a.steps()) > 0 {
			unfinished = append(unfinished, a)
		}
		if len(unfinished) == 3 {
			l.t.Fatalf("three applies have not finished the work:\n%v", unfinished)
		}
		return a.exit == 0, a.String()
	})
	return a
}

// mustSettleInOneApply runs one apply, after which the guests are healthy and nothing is left to do.
func (l *lab) mustSettleInOneApply(spec string, guests ...string) runResult {
	l.t.Helper()
	a := l.mustApply(spec, 0)
	l.mustBeHealthy(guests...)
	l.awaitEndOfGuestAgentCalls()
	l.mustChangeNothing(spec)
	return a
}

// awaitEndOfGuestAgentCalls waits for a check in the background that began before a guest accepted SSH. Such a check makes all
// its calls through the QEMU guest agent, one right after the other.
func (l *lab) awaitEndOfGuestAgentCalls() {
	l.t.Helper()
	const longestGap = 2 * time.Second
	var seen int
	var changed time.Time
	l.eventually("no check uses the QEMU guest agent", func() (bool, string) {
		count := 0
		for _, c := range l.calls() {
			if slices.Contains(c.Argv, "exec") {
				count++
			}
		}
		if count != seen {
			seen = count
			changed = time.Now()
		}
		return time.Since(changed) > longestGap, fmt.Sprint(count, " calls")
	})
}

// awaitHealth waits until a guest is shown in one state of health, and gives it.
func (l *lab) awaitHealth(name, health string) guestDoc {
	l.t.Helper()
	var g guestDoc
	l.eventually(name+" "+health, func() (bool, string) {
		g = l.guests()[name]
		return g.Health == health, fmt.Sprintf("%+v", g)
	})
	return g
}

func (l *lab) awaitStatus(words ...string) {
	l.t.Helper()
	for _, w := range words {
		l.eventually("status says "+w, func() (bool, string) {
			r := l.hlctl("status")
			return strings.Contains(r.stdout, w), r.stdout
		})
	}
}

// inGuest runs a shell command as root in a guest.
func (l *lab) inGuest(guest, command string) {
	l.t.Helper()
	l.hlctl("exec", guest, "--", "sudo", "sh", "-c", command).mustExit(l.t, 0)
}

// output returns what a script of root's prints in a guest.
func (l *lab) output(guest, script string) string {
	l.t.Helper()
	r := l.hlctl("exec", guest, "--", "sudo", "sh", "-c", script)
	r.mustExit(l.t, 0)
	return r.stdout
}

func (l *lab) shellOutput(guest, script string) string {
	return l.hlctl("exec", guest, "--", "sh", "-c", script).stdout
}

func (l *lab) mustAnswer(guest, command, want string) {
	l.t.Helper()
	if r := l.hlctl("exec", guest, "--", "sh", "-c", command); strings.TrimSpace(r.stdout) != want {
		l.t.Errorf("%s in %s should print %q: %s", command, guest, want, r)
	}
}
