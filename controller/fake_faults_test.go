package controller

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homeiac/homelab/cli/firstspec/firstspectest"
	"github.com/homeiac/homelab/controller/fleettest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
)

// The sweep repeats each disruptive command with one fault at each of its steps. It finds the steps in an undisturbed run.
// agent/sweep_test.go does the same inside the steps. make sweep runs all points, and make test a seeded sample.

// sweptCommand is a command line, and the fleet on which it runs.
type sweptCommand struct {
	hosts int
	// quickStart chooses the Spec of hlctl init. Otherwise each host has one guest, the first three are servers, and k3s-2 has a data disk.
	quickStart bool
	line       string
	prepare    func(*sweptFleet) // may be nil
	// stops and takesOut name a guest that the command is meant to leave off, or out of the cluster.
	stops, takesOut string
}

func (c sweptCommand) spec() []byte {
	if c.quickStart {
		return firstspectest.Spec("lab", c.hosts, "10.0.0")
	}
	const second = "    vmid: 202\n"
	return bytes.Replace(fleettest.Spec(c.hosts), []byte(second), []byte(second+"    dataDisks: [{slot: scsi1, storage: disks, size: 1GiB}]\n"), 1)
}

// guests returns the names of the guests, the servers first.
func (c sweptCommand) guests() []string {
	if c.quickStart {
		return []string{"server-1", "worker-1", "worker-2"}[:c.hosts+1]
	}
	return []string{"k3s-1", "k3s-2", "k3s-3", "k3s-4"}[:c.hosts]
}

func withLostServer(f *sweptFleet) {
	f.mustRun("k3s snapshot --yes")
	f.eachVM(func(vm *fakeVM) {
		if vm.name == "server-1" {
			f.powerOff(vm)
			delete(f.agents["pve1"].vms, vm.id.GetVmid())
		}
	})
}

func withKernels(names ...string) func(*sweptFleet) {
	return func(f *sweptFleet) { f.offerKernel(names...) }
}

func afterRunning(line string) func(*sweptFleet) {
	return func(f *sweptFleet) { f.mustRun(line) }
}

func withForeignK3s(f *sweptFleet) {
	f.eachVM(func(vm *fakeVM) { f.layouts[vm] = homelabv1.K3SLayout_K3S_LAYOUT_FOREIGN })
}

var sweptCommands = []sweptCommand{
	{hosts: 1, line: "guests restart k3s-1"},
	{hosts: 4, line: "guests restart k3s-2 k3s-4"},
	{hosts: 3, line: "guests stop k3s-2", stops: "k3s-2"},
	{hosts: 1, line: "guests recreate k3s-1 --destroy k3s-1"},
	{hosts: 2, line: "guests recreate k3s-2"},
	{hosts: 3, line: "guests recreate k3s-2"},
	{hosts: 4, line: "guests undo k3s-4", prepare: afterRunning("guests recreate k3s-4 --yes")},
	{hosts: 4, line: "guests delete k3s-4 --destroy k3s-4", takesOut: "k3s-4"},
	{hosts: 3, line: "k3s rejoin k3s-2"},
	{hosts: 4, line: "k3s rejoin k3s-4"},
	{hosts: 3, line: "k3s remove k3s-2", takesOut: "k3s-2"},
	{hosts: 3, line: "k3s upgrade v1.35.1+k3s1"},
	{hosts: 3, line: "k3s restore snapshot-0 --confirm lab", prepare: afterRunning("k3s snapshot --yes")},
	{hosts: 3, line: "apply -f homelab.yaml --take-over lab", prepare: withForeignK3s},
	{hosts: 3, line: "hosts drain pve2", stops: "k3s-2"},
	{hosts: 1, line: "hosts reboot pve1"},
	{hosts: 2, line: "update", prepare: withKernels("k3s-1", "k3s-2")},
	{hosts: 3, line: "update --hosts", prepare: withKernels("k3s-1", "k3s-2", "pve2", "pve3")},

	{hosts: 1, quickStart: true, line: "guests restart server-1 worker-1"},
	{hosts: 1, quickStart: true, line: "guests recreate worker-1"},
	{hosts: 2, quickStart: true, line: "guests recreate server-1 --destroy server-1"},
	{hosts: 2, quickStart: true, line: "k3s rejoin worker-1"},
	{hosts: 1, quickStart: true, line: "k3s upgrade v1.35.1+k3s1"},
	{hosts: 2, quickStart: true, line: "k3s restore snapshot-0 --confirm lab", prepare: afterRunning("k3s snapshot --yes")},
	{hosts: 1, quickStart: true, line: "k3s restore snapshot-0 --confirm lab --destroy server-1", prepare: withLostServer},
	{hosts: 1, quickStart: true, line: "hosts reboot pve1"},
	{hosts: 2, quickStart: true, line: "update --hosts", prepare: withKernels("server-1", "worker-1", "pve1", "pve2")},
	{hosts: 1, quickStart: true, line: "volumes restore apps/photos/a.jpg", prepare: withBackup},
	{hosts: 1, quickStart: true, line: "volumes restore apps/photos --undo", prepare: withRestoredClaim},
	{hosts: 1, quickStart: true, line: "volumes restore worker-1:" + k3s.StorageDir + "/old apps/photos", prepare: withBackup},
	{hosts: 1, quickStart: true, line: "volumes restore apps/photos", prepare: withBackup},
	{hosts: 1, quickStart: true, line: "volumes test worker-1", prepare: withTestedAndNewerBackup},
	{hosts: 1, quickStart: true, line: "apply -f homelab.yaml", prepare: withLostWorker},
	{hosts: 1, quickStart: true, line: "backup create worker-1", prepare: withBackupStorage},
	sweptMove,
	{hosts: 1, quickStart: true, line: "volumes restore apps/photos/2026", prepare: withBackup},
}

type sweepFault string

// The stalls "after" a step strike the checks of the next step, or the planning of the next phase.
const (
	noFault          sweepFault = ""
	agentStalls      sweepFault = "agent stalls in"
	guestStalls      sweepFault = "guest stalls in"
	agentStallsAfter sweepFault = "agent stalls after"
	peerStallsAfter  sweepFault = "peer stalls after"
	replyIsLost      sweepFault = "lost reply of"
	callFails        sweepFault = "failure of"
	personCancels    sweepFault = "Ctrl-C in"
	pauseBegins      sweepFault = "pause in"
	clientVanishes   sweepFault = "lost client in"
)

var sweepFaults = []sweepFault{agentStalls, guestStalls, agentStallsAfter, peerStallsAfter, replyIsLost, callFails, personCancels, pauseBegins, clientVanishes}

func (k sweepFault) endsRun() bool { return k == callFails || k == personCancels || k == pauseBegins }

func TestSweepOfCommandsLeavesNothingDown(t *testing.T) {
	t.Parallel()
	whole := os.Getenv("SWEEP") == "all"
	random := rand.New(rand.NewPCG(1, 1))
	var points atomic.Int64
	t.Cleanup(func() { t.Logf("%d points", points.Load()) })

	for n, command := range sweptCommands {
		if !whole && n%6 > 0 {
			continue
		}
		sample := random.Int()
		t.Run(fmt.Sprint(command.line, " of ", strings.Join(command.guests(), ",")), func(t *testing.T) {
			t.Parallel()
			clean := runWithFault(t, command, noFault, "")
			if clean.code != 0 || len(clean.sent) == 0 {
				t.Fatalf("exit code = %d after %v, want 0 after some steps\n%s", clean.code, clean.sent, clean.output)
			}

			all := len(clean.sent) * len(sweepFaults)
			for i := range all {
				if !whole && i != sample%all {
					continue
				}
				step := clean.sent[i/len(sweepFaults)]
				fault := sweepFaults[i%len(sweepFaults)]
				// Go keeps a parallel subtest in memory, with its fleet, until the whole test ends. All points would need 16 GB.
				t.Run(fmt.Sprint(fault, " ", strings.ReplaceAll(step, "/", ":")), func(t *testing.T) {
					points.Add(1)
					runWithFault(t, command, fault, step).check(clean)
				})
			}
		})
	}
}

// sweptRun is a command that has met a fault.
type sweptRun struct {
	*sweptFleet
	command sweptCommand
	fault   sweepFault
	ctrlC   func()

	sent      []string // the ids of the steps, sorted
	faultStep *homelabv1.Step
	removed   bool // an irreversible step has run
	lost      int  // guests that were gone before the command
	code      int
	output    string
	state     string
}

func runWithFault(t *testing.T, command sweptCommand, fault sweepFault, step string) *sweptRun {
	t.Helper()
	f := newSweptFleetFor(t, command)
	if command.prepare != nil {
		command.prepare(f)
	}
	f.clock.advance(time.Hour)
	f.withLock(func() { f.lostQuorum = false })

	ctx, ctrlC := context.WithCancel(t.Context())
	defer ctrlC()
	r := &sweptRun{sweptFleet: f, command: command, fault: fault, ctrlC: ctrlC}
	stopped, _ := r.outOfService()
	r.lost = len(stopped)
	r.removed = r.lost > 0 // no rollback brings back a guest that was lost before
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if r.recordSentStep(s, step) {
			return r.runStepWithFault(s, do)
		}
		return do()
	}))
	r.code, r.output = f.hlctl(ctx, confirmed(command.line)...)

	f.around.Store(nil)
	f.stall("")
	r.state = f.describe()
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
func (r *sweptRun) recordSentStep(s *homelabv1.Step, target string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sent = slices.Compact(slices.Sorted(slices.Values(append(r.sent, s.GetId()))))
	strikes := s.GetId() == target && r.faultStep == nil
	if strikes {
		r.faultStep = s
	}

	switch fails := strikes && r.fault == callFails; s.GetAction() {
	case homelabv1.Action_ACTION_LEAVE:
		r.removed = r.removed || !fails
	case homelabv1.Action_ACTION_HALT:
		r.removed = r.removed || s.GetLeavesFirst() || strings.Contains(r.command.line, "restore")
	case homelabv1.Action_ACTION_CLEAN, homelabv1.Action_ACTION_DETACH, homelabv1.Action_ACTION_DESTROY:
		r.removed = true
	case homelabv1.Action_ACTION_REBOOT:
		r.removed = r.removed || fails // it may be under way
	default:
	}
	return strikes
}

// runStepWithFault carries a step out with the run's fault.
func (r *sweptRun) runStepWithFault(s *homelabv1.Step, do func() error) error {
	switch r.fault {
	case agentStalls:
		r.stall(s.GetHost())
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
	case clientVanishes:
		r.link.cut()
		waitUntil(r.T, "the loss of the connection", func() bool { return r.hasPrinted("without hlctl", "Waiting for it") })
	case noFault:
	}
	return do()
}

// hasPrinted reports whether hlctl has printed one of the texts.
func (r *sweptRun) hasPrinted(texts ...string) bool {
	return slices.ContainsFunc(must(filepath.Glob(r.Path("out*"))), func(file string) bool {
		out := string(must(os.ReadFile(file)))
		return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(out, text) })
	})
}

func (r *sweptRun) errorf(format string, args ...any) {
	r.T.Helper()
	r.T.Errorf("%s\n%s\n%s", fmt.Sprintf(format, args...), r.output, r.describe())
}

// check compares the run with the undisturbed one, and follows the advice if something is down.
func (r *sweptRun) check(clean *sweptRun) {
	switch {
	case r.faultStep == nil:
		r.errorf("the step was not sent")
	case r.code == 0 && r.state != clean.state:
		r.errorf("exit 0, but the work is not done; want\n%s", clean.state)
	case r.fault == clientVanishes:
		if r.state != clean.state {
			r.errorf("the run has not finished without its client; want\n%s", clean.state)
		}
	case r.code != 0 && !r.fault.endsRun() && !r.mayEndFileRestore(clean):
		r.errorf("the fault has changed the outcome")
	}
	if r.lostQuorum && !clean.lostQuorum {
		r.errorf("etcd has lost its quorum")
	}

	var waitsForWorker bool
	r.withLock(func() { waitsForWorker = k3s.HasTaint(r.Nodes["server-1"], k3s.OnlyServerKey) })
	if waitsForWorker && r.fault != pauseBegins {
		r.errorf("the only server is still cordoned for its worker")
	}

	stopped, _ := r.outOfService()
	awaitsReboot := r.fault == pauseBegins && len(r.rebootedHosts()) > 0
	if len(stopped) > 0 && !r.removed && !awaitsReboot {
		r.errorf("guests were not started again: %v", stopped)
	} else if len(stopped) > r.lost && r.fault != callFails && !strings.Contains(r.output, "out of service: ") {
		r.errorf("the output does not say what is down")
	}

	r.finishFileRestore(clean)
	r.recover()
	r.finishMove()
	withData := min(r.command.hosts-1, 1)
	if r.command.quickStart {
		withData = len(r.command.guests()) - r.lost
	}
	if strings.Count(r.describe(), "scsi1:of generation 1") < withData {
		r.errorf("a data disk is lost")
	}
}

// recover does what a user would: repeat an interrupted update, or else type the first command of doctor.
func (r *sweptRun) recover() {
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

	if strings.HasPrefix(r.command.line, "update") && r.fault.endsRun() && r.fault != callFails {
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
func (r *sweptRun) typeCommand(args []string) int {
	if i := slices.Index(args, "SNAPSHOT"); i >= 0 {
		args[i] = "snapshot-0"
	}
	if slices.Contains(args, "restore") && slices.Contains(args, "k3s") {
		args = append(args, "--confirm", "lab")
	}
	code, out := r.hlctl(r.T.Context(), append(args, "--yes")...)
	r.output += out
	if _, name, asks := strings.Cut(out, "; add --destroy "); asks {
		return r.typeCommand(append(args, "--destroy", strings.TrimSpace(name)))
	}
	return code
}

// outOfService returns the guests that are not working nodes, and those that are unschedulable.
func (r *sweptRun) outOfService() (stopped, cordoned []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range r.command.guests() {
		switch node := r.Nodes[name]; {
		case name == r.command.stops, name == r.command.takesOut && r.removed:
		case !fact.IsYes(node.GetReady()):
			stopped = append(stopped, name)
		case node.GetCordoned():
			cordoned = append(cordoned, name)
		}
	}
	return stopped, cordoned
}

// describe returns all that a command may have changed.
func (f *sweptFleet) describe() string {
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
