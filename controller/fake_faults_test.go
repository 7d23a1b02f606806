package controller

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/cli/firstspec/firstspectest"
	"github.com/homeiac/homelab/controller/fleettest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
)

// cliCommand is a command line, and the fleet on which it runs.
type cliCommand struct {
	hosts int
	// quickStart chooses the Spec of hlctl init. Otherwise each host has one guest, the first three are servers, and k3s-2 has a data disk.
	quickStart bool
	line       string
	prepare    func(*cliFleet) // may be nil
}

func (c cliCommand) spec() []byte {
	if c.quickStart {
		return firstspectest.Spec("lab", c.hosts, "10.0.0")
	}
	const second = "    vmid: 202\n"
	return bytes.Replace(fleettest.Spec(c.hosts), []byte(second), []byte(second+"    dataDisks: [{slot: scsi1, storage: disks, size: 1GiB}]\n"), 1)
}

// guests returns the names of the guests, the servers first.
func (c cliCommand) guests() []string {
	if c.quickStart {
		return []string{"server-1", "worker-1", "worker-2"}[:c.hosts+1]
	}
	return []string{"k3s-1", "k3s-2", "k3s-3", "k3s-4"}[:c.hosts]
}

func withLostServer(f *cliFleet) {
	f.mustRun("k3s snapshot --yes")
	f.eachVM(func(vm *fakeVM) {
		if vm.name == "server-1" {
			f.powerOff(vm)
			delete(f.agents["pve1"].vms, vm.id.GetVmid())
		}
	})
}

func withKernels(names ...string) func(*cliFleet) {
	return func(f *cliFleet) { f.offerKernel(names...) }
}

type stepFault string

// The stalls "after" a step strike the checks of the next step, or the planning of the next phase.
const (
	guestStalls      stepFault = "guest stalls in"
	agentStallsAfter stepFault = "agent stalls after"
	peerStallsAfter  stepFault = "peer stalls after"
	replyIsLost      stepFault = "lost reply of"
	callFails        stepFault = "failure of"
	personCancels    stepFault = "Ctrl-C in"
	pauseBegins      stepFault = "pause in"
)

// faultyRun is a command that has met a fault.
type faultyRun struct {
	*cliFleet
	command cliCommand
	fault   stepFault
	ctrlC   func()

	faultStep *homelabv1.Step
	removed   bool // an irreversible step has run
	code      int
	output    string
}

func runWithFault(t *testing.T, command cliCommand, fault stepFault, step string) *faultyRun {
	t.Helper()
	f := newCLIFleetFor(t, command)
	if command.prepare != nil {
		command.prepare(f)
	}
	f.clock.advance(time.Hour)
	f.withLock(func() { f.lostQuorum = false })

	ctx, ctrlC := context.WithCancel(t.Context())
	defer ctrlC()
	r := &faultyRun{cliFleet: f, command: command, fault: fault, ctrlC: ctrlC}
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if r.recordSentStep(s, step) {
			return r.runStepWithFault(s, do)
		}
		return do()
	}))
	r.code, r.output = f.hlctl(ctx, confirmed(command.line)...)

	f.around.Store(nil)
	f.stall("")
	return r
}

// confirmed returns the arguments with which a command asks no question.
func confirmed(line string) []string {
	if strings.HasPrefix(line, "backup create") {
		return strings.Fields(line)
	}
	return strings.Fields(line + " --yes")
}

// recordSentStep records a step, and reports whether it is the first attempt at the step with the id target.
func (r *faultyRun) recordSentStep(s *homelabv1.Step, target string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	strikes := s.GetId() == target && r.faultStep == nil
	if strikes {
		r.faultStep = s
	}

	switch fails := strikes && r.fault == callFails; s.GetAction() {
	case homelabv1.Action_ACTION_LEAVE:
		r.removed = r.removed || !fails
	case homelabv1.Action_ACTION_HALT:
		r.removed = r.removed || s.GetLeavesFirst()
	case homelabv1.Action_ACTION_CLEAN, homelabv1.Action_ACTION_DETACH, homelabv1.Action_ACTION_DESTROY:
		r.removed = true
	case homelabv1.Action_ACTION_REBOOT:
		r.removed = r.removed || fails // it may be under way
	default:
	}
	return strikes
}

// runStepWithFault carries a step out with the run's fault.
func (r *faultyRun) runStepWithFault(s *homelabv1.Step, do func() error) error {
	switch r.fault {
	case guestStalls:
		r.stall(cmp.Or(s.GetThrough(), s.GetGuest()))
	case agentStallsAfter:
		defer r.stall(s.GetHost())
	case peerStallsAfter:
		guests := r.command.guests()
		peer := guests[min(len(guests), 3)-1]
		if peer == s.GetGuest() {
			peer = guests[0]
		}
		defer r.stall(peer)
	case replyIsLost:
		return cmp.Or(do(), errHostOff)
	case callFails:
		return errors.New("exit status 255")
	case personCancels:
		r.ctrlC()
		waitUntil(r.T, "the stop request", func() bool { return r.hasPrinted("Stopping.", "interrupted") })
	case pauseBegins:
		r.c.pauseNow(r.T, "not now")
	}
	return do()
}

// hasPrinted reports whether hlctl has printed one of the texts.
func (r *faultyRun) hasPrinted(texts ...string) bool {
	return slices.ContainsFunc(must(filepath.Glob(r.Path("out*"))), func(file string) bool {
		out := string(must(os.ReadFile(file)))
		return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(out, text) })
	})
}

func (r *faultyRun) errorf(format string, args ...any) {
	r.T.Helper()
	r.T.Errorf("%s\n%s\n%s", fmt.Sprintf(format, args...), r.output, r.describe())
}

// check judges a run that has ended early, and follows the advice if something is down.
func (r *faultyRun) check() {
	switch {
	case r.faultStep == nil:
		r.errorf("the step was not sent")
	case r.code == 0:
		r.errorf("exit 0, but the work is not done")
	}
	if r.lostQuorum && r.command.hosts >= 3 {
		r.errorf("etcd has lost its quorum")
	}

	stopped, _ := r.outOfService()
	awaitsReboot := r.fault == pauseBegins && len(r.rebootedHosts()) > 0
	if len(stopped) > 0 && !r.removed && !awaitsReboot {
		r.errorf("guests were not started again: %v", stopped)
	} else if len(stopped) > 0 && r.fault != callFails && !strings.Contains(r.output, "out of service: ") {
		r.errorf("the output does not say what is down")
	}

	r.recover()
	withData := min(r.command.hosts-1, 1)
	if strings.Count(r.describe(), "scsi1:of generation 1") < withData {
		r.errorf("a data disk is lost")
	}
}

// recover does what a user would: repeat an interrupted update, or else type the first command of doctor.
func (r *faultyRun) recover() {
	if r.fault == pauseBegins {
		r.c.resumeNow(r.T, "")
	}
	r.clock.advance(time.Hour)

	stopped, cordoned := r.outOfService()
	advice := changingCommands(r.c.firstAdvice(r.T))
	if len(stopped)+len(cordoned) > 0 && len(advice) == 0 {
		r.errorf("doctor has no command, and these problems: %v", r.c.problems(r.T))
		return
	}

	if strings.HasPrefix(r.command.line, "update") && r.fault != callFails {
		if problems := fmt.Sprint(r.c.problems(r.T)); strings.Contains(problems, "failed") {
			r.errorf("the interruption is called a failure: %s", problems)
		}
		if r.typeCommand(strings.Fields(r.command.line)) != 0 || len(r.outdatedMachines()) > 0 {
			r.errorf("the same command has not finished the update")
		}
	} else if len(stopped)+len(cordoned) > 0 {
		for _, fix := range advice {
			r.typeCommand(fix.Argv())
		}
	}

	if stopped, cordoned = r.outOfService(); len(stopped)+len(cordoned) > 0 {
		r.errorf("in the end, %v are down and %v are cordoned", stopped, cordoned)
	}
}

// typeCommand runs a command, and confirms what it asks.
func (r *faultyRun) typeCommand(args []string) int {
	code, out := r.hlctl(r.T.Context(), append(args, "--yes")...)
	r.output += out
	if _, name, asks := strings.Cut(out, "; add --destroy "); asks {
		return r.typeCommand(append(args, "--destroy", strings.TrimSpace(name)))
	}
	return code
}

// outOfService returns the guests that are not working nodes, and those that are unschedulable.
func (r *faultyRun) outOfService() (stopped, cordoned []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range r.command.guests() {
		switch node := r.Nodes[name]; {
		case !fact.IsYes(node.GetReady()):
			stopped = append(stopped, name)
		case node.GetCordoned():
			cordoned = append(cordoned, name)
		}
	}
	return stopped, cordoned
}

// describe returns all that a command may have changed.
func (f *cliFleet) describe() string {
	var b strings.Builder
	f.eachVM(func(vm *fakeVM) {
		node := f.Nodes[vm.k3s]
		fmt.Fprintln(&b, vm.name, "generation", vm.id.GetGeneration(), vm.power, "boots", vm.system.boots, vm.disks, f.layouts[vm],
			node.GetVersion(), "ready", fact.IsYes(node.GetReady()), "cordoned", node.GetCordoned())
	})
	f.withLock(func() { fmt.Fprintln(&b, "members", len(f.Members), "joins", f.Joins, "clusters", f.inits) })
	fmt.Fprintln(&b, "rebooted", f.rebootedHosts(), "not updated", f.outdatedMachines())
	f.withLock(func() { fmt.Fprintln(&b, f.files.describe()) })
	return b.String()
}
