package controller

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// crashAfter runs a command, ends the controller after a step, and starts the next controller.
func crashAfter(t *testing.T, command cliCommand, step string) *faultyRun {
	t.Helper()
	f := newCLIFleetFor(t, command)
	if command.prepare != nil {
		command.prepare(f)
	}

	var killed atomic.Bool
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		err := do()
		if s.GetId() == step && !killed.Swap(true) {
			f.c.reconciler.Shutdown()
		}
		return err
	}))
	_, out := f.hlctl(t.Context(), confirmed(command.line)...)
	expect.Equal(t, "reached the step\n"+out, killed.Load(), true)

	f.c.kill()
	f.awaitSteps()
	f.c = f.startController()
	f.writeHlctlConfig()
	return &faultyRun{cliFleet: f, command: command}
}

func (r *faultyRun) mustHaveOutOfService(want string) {
	r.T.Helper()
	stopped, cordoned := r.outOfService()
	expect.Equal(r.T, "out of service after\n"+r.c.describeLastRun(r.T), strings.Join(append(stopped, cordoned...), " "), want)
}

func TestReturnAfterACrash(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct{ line, step, staysOff string }{
		"a stop for a restart":         {"guests restart k3s-4", "stop/pve4/k3s-4", ""},
		"a cordon":                     {"guests restart k3s-4", "drain/pve1/k3s-4", ""},
		"a stop for a recreation":      {"guests recreate k3s-4", "stop/pve4/k3s-4", ""},
		"a person's stop":              {"guests stop k3s-4", "stop/pve4/k3s-4", "k3s-4"},
		"a drained host":               {"hosts drain pve4", "stop/pve4/k3s-4", "k3s-4"},
		"a node that left the cluster": {"guests recreate k3s-4", "leave/pve1/k3s-4", "k3s-4"},
		"a destroyed Spec":             {"destroy --confirm lab", "stop/pve4/k3s-4", "k3s-4"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := crashAfter(t, cliCommand{hosts: 4, line: tc.line}, tc.step)
			if tc.staysOff != "" {
				expect.Equal(t, "owner", r.c.guestRecord(t, tc.staysOff).Outage.Owner, "")
				r.c.mustStayIdle(t)
				return
			}

			r.c.reconcileOnce(t)
			r.mustHaveOutOfService("")
			r.c.mustStayIdle(t)
			expect.Equal(t, "owner", r.c.guestRecord(t, "k3s-4").Outage.Owner, "")
		})
	}
}

var restartOfWorker = cliCommand{hosts: 1, quickStart: true, line: "guests restart worker-1"}

func TestReturnYieldsToAPersonsStop(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"guests stop worker-1 --yes", "guests stop --all --yes"} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			r := crashAfter(t, restartOfWorker, "stop/pve1/worker-1")
			r.mustRun(line)
			r.c.mustStayIdle(t)
		})
	}
}

func TestReturnWaitsForTheEndOfAPause(t *testing.T) {
	t.Parallel()
	r := crashAfter(t, restartOfWorker, "stop/pve1/worker-1")
	r.c.pauseNow(t, "new disks")
	r.c.mustStayIdle(t)

	r.c.resumeNow(t, "")
	r.c.reconcileOnce(t)
	r.mustHaveOutOfService("")
}

func TestReturnGivesUpAfterThreeStarts(t *testing.T) {
	t.Parallel()
	r := crashAfter(t, restartOfWorker, "stop/pve1/worker-1")
	var starts atomic.Int32
	r.failAlways(homelabv1.Action_ACTION_START, func() error {
		starts.Add(1)
		return errors.New("cannot allocate memory")
	})

	for range 5 {
		r.c.reconcileOnce(t)
		r.clock.advance(r.c.engine.Timing.HealRetry)
	}
	expect.Equal(t, "starts", starts.Load(), 3)
	r.c.mustHaveProblem(t, "guest-stopped:worker-1", true)
}

func TestPauseReturnsTheGuestOfAnInterruptedMove(t *testing.T) {
	t.Parallel()
	r := crashAfter(t, moveCommand, "back_up/worker-2")
	r.c.pauseNow(t, "new disks")
	r.c.reconciler.Wait()
	r.mustHaveOutOfService("")
	r.c.mustHaveNoGoal(t)
}

func TestReturnTakesBackTheCopyOfARetiredVM(t *testing.T) {
	t.Parallel()
	r := crashAfter(t, moveCommand, "retire/pve1/worker-2")
	r.c.pauseNow(t, "new disks")
	r.c.reconciler.Wait()
	r.mustHaveOutOfService("")
	expect.Equal(t, "host", r.c.guestRecord(t, "worker-2").Host, "pve2")
	expect.Equal(t, "faults", fmt.Sprint(r.move.faults), "[]")
}

func TestOnlyACommandAboutItsGuestCancelsAnInterruptedMove(t *testing.T) {
	t.Parallel()
	for line, goals := range map[string]int{"guests start server-1 --yes": 1, "k3s snapshot --yes": 1, "guests start worker-2 --yes": 0} {
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			r := crashAfter(t, moveCommand, "back_up/worker-2")
			r.hlctl(t.Context(), strings.Fields(line)...)
			expect.Equal(t, "unfinished goals", len(must(r.c.ChooseSpec(t.Context())).Goals), goals)

			r.c.reconcileOnce(t)
			r.mustHaveOutOfService("")
		})
	}
}

func TestReturnEndsTheDrainOfACancelledReboot(t *testing.T) {
	t.Parallel()
	r := crashAfter(t, cliCommand{hosts: 1, quickStart: true, line: "hosts reboot pve1"}, "stop/pve1/worker-1")
	r.c.pauseNow(t, "new disks")
	r.c.reconciler.Wait()
	r.mustHaveOutOfService("")

	r.c.resumeNow(t, "")
	expect.Equal(t, "reboots", len(r.rebootedHosts()), 0)
	r.c.mustStayIdle(t)
}
