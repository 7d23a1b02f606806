package controller

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// Each of these points tests one rule. test/years interrupts each command at each change.
func TestEarlyEndLeavesNothingDown(t *testing.T) {
	t.Parallel()
	update := cliCommand{hosts: 2, line: "update", prepare: withKernels("k3s-1", "k3s-2")}
	reboot := cliCommand{hosts: 1, line: "hosts reboot pve1"}
	for name, tc := range map[string]struct {
		command cliCommand
		fault   stepFault
		step    string
	}{
		"a stopped guest starts":       {cliCommand{hosts: 1, line: "guests restart k3s-1"}, personCancels, "stop/pve1/k3s-1"},
		"a disabled k3s starts":        {cliCommand{hosts: 3, line: "k3s rejoin k3s-2"}, callFails, "leave/pve1/k3s-2"},
		"a removed server is named":    {cliCommand{hosts: 3, line: "k3s rejoin k3s-2"}, personCancels, "leave/pve1/k3s-2"},
		"a reboot is called off":       {reboot, personCancels, "stop/pve1/k3s-1"},
		"a reboot is awaited":          {reboot, personCancels, "reboot/pve1"},
		"a pause calls a reboot off":   {reboot, pauseBegins, "stop/pve1/k3s-1"},
		"a paused update is continued": {update, pauseBegins, "stop/pve2/k3s-2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runWithFault(t, tc.command, tc.fault, tc.step).check()
		})
	}
}

// failAlways makes each step of an action fail with the result of fail.
func (f *cliFleet) failAlways(a homelabv1.Action, fail func() error) {
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if s.GetAction() == a {
			return fail()
		}
		return do()
	}))
}

func TestEarlyEndStartsServerOnlyIfStillEtcdMember(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		fault  func(*cliFleet)
		err    error
		starts bool
	}{
		"no removal was tried":     {stopThirdServer, errdefs.Unknownf("etcd does not list its members"), true},
		"the removal is uncertain": {stopThirdServer, errors.New("the call broke off"), false},
		"the removal has happened": {func(f *cliFleet) { delete(f.Members, "k3s-2") }, errors.New("the call broke off"), false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newCLIFleet(t, 3)
			f.c.engine.Timing.ResponseTimeout = 0
			f.failAlways(homelabv1.Action_ACTION_LEAVE, func() error {
				f.withLock(func() { tc.fault(f) })
				return tc.err
			})

			_, out := f.hlctl(t.Context(), "k3s", "rejoin", "k3s-2", "--yes")
			starts := !f.halted[f.agents["pve2"].vms[202]]
			if starts != tc.starts || strings.Contains(out, "out of service: k3s-2") == starts || strings.Contains(out, "k3s-2 is back in service") != starts {
				t.Errorf("k3s runs again = %t, want %t, and the output to agree\n%s", starts, tc.starts, out)
			}
		})
	}
}

func stopThirdServer(f *cliFleet) { f.powerOff(f.agents["pve3"].vms[203]) }

func TestFailedStartIsAFaultUntilAPersonWantsTheGuestOff(t *testing.T) {
	t.Parallel()
	f := newCLIFleet(t, 1)
	f.failAlways(homelabv1.Action_ACTION_START, func() error { return errors.New("cannot allocate memory") })
	f.hlctl(t.Context(), "guests", "restart", "k3s-1", "--yes")

	f.c.mustHaveProblem(t, "cluster-down", true)
	f.c.mustHaveProblem(t, "guest-stopped:k3s-1", true)
	expect.Contains(t, fmt.Sprint(f.c.problemList(t)), "cannot allocate memory")

	f.mustRun("guests stop k3s-1 --yes")
	f.c.mustHaveProblem(t, "guest-stopped:k3s-1", false)
}

func TestServerOfAHostThatIsOffIsRemovedWithoutAWait(t *testing.T) {
	t.Parallel()
	f := newCLIFleet(t, 3)
	f.withLock(f.agents["pve3"].switchOff)
	f.withLock(func() { f.Members["k3s-3"].Healthy = timedOut(noFact()) })

	code, out := f.hlctl(t.Context(), "k3s", "remove", "k3s-3", "--yes", "--verbose")
	if code != 0 || len(f.Members) != 2 {
		t.Errorf("exit code %d with %d members, want 0 with 2\n%s", code, len(f.Members), out)
	}
	expect.Absent(t, out, "waiting")
}

func TestStallChangesNoOutcome(t *testing.T) {
	t.Parallel()
	command := cliCommand{hosts: 3, line: "update --hosts", prepare: withKernels("k3s-1", "pve2")}
	for fault, step := range map[stepFault]string{
		replyIsLost: "stop/pve1/k3s-1", guestStalls: "join/pve1/k3s-1", peerStallsAfter: "drain/pve1/k3s-2", agentStallsAfter: "download/pve1/k3s-1",
	} {
		t.Run(string(fault), func(t *testing.T) {
			t.Parallel()
			if r := runWithFault(t, command, fault, step); r.faultStep == nil || r.code != 0 || len(r.outdatedMachines()) > 0 {
				r.errorf("exit code = %d after a fault in %v, want 0 and all updates", r.code, r.faultStep)
			}
		})
	}
}
