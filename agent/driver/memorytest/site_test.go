package memorytest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/memorytest"
	machine "github.com/homeiac/homelab/agent/host"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

const (
	callTime = 2 * time.Second
	copyTime = time.Hour
)

func ignoreEvents(*homelabv1.Event) {}

func newTimedSite(t *testing.T) *memorytest.Site {
	site := memorytest.NewSite(t.TempDir())
	site.Timing = memorytest.Timing{Call: callTime, Shutdown: 15 * time.Second, Copy: func(*memorytest.VM) time.Duration { return copyTime }}
	return site
}

// startGuest creates and starts VM 201, which starts with its host.
func (h *host) startGuest() (driver.Full, *memorytest.VM) {
	h.t.Helper()
	w := h.world()
	req := drivertest.Request(w, 201)
	req.Hardware.Onboot = true
	_, err := w.Driver.Create(h.t.Context(), req, ignoreEvents)
	h.check(err)
	_, err = w.Driver.Start(h.t.Context(), &driverv1.StartRequest{Identity: req.GetIdentity()}, ignoreEvents)
	h.check(err)
	return w.Driver, h.VMs[201]
}

// observeOnlyVM uses a new driver.
func (h *host) observeOnlyVM() *homelabv1.VirtualMachine {
	h.t.Helper()
	seen, err := h.world().Driver.Observe(h.t.Context(), true)
	if err != nil || len(seen.GetVms()) != 1 {
		h.t.Fatalf("Observe = %v, %v, want one VM", seen, err)
	}
	return seen.GetVms()[0]
}

// pass lets simulated time go by, and waits for all that is due by then.
func pass(d time.Duration) {
	synctest.Wait()
	time.Sleep(d)
	synctest.Wait()
}

func TestCreateOutlivesItsCallerButNotItsHost(t *testing.T) {
	for _, cutsPower := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := newHost(t, newTimedSite(t), "pve1", "")
			w := h.world()
			ctx, cancel := context.WithTimeout(t.Context(), callTime/2)
			defer cancel()

			_, err := w.Driver.Create(ctx, drivertest.Request(w, 201), ignoreEvents)
			expect.ErrorOf(t, "Create", err, errdefs.ErrUnavailable, "still running")
			if cutsPower {
				h.change(h.PowerOff)
				h.change(h.PowerOn)
			}
			pass(callTime)

			expect.Equal(t, "half-built", h.observeOnlyVM().GetHalfBuilt(), cutsPower)
			_, err = w.Driver.Inspect(t.Context(), 201)
			expect.Equal(t, "the old driver is dead", err != nil, cutsPower)
		})
	}
}

func TestUpdateOfRunningVMIsPendingUntilItsNextStart(t *testing.T) {
	h := newHost(t, memorytest.NewSite(t.TempDir()), "pve1", "")
	d, v := h.startGuest()
	req := &driverv1.UpdateRequest{Identity: drivertest.Identity(201), Hardware: drivertest.Request(h.world(), 201).GetHardware(), Settings: []string{"memory"}}
	req.Hardware.MemoryBytes = 1 << 30

	req.AtOnce = true
	_, err := d.Update(t.Context(), req, ignoreEvents)
	expect.ErrorOf(t, "Update at once", err, errdefs.ErrRefused, "reverted")
	expect.None(t, "pending after the refusal", h.observeOnlyVM().GetPending())

	req.AtOnce = false
	vm, err := d.Update(t.Context(), req, ignoreEvents)
	h.check(err)
	expect.DeepEqual(t, "pending", vm.GetPending(), []string{"memory"})
	expect.Equal(t, "memory of the process", vm.GetRunningHardware().GetMemoryBytes(), 256<<20)

	h.change(func() {
		h.check(h.StopVM(v))
		h.check(h.StartVM(v))
	})
	expect.Equal(t, "memory after a start", h.observeOnlyVM().GetMemoryBytes(), 1<<30)
}

func TestBootRemovesBackupLockAndRepeatsMissedJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newTimedSite(t)
		h := newHost(t, site, "pve1", "")
		_, v := h.startGuest()
		files := machine.New(h.Root)
		h.change(func() {
			h.check(h.SetJob("nightly", map[string]string{"vmid": "201", "storage": "nas", "schedule": "02:00", "repeat-missed": "1"}))
			site.RunJobs()
		})
		pass(copyTime / 2)
		expect.Equal(t, "the files show a backup", files.IsBackupRunning(), true)

		h.change(h.PowerOff)
		h.change(site.RunJobs)
		pass(time.Hour)
		expect.Equal(t, "lock after the power cut", v.Lock, "backup")
		expect.None(t, "archives after the power cut", site.NAS.Archives)

		h.change(h.PowerOn)
		pass(copyTime)
		expect.Equal(t, "state", v.State, memorytest.Running)
		expect.Equal(t, "archives", len(site.NAS.Archives), 1)
		expect.Equal(t, "the files show a backup", files.IsBackupRunning(), false)
		expect.None(t, "failed backups", h.observeOnlyVM().GetFailedBackups())
	})
}

func TestStalledNASKeepsVMLockedAndFailsBackupWhenOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newTimedSite(t)
		h := newHost(t, site, "pve1", "")
		d, v := h.startGuest()
		h.change(func() {
			site.SetNAS(memorytest.NASStalls)
			h.check(h.BackUpVM(v))
		})
		pass(24 * time.Hour)

		_, err := d.Stop(t.Context(), &driverv1.StopRequest{Identity: drivertest.Identity(201)}, ignoreEvents)
		expect.ErrorOf(t, "Stop", err, errdefs.ErrBusy, "vzdump")

		h.change(func() { site.SetNAS(memorytest.NASOff) })
		synctest.Wait()
		vm := h.observeOnlyVM()
		expect.Equal(t, "lock", vm.GetLock(), "")
		expect.Equal(t, "failed backups", len(vm.GetFailedBackups()), 1)
	})
}

func TestVMsOfAClusterStartOnlyWithQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newTimedSite(t)
		one := newHost(t, site, "pve1", "home")
		two := newHost(t, site, "pve2", "home")
		_, v := one.startGuest()

		one.change(func() {
			one.Shutdown()
			two.PowerOff()
			one.PowerOn()
		})
		expect.Equal(t, "state without quorum", v.State, memorytest.Stopped)
		expect.Equal(t, "the files show no quorum", fact.IsNo(machine.New(one.Root).Observe(time.Now()).GetQuorate()), true)

		one.change(two.PowerOn)
		pass(2 * 365 * 24 * time.Hour)
		expect.Equal(t, "state with quorum", v.State, memorytest.Running)
		o := machine.New(one.Root).Observe(time.Now())
		_, err := machine.UsableStorage(o, memorytest.NASStorage, "backup")
		expect.NoError(t, "UsableStorage", err)
		expect.NoError(t, "CheckReady", machine.CheckReady(o))
	})
}

func TestContentTravelsWithMigrationAndRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		site := newTimedSite(t)
		one := newHost(t, site, "pve1", "home")
		two := newHost(t, site, "pve2", "home")
		_, v := one.startGuest()
		one.change(func() {
			v.Disks["scsi1"].Content = "photos"
			one.check(one.MigrateVM(v, two.Host))
		})
		pass(copyTime)
		expect.Equal(t, "volumes left on the first host", len(one.Volumes), 0)
		expect.Equal(t, "power after the migration", two.observeOnlyVM().GetPower(), homelabv1.Power_POWER_RUNNING)

		two.change(func() { two.check(two.BackUpVM(v)) })
		pass(copyTime)
		two.change(func() {
			v.Disks["scsi1"].Content = "newer photos"
			two.check(two.StopVM(v))
			two.check(two.DestroyVM(v))
		})

		restore := &driverv1.RestoreArchiveRequest{Identity: drivertest.Identity(201), Restore: &homelabv1.VmRestore{Archive: site.NAS.Archives[0].Volid}}
		_, err := one.world().Driver.RestoreArchive(t.Context(), restore, ignoreEvents)
		one.check(err)
		expect.Equal(t, "restored content", one.VMs[201].Disks["scsi1"].Content, "photos")
	})
}
