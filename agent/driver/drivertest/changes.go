package drivertest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

func startTwice(c *caller) {
	c.must(c.create(vmid))
	vm := c.must(c.start(Identity(vmid)))
	wantPower(c, "after the start", vm, homelabv1.Power_POWER_RUNNING)

	seen, observed := c.observeOne()
	wantPower(c, "in an observation", observed, homelabv1.Power_POWER_RUNNING)
	wantEqual(c, "memory of running guests", seen.GetGuestsMemoryBytes(), 256<<20)

	c.watch(vmid)
	c.must(c.start(Identity(vmid)))
	wantNoChange(c)
}

func startMissing(c *caller) {
	_, err := c.start(Identity(vmid))
	wantKind(c, err, errdefs.ErrNotFound, "201")
}

func stopTwice(c *caller) {
	c.must(c.create(vmid))
	c.must(c.start(Identity(vmid)))
	wantPower(c, "after the stop", c.must(c.stop(Identity(vmid))), homelabv1.Power_POWER_STOPPED)
	c.clearEvents()
	c.must(c.stop(Identity(vmid)))
	wantPower(c, "of a VM that is gone", c.must(c.stop(Identity(otherVMID))), homelabv1.Power_POWER_ABSENT)
	wantList(c, "changing calls", c.mutatingCalls())
}

func wrongIdentity(c *caller) {
	c.must(c.create(vmid))
	c.watch(vmid)

	otherUUID := Identity(vmid)
	otherMark := Identity(vmid)
	otherUUID.Uuid = "ffffffff-5b0a-4a51-9d8e-000000000201" // a clone: the mark is copied, the uuid is not
	otherMark.Mark = "hl1:home:g-201:2:ffeeddccbbaa99887766554433221100"
	for _, id := range []*homelabv1.Identity{otherUUID, otherMark} {
		req := Request(c.w, vmid)
		req.Identity = id
		_, err := c.createFrom(req)
		wantRefused(c, err, "201")
		_, err = c.update(&driverv1.UpdateRequest{Identity: id, Hardware: req.GetHardware()})
		wantRefused(c, err, "201")

		_, err = c.start(id)
		wantRefused(c, err, "201")
		_, err = c.stop(id)
		wantRefused(c, err, "201")

		_, err = c.destroyVM(id)
		wantRefused(c, err, "201")
		_, err = c.destroy(&driverv1.DestroyRequest{Identity: id, HalfBuilt: true})
		wantRefused(c, err, "201")
		_, err = c.destroy(&driverv1.DestroyRequest{Identity: id, Named: true, Purge: true})
		wantRefused(c, err, "201")

		_, err = c.w.Driver.Start(c.context(), &driverv1.StartRequest{Identity: id, Resume: true}, c.report)
		wantRefused(c, err, "201")
		_, err = c.resetVM(&driverv1.ResetRequest{Identity: id})
		wantRefused(c, err, "201")
		_, err = c.adopt(&driverv1.AdoptRequest{Identity: id})
		wantRefused(c, err, "201")
		_, err = c.w.Driver.CreateHolder(c.context(), &driverv1.CreateHolderRequest{Identity: id, Name: "hl-holder-x"}, c.report)
		wantRefused(c, err, "201")
		_, err = c.w.Driver.Config(c.context(), id)
		wantRefused(c, err, "201")
	}

	_, err := c.start(&homelabv1.Identity{Vmid: vmid})
	wantKind(c, err, errdefs.ErrInvalid)
	wantNoChange(c)
}

func destroyTwice(c *caller) {
	c.must(c.create(vmid))
	c.must(c.create(otherVMID))
	kept := c.w.AddVolume(vmid) // not in the VM's configuration, so destroy must not free it
	wantPower(c, "after the destroy", c.must(c.destroyVM(Identity(vmid))), homelabv1.Power_POWER_ABSENT)

	all := c.inspection(vmid)
	wantPower(c, "in an inspection", all.GetVm(), homelabv1.Power_POWER_ABSENT)
	wantList(c, "volumes after the destroy", volids(all.GetVolumes()), kept)

	c.clearEvents()
	c.must(c.destroyVM(Identity(vmid)))
	wantList(c, "changing calls", c.mutatingCalls())

	seen, observed := c.observeOne()
	wantEqual(c, "remaining VM", observed.GetVmid(), otherVMID)
	wantList(c, "leftovers", seen.GetLeftoverVmids(), vmid)
}

func destroyRefused(c *caller) {
	vm := c.must(c.create(vmid))
	c.must(c.start(Identity(vmid)))
	c.watch(vmid)
	_, err := c.destroyVM(Identity(vmid))
	wantRefused(c, err, "runs")
	wantNoChange(c)

	c.must(c.stop(Identity(vmid)))
	c.clearEvents()
	_, err = c.destroy(&driverv1.DestroyRequest{Identity: Identity(vmid), Keep: []string{vm.GetVolumes()[0].GetVolid()}})
	wantRefused(c, err, vm.GetVolumes()[0].GetVolid())
	wantNoChange(c)

	c.w.Protect(vmid)
	c.watch(vmid)
	_, err = c.destroyVM(Identity(vmid))
	wantRefused(c, err, "protection")
	wantNoChange(c)
}

func rollBack(c *caller) {
	old := c.w.AddVolume(vmid)
	left := c.w.BreakOff(vmid)
	_, observed := c.observeOne()
	wantEqual(c, "half-built", observed.GetHalfBuilt(), true)
	if got := volumeIDsAt(c, vmid); !slices.Contains(got, left) || !slices.Contains(got, old) {
		c.t.Fatalf("volumes before the rollback = %v, want %s and %s among them", got, left, old)
	}

	// A half-built VM is destroyed only if the request sets HalfBuilt.
	_, err := c.destroyVM(Identity(vmid))
	wantRefused(c, err, "half-built")

	req := &driverv1.DestroyRequest{Identity: Identity(vmid), HalfBuilt: true, VolumesBefore: []string{old}}
	wantPower(c, "after the rollback", c.must(c.destroy(req)), homelabv1.Power_POWER_ABSENT)
	wantList(c, "volumes after the rollback", volumeIDsAt(c, vmid), old)

	c.clearEvents()
	c.must(c.destroy(req))
	wantList(c, "changing calls", c.mutatingCalls())
	c.must(c.create(vmid))
}

func volumeIDsAt(c *caller, vmid int32) []string {
	c.t.Helper()
	all := c.inspection(vmid)
	if known := all.GetVolumesKnown(); known.GetTruth() != homelabv1.Truth_TRUTH_YES {
		c.t.Fatalf("volumes known = %v, want yes", known)
	}
	return volids(all.GetVolumes())
}

func rollBackCompleteVM(c *caller) {
	c.must(c.create(vmid))
	c.watch(vmid)
	_, err := c.destroy(&driverv1.DestroyRequest{Identity: Identity(vmid), HalfBuilt: true})
	wantRefused(c, err, "whole")
	wantNoChange(c)
}

func unreadableHostIsUnknown(c *caller) {
	c.must(c.create(vmid))
	c.watch(vmid)
	see := c.w.Blind()
	seen := c.observe()
	wantEqual(c, "VMs known", seen.GetVmsKnown().GetTruth(), homelabv1.Truth_TRUTH_UNKNOWN)
	wantEqual(c, "has a reason", seen.GetVmsKnown().GetReason() != "", true)
	wantList(c, "VMs", seen.GetVms())
	wantEqual(c, "VMIDs of the cluster known", seen.GetClusterVmidsKnown().GetTruth(), homelabv1.Truth_TRUTH_UNKNOWN)

	_, err := c.create(otherVMID)
	wantKind(c, err, errdefs.ErrUnavailable)
	_, err = c.start(Identity(vmid))
	wantKind(c, err, errdefs.ErrUnavailable)
	_, err = c.destroyVM(Identity(vmid))
	wantKind(c, err, errdefs.ErrUnavailable)
	_, err = c.destroy(&driverv1.DestroyRequest{Identity: Identity(otherVMID), HalfBuilt: true})
	wantKind(c, err, errdefs.ErrUnavailable)

	_, err = c.resetVM(&driverv1.ResetRequest{Identity: Identity(vmid)})
	wantKind(c, err, errdefs.ErrUnavailable)
	_, err = c.adopt(&driverv1.AdoptRequest{Identity: Identity(vmid)})
	wantKind(c, err, errdefs.ErrUnavailable)
	_, err = c.createPlaceholder()
	wantKind(c, err, errdefs.ErrUnavailable)
	_, err = c.moveDisk(Identity(vmid), Holder())
	wantKind(c, err, errdefs.ErrUnavailable)
	_, err = c.w.Driver.Config(c.context(), Identity(vmid))
	wantKind(c, err, errdefs.ErrUnavailable)

	all := c.orphans()
	wantEqual(c, "orphans known", all.GetKnown().GetTruth(), homelabv1.Truth_TRUTH_UNKNOWN)
	wantList(c, "orphans", all.GetOrphans())
	_, err = c.w.Driver.Inspect(c.context(), vmid)
	wantKind(c, err, errdefs.ErrUnavailable)

	see()
	wantNoChange(c)
}

func startWhileLocked(c *caller) {
	c.must(c.create(vmid))
	unlock := c.w.Lock(vmid)
	c.clearEvents()
	_, err := c.w.Driver.Start(c.context(), &driverv1.StartRequest{Identity: Identity(vmid), Deadline: durationpb.New(time.Second)}, c.report)
	wantKind(c, err, errdefs.ErrBusy, "201")
	if !slices.ContainsFunc(c.events, func(e *homelabv1.Event) bool {
		return e.GetKind() == homelabv1.EventKind_EVENT_KIND_STEP_PROGRESS && strings.Contains(e.GetText(), "waiting")
	}) {
		c.t.Errorf("the wait was not told: %v", c.events)
	}

	var free sync.Once
	req := &driverv1.StartRequest{Identity: Identity(vmid), Deadline: deadline()}
	vm, err := c.w.Driver.Start(c.context(), req, func(e *homelabv1.Event) {
		if strings.Contains(e.GetText(), "waiting") {
			free.Do(unlock)
		}
	})
	wantPower(c, "after the wait", c.must(vm, err), homelabv1.Power_POWER_RUNNING)
}

func cancelWhileLocked(c *caller) {
	c.must(c.create(vmid))
	unlock := c.w.Lock(vmid)
	defer unlock()
	ctx, cancel := context.WithCancel(c.context())
	defer cancel()
	_, err := c.w.Driver.Start(ctx, &driverv1.StartRequest{Identity: Identity(vmid), Deadline: deadline()},
		func(e *homelabv1.Event) {
			if strings.Contains(e.GetText(), "waiting") {
				cancel()
			}
		})
	if !errors.Is(err, context.Canceled) {
		c.t.Errorf("error %v", err)
	}
}

func updateHardware(c *caller) {
	c.must(c.create(vmid))
	req := &driverv1.UpdateRequest{Identity: Identity(vmid), Hardware: Request(c.w, vmid).GetHardware(), Deadline: deadline()}
	c.watch(vmid)
	c.must(c.update(req))
	wantNoChange(c)

	req.Hardware.Cpus = 2
	req.Hardware.MemoryBytes = 512 << 20
	req.Hardware.SystemDisk.SizeBytes = 3 * gib
	vm := c.must(c.update(req))
	wantEqual(c, "CPUs", vm.GetCpus(), 2)
	wantEqual(c, "memory", vm.GetMemoryBytes(), 512<<20)
	for _, d := range vm.GetDisks() {
		if d.GetSlot() == "scsi0" && d.GetSizeBytes() != 3*gib {
			c.t.Errorf("after the update: %v", d)
		}
	}

	c.watch(vmid)
	req.Hardware.MemoryBytes = 256 << 20
	_, err := c.update(req)
	wantRefused(c, err, "memory")
	req.Hardware.MemoryBytes = 512 << 20
	req.Hardware.SystemDisk.SizeBytes = gib
	_, err = c.update(req)
	wantRefused(c, err, "scsi0")
	wantNoChange(c)
}

func execWrongIdentity(c *caller) {
	c.must(c.create(vmid))
	id := Identity(vmid)
	id.Mark = "hl1:home:other:1:00"
	_, err := c.w.Driver.Exec(c.context(), &driverv1.ExecRequest{Identity: id, Argv: []string{"true"}})
	wantRefused(c, err, "201")
	_, err = c.w.Driver.Exec(c.context(), &driverv1.ExecRequest{Identity: Identity(otherVMID), Argv: []string{"true"}})
	wantKind(c, err, errdefs.ErrNotFound)
}

func createConcurrently(c *caller) {
	var wait sync.WaitGroup
	var mu sync.Mutex
	var creates int
	for range 2 {
		wait.Go(func() {
			_, err := c.w.Driver.Create(c.context(), Request(c.w, vmid), func(e *homelabv1.Event) {
				mu.Lock()
				defer mu.Unlock()
				if e.GetCall().GetMutating() && slices.Contains(e.GetCall().GetArgs(), "create") {
					creates++
				}
			})
			if err != nil {
				c.t.Error(err)
			}
		})
	}
	wait.Wait()

	if creates > 1 {
		c.t.Errorf("%d creates for one VM", creates)
	}
}
