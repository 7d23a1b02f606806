package controller

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/records"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// singleGuestSpec returns a Spec with one guest, which is not a k3s node.
func singleGuestSpec() []byte {
	text := strings.Replace(string(fleettest.Spec(1)), "    k3s: {role: server}\n", "", 1)
	return []byte(strings.Replace(text, "k3s: {version: v1.35.0+k3s1}\n", "", 1))
}

// The contents of a system disk survive a recreation, and also a deletion, after which the guest has no other record.
func TestUndoRestoresOldDiskAndCanBeUndone(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(1)...)
	c := f.startController()
	c.apply(t.Context(), singleGuestSpec(), "", true).mustBeComplete(t)
	vms := f.agents["pve1"].vms

	wantDisks := func(want string, others ...string) {
		t.Helper()
		f.mu.Lock()
		defer f.mu.Unlock()
		var retained []string
		for id, vm := range vms {
			if id != 201 {
				retained = append(retained, vm.disks["scsi0"])
			}
		}
		slices.Sort(retained)
		if vm := vms[201]; vm == nil && want != "" || vm != nil && vm.disks["scsi0"] != want {
			t.Errorf("VM = %+v, want the system disk %q", vm, want)
		}
		if !slices.Equal(retained, others) {
			t.Errorf("retained disks = %v, want %v", retained, others)
		}
	}

	f.mu.Lock()
	vms[201].disks["scsi0"] = "the photos"
	f.mu.Unlock()
	before := c.guestRecord(t, "k3s-1")

	c.runOperation(t, opRecreate, "k3s-1").mustBeComplete(t)
	wantDisks("of generation 2", "the photos")
	w, err := c.watcher.Status(t.Context(), rpc.ObserveHosts)
	if err != nil {
		t.Fatalf("watcher.Status: %v", err)
	}
	if len(w.GetKept()) != 1 {
		t.Fatalf("Kept = %v, want one", w.GetKept())
	}

	retained := w.GetKept()[0]
	left := time.Until(retained.GetUntil().AsTime())
	if retained.GetGuest() != "k3s-1" {
		t.Errorf("kept.Guest = %q, want k3s-1", retained.GetGuest())
	}
	if retained.GetStorage() != "local" {
		t.Errorf("kept.Storage = %q, want local", retained.GetStorage())
	}
	if left < 167*time.Hour || left > 169*time.Hour {
		t.Errorf("retained for %s, want a week", left)
	}
	generation, err := mark.Verify(f.Key(), fleetName, mark.RetainedDisk{Guest: "k3s-1", Until: retained.GetUntil().AsTime(), UUID: before.UUID}.Name(), retained.GetVmid(),
		vms[retained.GetVmid()].id.GetUuid(), vms[retained.GetVmid()].id.GetMark())
	if err != nil {
		t.Fatalf("its mark: mark.Verify: %v", err)
	}
	if generation != 1 {
		t.Errorf("its mark: generation = %v, want 1", generation)
	}

	const undo = controllerv1.OperationKind_OPERATION_KIND_UNDO
	c.runOperation(t, undo, "k3s-1").mustBeComplete(t)
	wantDisks("the photos", "of generation 2")
	boot := f.agents["pve1"].requests["boot/pve1/k3s-1"].GetWant()
	if boot.GetDiskGeneration() != 1 {
		t.Errorf("boot.DiskGeneration = %v, want 1", boot.GetDiskGeneration())
	}
	if boot.GetDiskUuid() != before.UUID {
		t.Errorf("boot.DiskUuid = %v, want %v", boot.GetDiskUuid(), before.UUID)
	}
	if !slices.Equal(boot.GetHostKeys(), before.HostKeys) {
		t.Errorf("boot.HostKeys = %v, want %v", boot.GetHostKeys(), before.HostKeys)
	}
	if boot.GetMachineId() != "" {
		t.Errorf("boot.MachineId = %q, want none", boot.GetMachineId())
	}
	r := c.guestRecord(t, "k3s-1")
	if r.Generation != 2 {
		t.Errorf("Generation = %v, want 2", r.Generation)
	}
	if want := (records.DiskOrigin{UUID: before.UUID, Generation: 1}); r.Disk != want {
		t.Errorf("Disk = %v, want %v", r.Disk, want)
	}
	if r.MachineID == "" {
		t.Error("MachineID is empty, want a value")
	}
	if r.ReadyAt.IsZero() {
		t.Error("ReadyAt is not set, want a time")
	}
	c.apply(t.Context(), singleGuestSpec(), "", true).mustPlanNothing(t)

	c.runOperation(t, undo, "k3s-1").mustBeComplete(t)
	wantDisks("of generation 2", "the photos")
	c.runOperation(t, undo, "k3s-1").mustBeComplete(t)

	c.runOperation(t, opDelete, "k3s-1", "k3s-1").mustBeComplete(t)
	wantDisks("", "of generation 2", "the photos")
	if o := c.runOperation(t, undo, "k3s-1"); !strings.Contains(o.notes(), "to create it: hlctl apply") {
		t.Errorf("without a VM: %v %s", o.err, o.notes())
	}

	without := []byte(strings.Split(string(singleGuestSpec()), "guests:\n")[0] + "guests: {}\n")
	if o := c.apply(t.Context(), without, "", true); o.err != nil {
		t.Fatal(o.err)
	}
	if o := c.runOperation(t, undo, "k3s-1"); !strings.Contains(o.notes(), "count of guests.k3s to 1 if it has one, or add guests.k3s-1 to the Spec again, then: hlctl apply") {
		t.Errorf("without a guest: %v %s", o.err, o.notes())
	}

	o := c.apply(t.Context(), singleGuestSpec(), "", true)
	o.mustBeComplete(t)
	if !strings.Contains(o.notes(), "the old system disk is retained until") {
		t.Errorf("made again: %s", o.notes())
	}
	c.runOperation(t, undo, "k3s-1").mustBeComplete(t)
	wantDisks("the photos", "of generation 2", "of generation 3")

	// Each disk that was in use is retained, even if others are retained already. Undo restores the newest.
	c.runOperation(t, opRecreate, "k3s-1").mustBeComplete(t)
	c.runOperation(t, opRecreate, "k3s-1").mustBeComplete(t)
	c.runOperation(t, undo, "k3s-1").mustBeComplete(t)
	wantDisks("of generation 4", "of generation 2", "of generation 3", "of generation 5", "the photos")
}

// Wherever the undo was interrupted, the VM is not started without a system disk, and no disk is lost.
func TestInterruptedUndoIsFinishedByTheNext(t *testing.T) {
	t.Parallel()
	const undo = controllerv1.OperationKind_OPERATION_KIND_UNDO
	for _, at := range []string{"detach", "attach", "start", "boot"} {
		t.Run(at, func(t *testing.T) {
			f := newFleet(t, hostNames(1)...)
			c := f.startController()
			c.apply(t.Context(), singleGuestSpec(), "", true).mustBeComplete(t)
			f.mu.Lock()
			vms := f.agents["pve1"].vms
			vms[201].disks["scsi0"] = "the photos"
			f.mu.Unlock()
			c.runOperation(t, opRecreate, "k3s-1").mustBeComplete(t)

			f.fail = func(s *homelabv1.Step) error {
				if strings.HasPrefix(s.GetId(), at+"/") {
					return errdefs.Errorf(errdefs.ErrRefused, "cut off")
				}
				return nil
			}
			if o := c.runOperation(t, undo, "k3s-1"); o.summary.GetFailed() != 1 {
				t.Fatalf("got %v, %v; want one failed step", o.err, o.summary)
			}

			f.fail = nil
			next := func() outcome { return c.runOperation(t, undo, "k3s-1") }
			if at == "start" || at == "boot" { // it has the disk
				next = func() outcome { return c.apply(t.Context(), singleGuestSpec(), "", true) }
			}
			next().mustBeComplete(t)
			f.mu.Lock()
			defer f.mu.Unlock()
			vm := vms[201]
			if vm.disks["scsi0"] != "the photos" {
				t.Errorf("vm.disks[scsi0] = %q, want %q", vm.disks["scsi0"], "the photos")
			}
			if vm.power != homelabv1.Power_POWER_RUNNING {
				t.Errorf("vm.power = %v, want POWER_RUNNING", vm.power)
			}
			if len(vms) != 2 {
				t.Errorf("vms = %v, want 2 of them", vms)
			}
		})
	}
}
