package drivertest

import (
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

var optionalContracts = []contract{
	{"a VM that is reset runs on, and a stopped one is refused", resetVM},
	{"a paused VM goes on only when it is asked for", resumeVM},
	{"a paused VM does not shut down, but its power can be cut", stopPaused},
	{"an adopted VM bears the mark below what stood there, also twice", adoptVM},
	{"a VM that is another one, or changed, or has another mark, is not adopted", adoptRefused},
	{"a holder VM has neither disks nor network, and is made once", placeholderTwice},
	{"a holder VM is made over nobody", placeholderRefused},
	{"a disk is moved only between stopped VMs that are both ours", moveRefused},
	{"a holder VM that holds a disk is not destroyed", placeholderKept},
	{"a disk in a slot to keep is not destroyed", slotKept},
	{"snapshots go along only when that is named", destroyNamed},
	{"a configuration is read as it is", readConfig},
	{"a VM of somebody else at a VMID of ours survives every call", foreignSurvives},
}

// placeholderID is the VMID of the test placeholder VM.
const placeholderID = int32(203)

// Holder returns the identity of the test placeholder VM.
func Holder() *homelabv1.Identity {
	id := Identity(placeholderID)
	id.Guest = "holder@g-201"
	id.Mark = "hl1:home:holder@g-201:1:00112233445566778899aabbccddeeff"
	return id
}

func (c *caller) createPlaceholder() (*homelabv1.VirtualMachine, error) {
	return c.w.Driver.CreateHolder(c.context(), &driverv1.CreateHolderRequest{
		Identity: Holder(), Name: "hl-holder-g-201", Deadline: deadline()}, c.report)
}

func (c *caller) moveDisk(from, to *homelabv1.Identity) (*homelabv1.VirtualMachine, error) {
	return c.w.Driver.MoveDisk(c.context(), &driverv1.MoveDiskRequest{
		From: from, To: to, Slot: "scsi1", Deadline: deadline()}, c.report)
}

func (c *caller) resume() (*homelabv1.VirtualMachine, error) {
	return c.w.Driver.Start(c.context(), &driverv1.StartRequest{
		Identity: Identity(vmid), Resume: true, Deadline: deadline()}, c.report)
}

// diskSize returns the size of the disk in slot, or 0 if the slot is empty.
func diskSize(vm *homelabv1.VirtualMachine, slot string) int64 {
	for _, d := range vm.GetDisks() {
		if d.GetSlot() == slot {
			return d.GetSizeBytes()
		}
	}
	return 0
}

func resetVM(c *caller) {
	c.must(c.create(vmid))
	req := &driverv1.ResetRequest{Identity: Identity(vmid), Deadline: deadline()}
	c.watch(vmid)
	_, err := c.resetVM(req)
	wantRefused(c, err, "stopped")
	wantNoChange(c)

	running := c.must(c.start(Identity(vmid)))
	for range 2 {
		vm := c.must(c.resetVM(req))
		wantPower(c, "after the reset", vm, homelabv1.Power_POWER_RUNNING)
		if got, want := vm.GetProcessStarted().AsTime(), running.GetProcessStarted().AsTime(); !got.Equal(want) {
			c.t.Errorf("start of the process = %v, want %v", got, want)
		}
	}

	req.Identity = Identity(otherVMID)
	_, err = c.resetVM(req)
	wantKind(c, err, errdefs.ErrNotFound)
}

func resumeVM(c *caller) {
	c.must(c.create(vmid))
	c.must(c.start(Identity(vmid)))
	c.w.Pause(vmid)
	c.watch(vmid)
	_, err := c.start(Identity(vmid))
	wantRefused(c, err, "paused")
	wantNoChange(c)

	resumed := c.must(c.resume())
	wantPower(c, "after the resume", resumed, homelabv1.Power_POWER_RUNNING)
	wantEqual(c, "status of QEMU", resumed.GetQemuStatus(), "running")

	c.clearEvents()
	c.must(c.resume())
	wantNoChange(c)

	c.must(c.stop(Identity(vmid)))
	wantPower(c, "after resuming a stopped VM", c.must(c.resume()), homelabv1.Power_POWER_RUNNING)
}

func stopPaused(c *caller) {
	c.must(c.create(vmid))
	c.must(c.start(Identity(vmid)))
	c.w.Pause(vmid)
	c.watch(vmid)
	_, err := c.w.Driver.Stop(c.context(), &driverv1.StopRequest{Identity: Identity(vmid), Deadline: deadline()}, c.report)
	wantRefused(c, err, "paused")
	wantNoChange(c)
	wantPower(c, "after the stop", c.must(c.stop(Identity(vmid))), homelabv1.Power_POWER_STOPPED)
}

// createForeignVM creates a VM outside the fleet, and returns it with the identity that adoption would give
// it.
func createForeignVM(c *caller) (*homelabv1.Identity, *homelabv1.VirtualMachine) {
	c.t.Helper()
	c.w.MakeForeign(vmid, "dns")
	vm := c.inspection(vmid).GetVm()
	id := Identity(vmid)
	id.Generation = 0
	id.Uuid = vm.GetUuid()
	id.Mark = "hl1:home:g-201:0:ffeeddccbbaa99887766554433221100"
	return id, vm
}

func adoptVM(c *caller) {
	id, was := createForeignVM(c)
	req := &driverv1.AdoptRequest{Identity: id, Digest: was.GetDigest(), Deadline: deadline()}
	vm := c.must(c.adopt(req))
	wantEqual(c, "mark", vm.GetMark(), id.GetMark())
	wantEqual(c, "uuid", vm.GetUuid(), was.GetUuid())
	wantEqual(c, "name", vm.GetName(), was.GetName())
	wantEqual(c, "memory", vm.GetMemoryBytes(), was.GetMemoryBytes())

	c.watch(vmid)
	c.must(c.adopt(req))
	wantNoChange(c)

	// The adopted VM now accepts calls with our identity.
	wantPower(c, "after the start", c.must(c.start(id)), homelabv1.Power_POWER_RUNNING)
}

func adoptRefused(c *caller) {
	id, was := createForeignVM(c)
	c.watch(vmid)
	adopt := func(id *homelabv1.Identity, digest string) error {
		_, err := c.adopt(&driverv1.AdoptRequest{Identity: id, Digest: digest, Deadline: deadline()})
		return err
	}

	wantRefused(c, adopt(id, strings.Repeat("0", 40)), "changed")
	other := Identity(vmid)
	wantRefused(c, adopt(other, was.GetDigest()), "uuid")
	bare := Identity(vmid)
	bare.Mark = ""
	wantKind(c, adopt(bare, was.GetDigest()), errdefs.ErrInvalid)
	gone := Identity(otherVMID)
	wantKind(c, adopt(gone, ""), errdefs.ErrNotFound)
	wantNoChange(c)

	c.w.Protect(vmid)
	c.watch(vmid)
	wantRefused(c, adopt(id, ""), "protection")
	wantNoChange(c)
}

func placeholderTwice(c *caller) {
	vm := c.must(c.createPlaceholder())
	wantIdentity(c, vm, Holder(), "hl-holder-g-201")
	wantList(c, "volumes", vm.GetVolumes())
	wantList(c, "MACs", vm.GetMacs())
	wantEqual(c, "onboot", vm.GetOnboot(), false)
	wantPower(c, "after the create", vm, homelabv1.Power_POWER_STOPPED)

	_, observed := c.observeOne()
	wantEqual(c, "observed mark", observed.GetMark(), Holder().GetMark())

	c.watch(placeholderID)
	c.must(c.createPlaceholder())
	wantNoChange(c)
	wantPower(c, "after destroying an empty placeholder", c.must(c.destroyVM(Holder())), homelabv1.Power_POWER_ABSENT)
}

func placeholderRefused(c *caller) {
	try := func(says string) {
		c.t.Helper()
		c.watch(placeholderID)
		_, err := c.createPlaceholder()
		wantRefused(c, err, says)
		wantNoChange(c)
	}

	c.w.BreakOff(placeholderID)
	try("half-built")
	c.must(c.destroy(&driverv1.DestroyRequest{Identity: Holder(), HalfBuilt: true}))
	c.w.MakeForeign(placeholderID, "dns")
	try("dns")

	bad := Holder()
	bad.Uuid = "x"
	_, err := c.w.Driver.CreateHolder(c.context(), &driverv1.CreateHolderRequest{Identity: bad, Name: "hl-holder-g-201"}, c.report)
	wantKind(c, err, errdefs.ErrInvalid)
}

func moveDiskAndBack(c *caller) {
	c.must(c.create(vmid))
	c.must(c.createPlaceholder())
	vm := c.must(c.moveDisk(Identity(vmid), Holder()))
	wantEqual(c, "VMID of the target", vm.GetVmid(), placeholderID)
	wantEqual(c, "size of the target's scsi1", diskSize(vm, "scsi1"), 2*gib)
	source := c.inspection(vmid).GetVm()
	wantEqual(c, "size of the source's scsi1", diskSize(source, "scsi1"), 0)
	wantEqual(c, "size of the source's scsi0", diskSize(source, "scsi0"), gib)

	c.watch(vmid, placeholderID)
	c.must(c.moveDisk(Identity(vmid), Holder()))
	wantNoChange(c)

	// The guest is recreated while the placeholder keeps its data.
	c.must(c.destroy(&driverv1.DestroyRequest{Identity: Identity(vmid), KeepSlots: []string{"scsi1"}}))
	c.must(c.moveDisk(Identity(vmid), Holder())) // succeeds: the source is gone, and the placeholder has the disk
	req := Request(c.w, vmid)
	req.Hardware.DataDisks = nil
	c.must(c.createFrom(req))
	vm = c.must(c.moveDisk(Holder(), Identity(vmid)))
	wantEqual(c, "VMID after the move back", vm.GetVmid(), vmid)
	wantEqual(c, "size of scsi1 after the move back", diskSize(vm, "scsi1"), 2*gib)

	c.must(c.destroyVM(Holder()))
	c.must(c.moveDisk(Holder(), Identity(vmid)))
	wantList(c, "remaining volumes", volumeIDsAt(c, placeholderID))
}

func moveRefused(c *caller) {
	c.must(c.create(vmid))
	c.must(c.create(otherVMID))
	c.must(c.createPlaceholder())
	wrong := Holder()
	wrong.Uuid = Identity(otherVMID).GetUuid()
	wrongFrom := Identity(vmid)
	wrongFrom.Mark = Identity(otherVMID).GetMark()
	try := func(from, to *homelabv1.Identity, kind errdefs.Kind, says ...string) {
		c.t.Helper()
		c.watch(vmid, otherVMID, placeholderID)
		_, err := c.moveDisk(from, to)
		wantKind(c, err, kind, says...)
		wantNoChange(c)
	}

	try(Identity(vmid), wrong, errdefs.ErrRefused, "203")
	try(wrongFrom, Holder(), errdefs.ErrRefused, "201")
	try(Identity(vmid), Identity(otherVMID), errdefs.ErrRefused, "both")
	try(Identity(vmid), Identity(vmid), errdefs.ErrInvalid)
	try(Identity(vmid), Identity(204), errdefs.ErrNotFound, "204")
	try(Identity(204), Holder(), errdefs.ErrNotFound, "204")

	c.must(c.start(Identity(vmid)))
	try(Identity(vmid), Holder(), errdefs.ErrRefused, "runs")
	c.must(c.stop(Identity(vmid)))
	c.must(c.moveDisk(Identity(vmid), Holder()))
	try(Holder(), Identity(otherVMID), errdefs.ErrRefused, "both")
	c.must(c.destroyVM(Identity(otherVMID)))

	unlock := c.w.Lock(placeholderID)
	wantBusy := func(from, to *homelabv1.Identity) {
		req := &driverv1.MoveDiskRequest{From: from, To: to, Slot: "scsi1", Deadline: durationpb.New(300 * time.Millisecond)}
		_, err := c.w.Driver.MoveDisk(c.context(), req, c.report)
		wantKind(c, err, errdefs.ErrBusy, "203")
	}
	wantBusy(Holder(), Identity(vmid))
	wantBusy(Identity(vmid), Holder())
	unlock()

	c.must(c.moveDisk(Holder(), Identity(vmid)))
	c.must(c.createPlaceholder())
	_, err := c.w.Driver.MoveDisk(c.context(), &driverv1.MoveDiskRequest{From: Identity(vmid), To: Holder(), Slot: "scsi7"}, c.report)
	wantKind(c, err, errdefs.ErrNotFound, "scsi7")
}

func placeholderKept(c *caller) {
	c.must(c.create(vmid))
	c.must(c.createPlaceholder())
	c.must(c.moveDisk(Identity(vmid), Holder()))
	c.watch(placeholderID)
	_, err := c.destroy(&driverv1.DestroyRequest{Identity: Holder(), Named: true})
	wantRefused(c, err, "holds")
	wantNoChange(c)
}

func slotKept(c *caller) {
	c.must(c.create(vmid))
	c.watch(vmid)
	req := &driverv1.DestroyRequest{Identity: Identity(vmid), KeepSlots: []string{"scsi1"}, Named: true}
	_, err := c.destroy(req)
	wantRefused(c, err, "scsi1")
	wantNoChange(c)
	req.KeepSlots = []string{"scsi2"}
	c.must(c.destroy(req))
}

func destroyNamed(c *caller) {
	c.must(c.create(vmid))
	c.w.Snapshot(vmid, "before")
	c.watch(vmid)
	_, err := c.destroyVM(Identity(vmid))
	wantRefused(c, err, "before")
	wantNoChange(c)
	wantPower(c, "after the destroy", c.must(c.destroy(&driverv1.DestroyRequest{Identity: Identity(vmid), Named: true, Purge: true})), homelabv1.Power_POWER_ABSENT)
	wantList(c, "remaining volumes", volumeIDsAt(c, vmid))
}

// destroyInterrupted tests the cleanup after a destroy that was interrupted when the VM was already
// gone.
func destroyInterrupted(c *caller) {
	c.must(c.create(otherVMID))
	before := volumeIDsAt(c, otherVMID)
	old := c.w.AddVolume(vmid)
	left := c.w.AddVolume(vmid)
	req := &driverv1.DestroyRequest{Identity: Identity(vmid), HalfBuilt: true, VolumesBefore: []string{old}}
	wantPower(c, "after the cleanup", c.must(c.destroy(req)), homelabv1.Power_POWER_ABSENT)
	wantList(c, "volumes after freeing "+left, volumeIDsAt(c, vmid), old)
	wantList(c, "volumes of another VM", volumeIDsAt(c, otherVMID), before...)

	c.w.MakeForeign(vmid, "dns")
	c.watch(vmid)
	kept := c.w.AddVolume(vmid)
	_, err := c.destroy(req)
	wantRefused(c, err, "dns")
	wantNoChange(c)
	if got := volumeIDsAt(c, vmid); !slices.Contains(got, kept) {
		c.t.Errorf("the new owner's volumes: %v", got)
	}
}

func orphansAreUnnamed(c *caller) {
	c.must(c.create(vmid))
	c.must(c.createPlaceholder())
	c.must(c.moveDisk(Identity(vmid), Holder()))
	extra := c.w.AddVolume(vmid)
	lone := c.w.AddVolume(300)
	c.w.BreakOff(otherVMID) // a half-built VM's volume is rolled back, not listed as an orphan
	c.clearEvents()

	all := c.orphans()
	wantEqual(c, "orphans known", all.GetKnown().GetTruth(), homelabv1.Truth_TRUTH_YES)

	want := map[string]int32{extra: vmid, lone: 300}
	for _, o := range all.GetOrphans() {
		if owner, ok := want[o.GetVolid()]; !ok || o.GetVmid() != owner {
			c.t.Errorf("orphan = %v, want one of %v", o, want)
		}
		wantEqual(c, "storage", o.GetStorage(), c.w.Storage)
		wantEqual(c, "size", o.GetSizeBytes(), 64<<20)
		wantEqual(c, "has a host", o.GetHost() != "", true)
		delete(want, o.GetVolid())
	}
	if len(want) > 0 {
		c.t.Errorf("missing: %v", want)
	}
}

func readConfig(c *caller) {
	_, err := c.w.Driver.Config(c.context(), Identity(vmid))
	wantKind(c, err, errdefs.ErrNotFound, "201")

	c.must(c.create(vmid))
	text, err := c.w.Driver.Config(c.context(), Identity(vmid))
	if err != nil {
		c.t.Fatalf("Config: %v", err)
	}
	if want := Identity(vmid).GetUuid(); !strings.Contains(string(text), want) {
		c.t.Errorf("configuration = %q, want it to contain %q", text, want)
	}

	_, err = c.w.Driver.Config(c.context(), &homelabv1.Identity{Vmid: vmid})
	if !errors.Is(err, errdefs.ErrInvalid) {
		c.t.Errorf("Config without an identity: got %v, want ErrInvalid", err)
	}
}

func foreignSurvives(c *caller) {
	c.must(c.createPlaceholder())
	c.w.MakeForeign(vmid, "dns")
	extra := c.w.AddVolume(vmid)
	c.watch(vmid)
	volumes := volumeIDsAt(c, vmid)
	placeholder := c.w.Digest(placeholderID)

	id := Identity(vmid)

	wantSurvival := func(name string, err error) {
		if errdefs.KindOf(err) != errdefs.ErrRefused || !strings.Contains(err.Error(), "201") {
			c.t.Errorf("%s: got %v, want a refusal that names VM 201", name, err)
		}
		wantNoChange(c)
		got := volumeIDsAt(c, vmid)
		wantList(c, name+": volumes", got, volumes...)
		wantEqual(c, name+": has the unattached volume", slices.Contains(got, extra), true)
		wantEqual(c, name+": digest of the placeholder", c.w.Digest(placeholderID), placeholder)
		c.clearEvents()
	}

	wantSurvival("create", errorOf(c.create(vmid)))
	wantSurvival("start", errorOf(c.start(id)))
	wantSurvival("resume", errorOf(c.resume()))
	wantSurvival("stop", errorOf(c.stop(id)))
	wantSurvival("destroy", errorOf(c.destroyVM(id)))
	wantSurvival("destroy named", errorOf(c.destroy(&driverv1.DestroyRequest{Identity: id, Named: true, Purge: true})))
	wantSurvival("roll back", errorOf(c.destroy(&driverv1.DestroyRequest{Identity: id, HalfBuilt: true})))
	wantSurvival("move from", errorOf(c.moveDisk(id, Holder())))
	wantSurvival("move to", errorOf(c.moveDisk(Holder(), id)))
	wantSurvival("update", errorOf(c.update(&driverv1.UpdateRequest{Identity: id, Hardware: Request(c.w, vmid).GetHardware(), Deadline: deadline()})))
	wantSurvival("reset", errorOf(c.resetVM(&driverv1.ResetRequest{Identity: id, Deadline: deadline()})))
	wantSurvival("adopt", errorOf(c.adopt(&driverv1.AdoptRequest{Identity: id, Deadline: deadline()})))
	wantSurvival("clone", errorOf(c.clone(vmid, true)))
	wantSurvival("remove a template", errorOf(c.destroy(&driverv1.DestroyRequest{Identity: id, Template: true})))
	wantSurvival("roll back a clone", errorOf(c.destroy(&driverv1.DestroyRequest{Identity: id, HalfBuilt: true, ClonedFrom: Template()})))
	wantSurvival("hold", errorOf(c.w.Driver.CreateHolder(c.context(), &driverv1.CreateHolderRequest{Identity: id, Name: "hl-holder-x", Deadline: deadline()}, c.report)))
	wantSurvival("exec", errorOf(c.w.Driver.Exec(c.context(), &driverv1.ExecRequest{Identity: id, Argv: []string{"true"}})))
	wantSurvival("config", errorOf(c.w.Driver.Config(c.context(), id)))

	clone := CloneRequest(c.w, otherVMID, true)
	clone.Template = id
	wantSurvival("clone from it", errorOf(c.createFrom(clone)))

	template := TemplateRequest(c.w)
	template.Identity = id
	wantSurvival("make a template", errorOf(c.w.Driver.CreateTemplate(c.context(), template, c.report)))
}
