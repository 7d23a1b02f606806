package controller

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/engine"
	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/remediation"
)

// updateFault is a fault that is injected into an update.
type updateFault string

const (
	killedController updateFault = "killed controller"
	hostPowerCut     updateFault = "power cut of the host"
	fullPowerCut     updateFault = "power cut of everything"
	hostStaysOff     updateFault = "host stays off"
	personPauses     updateFault = "pause"
)

// hostUpdatePhase is a moment in the update of a host.
type hostUpdatePhase string

const (
	duringInstallation hostUpdatePhase = "installation"
	duringDrain        hostUpdatePhase = "drain"
	duringReboot       hostUpdatePhase = "reboot"
	duringReturn       hostUpdatePhase = "return"
)

// Each fault strikes during the update of pve2, so one host is done and one is to come. With -v, the test prints what came of each.
func TestHostUpdateFaultIsOvercomeOrReported(t *testing.T) {
	t.Parallel()
	faults := []updateFault{killedController, hostPowerCut, fullPowerCut, hostStaysOff, personPauses}
	phases := []hostUpdatePhase{duringInstallation, duringDrain, duringReboot, duringReturn}
	rows := make([]string, len(faults)*len(phases))
	t.Cleanup(func() { t.Log("\n|fault|during|an hour later|way out|\n|-|-|-|-|\n" + strings.Join(rows, "\n")) })
	for i := range rows {
		fault := faults[i/len(phases)]
		phase := phases[i%len(phases)]
		t.Run(fmt.Sprint(fault, " during ", phase), func(t *testing.T) {
			t.Parallel()
			u := updateWithFault(t, fault, phase)
			state := u.checkUnattended()
			fix := u.finish()
			rows[i] = fmt.Sprintf("|%s|%s|%s|%s|", fault, phase, state, fix)
		})
	}
}

// faultedUpdate is an update of three hosts and three servers with an injected fault.
type faultedUpdate struct {
	t     *testing.T
	f     *fakeFleet
	c     *testController
	fault updateFault
	phase hostUpdatePhase
	// claimedSuccess is true if the command has ended as if all were done.
	claimedSuccess bool
	injected       atomic.Bool
	rebootsAtFault atomic.Int64

	mu       sync.Mutex
	received []string // notifications
}

func updateWithFault(t *testing.T, fault updateFault, phase hostUpdatePhase) *faultedUpdate {
	u := &faultedUpdate{t: t, fault: fault, phase: phase}
	phone := httptest.NewServer(http.HandlerFunc(u.receive))
	t.Cleanup(phone.Close)
	u.f, u.c = newUpdatableFleet(t, fleettest.Spec(3), "generic+"+phone.URL)
	if fault == hostStaysOff {
		u.c.engine.Timing.ResponseTimeout = 100 * time.Millisecond
	}
	u.f.offerKernel("pve1", "pve2", "pve3", "k3s-1", "k3s-2", "k3s-3")
	u.armFault()
	o := u.c.sendApply(t.Context(), updateOfAll())
	if !u.injected.Load() {
		t.Fatalf("it never came to that: %v, %v", o.err, u.f.steps)
	}
	if fault == killedController || fault == fullPowerCut {
		u.c.kill()
		u.f.awaitSteps()
		u.c = u.f.startController()
		return u
	}
	u.claimedSuccess = o.err == nil && engine.FinalState(o.summary) == store.StateDone
	return u
}

// armFault arranges for the fault to be injected in its phase.
func (u *faultedUpdate) armFault() {
	f := u.f
	if u.phase == duringReboot {
		f.withLock(func() { f.agents["pve2"].staysOff = true })
		f.whileWaiting = u.injectFault
		return
	}
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		reached := map[hostUpdatePhase]bool{
			duringInstallation: s.GetId() == "host_install/pve2",
			duringDrain:        s.GetGuest() == "k3s-2" && s.GetAction() == homelabv1.Action_ACTION_DRAIN,
			duringReturn:       s.GetGuest() == "k3s-2" && slices.Contains(f.rebootedHosts(), "pve2"),
		}
		if when == "before" && reached[u.phase] {
			u.injectFault()
		}
	}
}

func (u *faultedUpdate) injectFault() {
	if u.injected.Swap(true) {
		return
	}
	u.rebootsAtFault.Store(int64(len(u.f.rebootedHosts())))

	var losePower []string
	switch u.fault {
	case killedController:
		u.c.reconciler.Shutdown()
	case fullPowerCut:
		u.c.reconciler.Shutdown()
		losePower = hostNames(3)
	case hostPowerCut, hostStaysOff:
		losePower = []string{"pve2"}
	case personPauses:
		u.c.pauseNow(u.t, "not now")
	}

	u.f.withLock(func() {
		for _, host := range losePower {
			u.f.agents[host].switchOff()
		}
		u.f.agents["pve2"].system.unfinished = len(losePower) > 0 && u.phase == duringInstallation
	})
	if u.fault != hostStaysOff {
		u.switchHostsOn()
	}
}

func (u *faultedUpdate) switchHostsOn() {
	u.f.withLock(func() {
		for _, a := range u.f.agents {
			if a.off {
				a.switchOn()
			}
		}
	})
}

// runUnattended lets an hour pass, in which the controller checks the fleet and does what is due.
func (u *faultedUpdate) runUnattended() {
	for _, d := range []time.Duration{0, 5 * time.Minute, 25 * time.Minute, 30 * time.Minute} {
		u.f.clock.advance(d)
		if err := u.c.watcher.Check(u.t.Context()); err != nil {
			u.t.Fatal(err)
		}
		u.c.reconcileOnce(u.t)
	}
}

// checkUnattended checks and describes what has come of the update while nobody was there.
func (u *faultedUpdate) checkUnattended() string {
	u.runUnattended()
	if u.fault == personPauses {
		return u.checkPause()
	}
	behind := u.f.outdatedMachines()
	problems := u.c.problems(u.t)
	switch {
	case len(behind)+len(problems) == 0:
		return "all is installed, and runs"
	case u.claimedSuccess && len(behind) > 0:
		return u.reportFailure("the command has succeeded, and %v are not updated", behind)
	case len(problems) == 0:
		return u.reportFailure("doctor passes, and %v are not updated", behind)
	case u.fault == hostStaysOff && slices.Contains(u.f.rebootedHosts(), "pve3"):
		return u.reportFailure("pve3 has rebooted while pve2 is off")
	case !u.wasNotified("pve2") && !u.wasNotified("k3s-2"):
		return u.reportFailure("no notification names the machine; problems: %v", problems)
	}
	return "notified; doctor fails: " + strings.Join(problems, ", ")
}

func (u *faultedUpdate) checkPause() string {
	u.c.resumeNow(u.t, "")
	u.runUnattended()
	since := u.f.rebootedHosts()[u.rebootsAtFault.Load():]
	switch {
	case len(since) > 0:
		return u.reportFailure("%v rebooted after the pause", since)
	case u.claimedSuccess:
		return u.reportFailure("the command has succeeded")
	case u.wasNotified("failed"):
		return u.reportFailure("a notification calls the pause a failure")
	}
	return "no reboot, also after resume; doctor: " + cmp.Or(strings.Join(u.c.problems(u.t), ", "), "passes")
}

// finish removes the cause, and types what doctor says. It returns those commands.
func (u *faultedUpdate) finish() string {
	if u.fault == hostStaysOff {
		u.switchHostsOn()
		u.runUnattended()
	}
	var typed []string
	const patience = 3
	for range patience {
		typed = append(typed, u.c.runFix(u.t, u.c.firstAdvice(u.t))...)
	}
	if u.fault == personPauses { // nothing has failed, so nothing advises to go on
		typed = append(typed, u.c.runFix(u.t, remediation.Update.To("to go on", "--hosts"))...)
	}
	fix := cmp.Or(strings.Join(typed, "; "), "none")
	if left := slices.Concat(u.f.outdatedMachines(), u.c.problems(u.t), u.cordoned()); len(left) > 0 {
		return u.reportFailure("%s, which leaves %v", fix, left)
	}
	return fix
}

func (u *faultedUpdate) cordoned() (texts []string) {
	u.f.withLock(func() {
		for name, node := range u.f.Nodes {
			if node.GetCordoned() {
				texts = append(texts, "cordoned:"+name)
			}
		}
	})
	return texts
}

// reportFailure fails the test, and returns the text for the table.
func (u *faultedUpdate) reportFailure(format string, args ...any) string {
	u.t.Helper()
	text := fmt.Sprintf(format, args...)
	u.t.Errorf("%s\nsteps: %v\nnotifications: %q\nlast run: %s", text, u.f.steps, u.notifications(), u.c.describeLastRun(u.t))
	return "WRONG: " + text
}

func (u *faultedUpdate) receive(_ http.ResponseWriter, req *http.Request) {
	text, _ := io.ReadAll(req.Body) // a controller that is killed may send only a part
	u.mu.Lock()
	defer u.mu.Unlock()
	u.received = append(u.received, string(text))
}

// notifications returns those that have arrived, or are on their way.
func (u *faultedUpdate) notifications() (texts []string) {
	for _, notice := range must(u.c.Store.Notices.Change(u.t.Context(), func(*store.Notices) {})).Queue {
		texts = append(texts, notice.Text)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.DeleteFunc(append(texts, u.received...), func(text string) bool { return strings.Contains(text, "certificate") })
}

func (u *faultedUpdate) wasNotified(word string) bool {
	return slices.ContainsFunc(u.notifications(), func(text string) bool { return strings.Contains(text, word) })
}

// firstAdvice returns the first fix from doctor that changes something, or the zero Fix.
func (r *testController) firstAdvice(t *testing.T) remediation.Fix {
	t.Helper()
	for _, p := range problem.Of(must(r.watcher.Status(t.Context(), rpc.ProbeGuests)), r.Now()) {
		if !failsDoctor(p) {
			continue
		}
		for _, fix := range p.Fixes() {
			if len(changingCommands(fix)) > 0 {
				return fix
			}
		}
	}
	return remediation.Fix{}
}

func changingCommands(fix remediation.Fix) (commands []remediation.Fix) {
	for w := &fix; w != nil; w = w.Next {
		if w.Kind == remediation.KindCommand && !w.Command.IsReadOnly() {
			commands = append(commands, *w)
		}
	}
	return commands
}

// runFix runs the commands of a fix with --yes, and returns them.
func (r *testController) runFix(t *testing.T, fix remediation.Fix) (lines []string) {
	t.Helper()
	for _, w := range changingCommands(fix) {
		line := w.Line()
		o := r.sendApply(t.Context(), requestOf(t, w))
		if o.err != nil || o.summary.GetFailed()+o.summary.GetRefused() > 0 {
			t.Errorf("%s: got %v, want nothing failed or refused\n%s", line, o.err, r.describeLastRun(t))
			line += " (WRONG: it fails)"
		}
		lines = append(lines, line)
	}
	return lines
}

func requestOf(t *testing.T, w remediation.Fix) *controllerv1.ApplyRequest {
	t.Helper()
	req := updateOf(w.Names()...)
	switch {
	case w.IsPlain(remediation.Update):
	case w.Command == remediation.Update && slices.Equal(w.Args[len(w.Names()):], []string{"--hosts"}):
		req.Operation.All = true
	case w.IsPlain(remediation.RebootHost):
		req.Operation.Kind = controllerv1.OperationKind_OPERATION_KIND_REBOOT
	case w.IsPlain(remediation.Undrain):
		req.Operation = &controllerv1.Operation{Kind: controllerv1.OperationKind_OPERATION_KIND_UNDRAIN, Host: w.Args[0]}
	case w.IsPlain(remediation.Apply):
		req.Operation = nil
	default:
		t.Fatalf("this test cannot type: %s", w.Line())
	}
	return req
}
