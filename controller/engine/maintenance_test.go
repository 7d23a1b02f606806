package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

var webMachine = records.GuestMachine("web")

// fakeMachines keeps the records in memory. Each machine has the same packages, and answers from answersAt on.
type fakeMachines struct {
	maintenanceTable
	machineInspector
	stored    map[records.Machine]records.Maintenance
	packages  *homelabv1.Packages
	answersAt time.Time
}

func (f *fakeMachines) All(context.Context) (map[records.Machine]records.Maintenance, error) {
	return maps.Clone(f.stored), nil
}

func (f *fakeMachines) Change(_ context.Context, of records.Machine, change func(*records.Maintenance)) error {
	m := f.stored[of]
	change(&m)
	f.stored[of] = m
	return nil
}

func (f *fakeMachines) Forget(_ context.Context, of records.Machine) error {
	delete(f.stored, of)
	return nil
}

func (f *fakeMachines) Inspect(context.Context, fleet.Machines) (assess.Inspection, error) {
	if time.Now().Before(f.answersAt) {
		return assess.Inspection{}, nil
	}
	return assess.Inspection{
		Guests: map[string]*homelabv1.Packages{"web": f.packages},
		Hosts:  map[string]*homelabv1.HostInspection{"pve1": {Packages: f.packages}},
	}, nil
}

func newMaintenance(t *testing.T, op *assess.Operation) (*maintenanceRecords, *fakeMachines) {
	t.Helper()
	f := &fakeMachines{stored: map[records.Machine]records.Maintenance{}}
	pr, _ := recordedProgress()
	return &maintenanceRecords{
		table: f, fleet: f, hosts: func() map[string]fleet.HostState { return nil }, now: time.Now, log: slog.New(slog.DiscardHandler),
		timing: &defaultTiming, life: t.Context(), lock: &store.Lock{}, req: stageFor(op), number: 7, progress: pr,
	}, f
}

func installKernel() *homelabv1.Step {
	s := webStep(homelabv1.Action_ACTION_INSTALL)
	s.Packages = &homelabv1.Packages{Kernel: "6.10"}
	return s
}

func runningKernel(version string) *homelabv1.Packages {
	return &homelabv1.Packages{Known: fact.Yes(""), Manager: "apt", RunningKernel: version}
}

func storeSuccessfulSteps(t *testing.T, mr *maintenanceRecords, steps ...*homelabv1.Step) {
	t.Helper()
	for _, s := range steps {
		expect.ErrorOf(t, "storeStepBegin", mr.storeStepBegin(s), nil)
		expect.ErrorOf(t, "storeStepEnd", mr.storeStepEnd(s, nil), nil)
	}
}

func TestMaintenanceRecordsTheEndOfAnInstallation(t *testing.T) {
	for name, c := range map[string]struct {
		unsent  bool
		failure error
		want    records.MaintenanceState
	}{
		"succeeded":   {want: records.Installed},
		"failed":      {failure: errors.New("no space"), want: records.UpdateFailed},
		"interrupted": {failure: errAbandoned, want: records.Installing},
		"never sent":  {unsent: true, failure: errdefs.ErrRefused, want: ""},
	} {
		t.Run(name, func(t *testing.T) {
			mr, f := newMaintenance(t, nil)
			if !c.unsent {
				expect.ErrorOf(t, "storeStepBegin", mr.storeStepBegin(installKernel()), nil)
				expect.Equal(t, "Run", f.stored[webMachine].Run, 7)
			}

			expect.ErrorOf(t, "storeStepEnd", mr.storeStepEnd(installKernel(), c.failure), c.failure)
			expect.Equal(t, "State", f.stored[webMachine].State, c.want)
		})
	}
}

func TestMaintenanceChecksTheKernelAfterABoot(t *testing.T) {
	for name, c := range map[string]struct {
		kernel  string
		silence time.Duration
		fails   bool
		want    records.MaintenanceState
	}{
		"new kernel":  {kernel: "6.10", want: records.Rebooting},
		"old kernel":  {kernel: "6.9", fails: true, want: records.UpdateFailed},
		"late answer": {kernel: "6.10", silence: time.Minute, want: records.Rebooting},
		"no answer":   {kernel: "6.10", silence: time.Hour, fails: true, want: records.Rebooting},
	} {
		synctest.Test(t, func(t *testing.T) {
			mr, f := newMaintenance(t, nil)
			f.packages = runningKernel(c.kernel)
			f.answersAt = time.Now().Add(c.silence)
			storeSuccessfulSteps(t, mr, installKernel(), webStep(homelabv1.Action_ACTION_START))

			boot := webStep(homelabv1.Action_ACTION_BOOT)
			boot.IfRebootNeeded = true
			if err := mr.storeStepEnd(boot, nil); (err != nil) != c.fails {
				t.Errorf("%s: storeStepEnd = %v, want an error: %t", name, err, c.fails)
			}
			expect.Equal(t, name+": State", f.stored[webMachine].State, c.want)
		})
	}
}

func TestMaintenanceBlamesAnUpdateOnlyForTheSystemThatGotIt(t *testing.T) {
	for _, recreated := range []bool{false, true} {
		mr, f := newMaintenance(t, nil)
		storeSuccessfulSteps(t, mr, installKernel())
		if recreated {
			mr.progress.succeeded = []*homelabv1.Step{webStep(homelabv1.Action_ACTION_CREATE)}
		}

		err := mr.storeStepEnd(webStep(homelabv1.Action_ACTION_BOOT), context.DeadlineExceeded)
		expect.ErrorOf(t, "storeStepEnd", err, context.DeadlineExceeded)
		expect.Equal(t, fmt.Sprintf("recreated %t: Down", recreated), f.stored[webMachine].Down, !recreated)
	}
}

func TestMaintenanceStopsAtAHostThatBootsItsOldKernel(t *testing.T) {
	for kernel, complete := range map[string]bool{"6.10": true, "6.9": false} {
		mr, f := newMaintenance(t, rebootStage(assess.OpUndrain))
		f.packages = runningKernel(kernel)
		storeSuccessfulSteps(t, mr,
			&homelabv1.Step{Action: homelabv1.Action_ACTION_HOST_INSTALL, Host: "pve1", Packages: installKernel().GetPackages()},
			&homelabv1.Step{Action: homelabv1.Action_ACTION_REBOOT, Host: "pve1"},
		)

		expect.Equal(t, kernel+": complete", mr.recordRunEnd(fleet.State{}, nil, true), complete)
		expect.Equal(t, kernel+": flawless", mr.progress.isFlawless(), complete)
	}
}

func TestMaintenanceForgetsOnlyDeletedGuests(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		mr, f := newMaintenance(t, nil)
		storeSuccessfulSteps(t, mr, installKernel())
		guests := map[string]records.Guest{"web": {UUID: "u", Deleted: deleted}}

		mr.forgetDeletedMachines(fleet.State{Guests: guests, Maintenance: f.stored})
		expect.Equal(t, "forgotten", len(f.stored) == 0, deleted)
	}
}

func TestMaintenanceWritesNothingOnceTheRunLockIsLost(t *testing.T) {
	t.Parallel()
	mr, f := newMaintenance(t, nil)
	_, mr.lock = newLockedEngine(t)
	mr.lock.Unlock()

	expect.ErrorOf(t, "storeStepBegin", mr.storeStepBegin(installKernel()), store.ErrLockLost)
	expect.Equal(t, "number of records", len(f.stored), 0)
}
