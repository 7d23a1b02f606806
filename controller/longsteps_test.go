package controller

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

// longCommands have one long step each, for worker-1.
var longCommands = map[string]cliCommand{
	"copy":    {line: "volumes restore apps/photos", prepare: withBackupStorage},
	"test":    {line: "volumes test worker-1", prepare: withBackupStorage},
	"backup":  {line: "backup create worker-1", prepare: withBackupStorage},
	"restore": {line: "apply -f homelab.yaml", prepare: withLostWorker},
}

// hangingRun is a command whose long step hangs.
type hangingRun struct {
	*cliFleet
	number int64
	goOn   func()
	ended  chan struct{}
	code   int
	output string
}

func startHangingRun(t *testing.T, command cliCommand) *hangingRun {
	t.Helper()
	f := newCLIFleetFor(t, cliCommand{hosts: 1, quickStart: true})
	command.prepare(f)

	hangs := make(chan struct{})
	hang := sync.OnceFunc(func() { close(hangs) })
	released := make(chan struct{})
	r := &hangingRun{cliFleet: f, goOn: sync.OnceFunc(func() { close(released) }), ended: make(chan struct{})}
	t.Cleanup(r.finish)
	f.around.Store(new(func(s *homelabv1.Step, do func() error) error {
		if action.IsLong(s) {
			hang()
			<-released
		}
		return do()
	}))

	go func() {
		defer close(r.ended)
		r.code, r.output = f.hlctlBesideRuns(context.Background(), confirmed(command.line)...)
	}()
	select {
	case <-hangs:
	case <-r.ended:
		t.Fatalf("the command has no long step\n%s", r.output)
	}
	r.number = f.c.listRuns(t)[0].GetRun()
	return r
}

func (r *hangingRun) finish() {
	r.goOn()
	<-r.ended
}

func (r *hangingRun) record() *controllerv1.RunRecord {
	return must(r.c.Store.Runs.Get(r.T.Context(), r.number))
}

func (f *cliFleet) mustExitBesideRuns(want int, line string) string {
	f.T.Helper()
	code, out := f.hlctlBesideRuns(f.T.Context(), strings.Fields(line)...)
	if code != want {
		f.T.Errorf("exit code = %d, want %d\n%s", code, want, out)
	}
	return strings.Join(strings.Fields(out), " ")
}

// stopInProxmox stops a guest without homelab.
func (f *cliFleet) stopInProxmox(guest string) {
	f.eachVM(func(vm *fakeVM) {
		if vm.name == guest {
			f.powerOff(vm)
		}
	})
	f.settle()
}

func forEachLongCommand(t *testing.T, test func(*testing.T, *hangingRun)) {
	t.Helper()
	for name, command := range longCommands {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, startHangingRun(t, command))
		})
	}
}

func TestLongStepIsARunThatHoldsUpNoRepair(t *testing.T) {
	t.Parallel()
	forEachLongCommand(t, func(t *testing.T, r *hangingRun) {
		expect.Contains(t, r.mustExitBesideRuns(0, "runs"), fmt.Sprint(r.number, " running"), "worker-1 on pve1")
		expect.Contains(t, r.mustExitBesideRuns(0, "status"), fmt.Sprint("run ", r.number, " is in progress"))
		_, doctor := r.hlctlBesideRuns(t.Context(), "doctor")
		expect.Absent(t, doctor, "interrupted")

		r.stopInProxmox("server-1")
		waitUntil(t, "the repair", func() bool {
			r.clock.advance(time.Minute)
			sp := must(r.c.Specs(t.Context())).Managed()[0].Complete
			r.c.reconciler.Reconcile(t.Context(), sp, must(r.c.ReadState(t.Context(), sp, rpc.ProbeGuests)))
			latest := r.c.listRuns(t)[0]
			return latest.GetBy() == "heal" && latest.GetSummary().GetDone() > 0
		})

		following := must(r.c.client.FollowRun(t.Context(), &controllerv1.FollowRunRequest{Follow: true}))
		expect.Equal(t, "the run that follow takes", must(following.Recv()).GetEvent().GetRun(), r.number)

		r.finish()
		expect.Equal(t, r.output, r.code, 0)
		expect.Equal(t, "state", r.record().GetState(), "done")
	})
}

func TestOtherRunsLeaveOutTheGuestAndTheHostOfALongStep(t *testing.T) {
	t.Parallel()
	forEachLongCommand(t, func(t *testing.T, r *hangingRun) {
		for _, line := range []string{"guests restart worker-1 --yes", "hosts reboot pve1 --yes", "hosts drain pve1 --without-quorum --yes"} {
			code, out := r.hlctlBesideRuns(t.Context(), strings.Fields(line)...)
			expect.Equal(t, out, code != 0, true)
			expect.Contains(t, out, fmt.Sprint("runs follow ", r.number))
		}

		r.finish()
		expect.Equal(t, r.output, r.code, 0)
	})
}

func TestLongStepGivesWayToTheRepairOfItsGuest(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"copy", "test", "backup"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startHangingRun(t, longCommands[name])

			r.stopInProxmox("worker-1")
			r.mustExitBesideRuns(0, "guests start worker-1 --yes")

			r.finish()
			expect.Equal(t, r.output, r.code, 3)
			expect.Contains(t, strings.Join(strings.Fields(r.output), " "), "stopped, because run", "start worker-1")
		})
	}
}

func TestKilledControllerLeavesNoClaim(t *testing.T) {
	t.Parallel()
	forEachLongCommand(t, func(t *testing.T, r *hangingRun) {
		r.c.reconciler.Shutdown()
		r.finish()
		r.c.kill()

		r.c = r.startController()
		expect.Equal(t, "state", r.record().GetState(), "interrupted")
		expect.Equal(t, "claims", len(must(r.c.Store.Runs.Claims(t.Context()))), 0)
	})
}

func TestApplyAfterARestoreUndoesNoNewerSpec(t *testing.T) {
	t.Parallel()
	r := startHangingRun(t, longCommands["restore"])

	r.Write("newer.yaml", append(cliCommand{hosts: 1, quickStart: true}.spec(), "\nbackups: {storage: local, test: monthly}\n"...))
	r.mustExitBesideRuns(3, "apply --yes -f "+r.Path("newer.yaml"))
	r.finish()

	expect.Contains(t, r.output, "another apply has changed the Spec")
	expect.Contains(t, r.mustExit(0, "spec"), "monthly")
}

func TestRestoreOfFilesKeepsItsArchiveAndSwapsOnlyWhatWasConfirmed(t *testing.T) {
	t.Parallel()
	t.Run("a newer backup", func(t *testing.T) {
		t.Parallel()
		r := startHangingRun(t, longCommands["copy"])

		r.addBackup(&homelabv1.VolumeContent{})
		r.c.watcher.RefreshArchives(t.Context())
		r.finish()

		expect.Equal(t, r.output, r.code, 0)
	})
	t.Run("a guest that is no longer fit", func(t *testing.T) {
		t.Parallel()
		r := startHangingRun(t, longCommands["copy"])

		r.stopInProxmox("worker-1")
		r.finish()

		expect.Contains(t, strings.Join(strings.Fields(r.output), " "), "the plan has changed since it was confirmed")
		expect.Contains(t, r.describe(), "copies 0, restarts 0")
	})
}

func TestNoGuestIsBackedUpDuringAPause(t *testing.T) {
	t.Parallel()
	f := newCLIFleetFor(t, cliCommand{hosts: 1, quickStart: true})
	withBackupStorage(f)
	f.c.pauseNow(t, "not now")

	expect.Contains(t, f.mustExit(1, "backup create"), "paused")
	expect.Contains(t, f.describe(), "backed up false")
}
