// Package drivertest tests a driver against the contract of agent/driver. Every driver must pass,
// both in process and as a plugin. A driver's tests call Run with their own World.
package drivertest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/loss"
)

// World is a fresh host for one test: the driver that manages it, and functions that change it as
// an administrator would. These functions fail the test on error.
type World struct {
	// Driver is the driver under test.
	Driver driver.Full
	// Image is the path of an image on the host, smaller than 1 GiB.
	Image string
	// UserData is the volume id of a snippet, or empty if the driver needs none.
	UserData string
	// ISO is the volume id of an ISO file.
	ISO string
	// Storage names a storage for disks. It has some free space, but less than 1 PiB.
	Storage string
	// BackupStorage names a storage for archives, which has none yet.
	BackupStorage string
	// Bridge names a bridge that exists and is up.
	Bridge string
	// MakeForeign creates a VM that does not belong to the fleet.
	MakeForeign func(vmid int32, name string)
	// MakeElsewhere assigns the VMID to a VM on another host, or to a container.
	MakeElsewhere func(vmid int32)
	// BreakOff simulates a killed create. It leaves a half-built VM with one volume, and returns
	// the volume's id.
	BreakOff func(vmid int32) (volume string)
	// AddVolume creates a volume for the VMID that no configuration references.
	AddVolume func(vmid int32) (volume string)
	// Lock makes the VM busy until unlock is called.
	Lock func(vmid int32) (unlock func())
	// Protect switches the VM's protection on.
	Protect func(vmid int32)
	// RemoveGenerationID takes the vmgenid from a stopped VM. Old VMs have none. It may be nil.
	RemoveGenerationID func(vmid int32)
	// Pause pauses a running VM.
	Pause func(vmid int32)
	// Snapshot takes a snapshot of a stopped VM.
	Snapshot func(vmid int32, name string)
	// Fill uses up all space on Storage. Set it if Storage is thin-provisioned, where even a huge
	// disk would fit.
	Fill func()
	// Blind hides the VMs from the driver until see is called.
	Blind func() (see func())
	// Digest returns a string that changes whenever the VM's configuration changes.
	Digest func(vmid int32) string
	// Crash kills the process of a running VM, and waits until it has ended.
	Crash func(vmid int32)
	// Jobs returns the host's backup jobs.
	Jobs func() []*homelabv1.BackupJob
	// RunJobs runs each backup job to its end. Each run writes newer archives than the last.
	RunJobs func()
	// StallBackup makes the VM's next backup wait before it copies the disks, until release is called. await returns once it waits.
	StallBackup func(vmid int32) (await, release func())
	// StallRestore is StallBackup for a restore with that VMID.
	StallRestore func(vmid int32) (await, release func())
}

// VMIDs and sizes that the tests use.
const (
	vmid      = int32(201)
	otherVMID = int32(202)
	gib       = int64(1) << 30
)

// callTimeout is the timeout of one driver call.
const callTimeout = 60 * time.Second

// deadline returns the deadline of a request that should not time out.
func deadline() *durationpb.Duration { return durationpb.New(30 * time.Second) }

// caller calls a driver and records its events.
type caller struct {
	t       *testing.T
	w       World
	events  []*homelabv1.Event
	watched map[int32]string // digests by VMID, as watch found them
}

func (c *caller) report(e *homelabv1.Event) { c.events = append(c.events, e) }

// mutatingCalls returns the mutating calls reported since the last reset.
func (c *caller) mutatingCalls() []string {
	var all []string
	for _, e := range c.events {
		if e.GetCall().GetMutating() {
			all = append(all, e.GetCall().GetProgram()+" "+strings.Join(e.GetCall().GetArgs(), " "))
		}
	}
	return all
}

func (c *caller) clearEvents() { c.events = nil }

func (c *caller) context() context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), callTimeout)
	c.t.Cleanup(cancel)
	return ctx
}

// Identity returns the identity of the test VM with the given VMID.
func Identity(vmid int32) *homelabv1.Identity {
	return &homelabv1.Identity{Fleet: "home", Guest: fmt.Sprintf("g-%d", vmid), Generation: 1, Vmid: vmid,
		Uuid: fmt.Sprintf("0c5a1c9e-5b0a-4a51-9d8e-%012d", vmid), Mark: fmt.Sprintf("hl1:home:g-%d:1:00112233445566778899aabbccddeeff", vmid)}
}

// Request returns a request that creates a VM with a 1 GiB system disk and a data disk.
func Request(w World, vmid int32) *driverv1.CreateRequest {
	return &driverv1.CreateRequest{
		Identity: Identity(vmid), ImagePath: w.Image, UserData: w.UserData, User: "ubuntu", Deadline: deadline(),
		Hardware: &homelabv1.Hardware{
			Name: fmt.Sprintf("g-%d", vmid), Cpus: 1, MemoryBytes: 256 << 20,
			SystemDisk: &homelabv1.Disk{Slot: "scsi0", Storage: w.Storage, SizeBytes: gib},
			DataDisks:  []*homelabv1.Disk{{Slot: "scsi1", Storage: w.Storage, SizeBytes: 2 * gib}},
			Nics:       []*homelabv1.Nic{{Bridge: w.Bridge, Mac: fmt.Sprintf("BC:24:11:00:%02X:%02X", vmid/256, vmid%256)}},
			Tags:       []string{"homelab"},
		},
	}
}

func (c *caller) create(vmid int32) (*homelabv1.VirtualMachine, error) {
	return c.createFrom(Request(c.w, vmid))
}

func (c *caller) start(id *homelabv1.Identity) (*homelabv1.VirtualMachine, error) {
	return c.w.Driver.Start(c.context(), &driverv1.StartRequest{Identity: id, Deadline: deadline()}, c.report)
}

func (c *caller) stop(id *homelabv1.Identity) (*homelabv1.VirtualMachine, error) {
	return c.w.Driver.Stop(c.context(), &driverv1.StopRequest{Identity: id, Force: true, Deadline: deadline()}, c.report)
}

// LossOf lists all that a VM has, as a plan that destroys it does. It returns nil if the driver does not report the VM.
func LossOf(ctx context.Context, d driver.Driver, vmid int32) *homelabv1.Loss {
	seen, _ := d.Observe(ctx, true)
	for _, vm := range seen.GetVms() {
		if vm.GetVmid() == vmid {
			return loss.Of(vm)
		}
	}
	return nil
}

// destroy allows the loss of all that the VM has, unless req has a list or rolls back.
func (c *caller) destroy(req *driverv1.DestroyRequest) (*homelabv1.VirtualMachine, error) {
	req.Deadline = deadline()
	if req.GetLoss() == nil && !req.GetHalfBuilt() {
		req.Loss = LossOf(c.context(), c.w.Driver, req.GetIdentity().GetVmid())
	}
	return c.w.Driver.Destroy(c.context(), req, c.report)
}

func (c *caller) destroyVM(id *homelabv1.Identity) (*homelabv1.VirtualMachine, error) {
	return c.destroy(&driverv1.DestroyRequest{Identity: id})
}

func (c *caller) createFrom(req *driverv1.CreateRequest) (*homelabv1.VirtualMachine, error) {
	return c.w.Driver.Create(c.context(), req, c.report)
}

func (c *caller) update(req *driverv1.UpdateRequest) (*homelabv1.VirtualMachine, error) {
	return c.w.Driver.Update(c.context(), req, c.report)
}

func (c *caller) adopt(req *driverv1.AdoptRequest) (*homelabv1.VirtualMachine, error) {
	return c.w.Driver.Adopt(c.context(), req, c.report)
}

func (c *caller) resetVM(req *driverv1.ResetRequest) (*homelabv1.VirtualMachine, error) {
	return c.w.Driver.Reset(c.context(), req, c.report)
}

// check fails the test on an error.
func (c *caller) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// must is check for a call that returns a VM.
func (c *caller) must(vm *homelabv1.VirtualMachine, err error) *homelabv1.VirtualMachine {
	c.t.Helper()
	c.check(err)
	return vm
}

func (c *caller) observe() *driverv1.ObserveResponse {
	c.t.Helper()
	seen, err := c.w.Driver.Observe(c.context(), false)
	if err != nil {
		c.t.Fatalf("Observe: %v", err)
	}
	return seen
}

// observeOne returns an observation, and the only VM that it must have.
func (c *caller) observeOne() (*driverv1.ObserveResponse, *homelabv1.VirtualMachine) {
	c.t.Helper()
	seen := c.observe()
	if len(seen.GetVms()) != 1 {
		c.t.Fatalf("observation = %v, want one VM", seen)
	}
	return seen, seen.GetVms()[0]
}

func (c *caller) inspection(vmid int32) *driverv1.InspectResponse {
	c.t.Helper()
	all, err := c.w.Driver.Inspect(c.context(), vmid)
	if err != nil {
		c.t.Fatalf("Inspect(%d): %v", vmid, err)
	}
	return all
}

func (c *caller) orphans() *driverv1.OrphansResponse {
	c.t.Helper()
	all, err := c.w.Driver.Orphans(c.context())
	if err != nil {
		c.t.Fatalf("Orphans: %v", err)
	}
	return all
}

// watch forgets the events so far, and records the digests of the VMs for wantNoChange.
func (c *caller) watch(vmids ...int32) {
	c.clearEvents()
	c.watched = map[int32]string{}
	for _, id := range vmids {
		c.watched[id] = c.w.Digest(id)
	}
}

// contract is one rule of the driver contract, with its test.
type contract struct {
	rule string
	test func(*caller)
}

var volumeContracts = []contract{
	{"a created VM has identity, disks and interfaces as asked for", createIsComplete},
	{"too little space is refused before any change", createTooLarge},
	{"a destroyed VM is gone with its volumes, also twice", destroyTwice},
	{"a half-built VM is rolled back without the volumes that were there before", rollBack},
	{"an update makes larger, never smaller", updateHardware},
	{"a disk moves to another VM and back, also twice", moveDiskAndBack},
	{"a destroy that was broken off is ended by name", destroyInterrupted},
	{"orphans are volumes that nobody names", orphansAreUnnamed},
}

var basicContracts = []contract{
	{"creating again changes nothing", createTwice},
	{"a VMID of somebody else is refused and left alone", createOverForeign},
	{"a VMID used on another host is refused", createUsedElsewhere},
	{"a half-built VM is not created over", createOverHalfBuilt},
	{"a storage that does not exist is refused before any change", createNoStorage},
	{"a request that makes no sense is invalid", createInvalid},
	{"a started VM runs, and is not started twice", startTwice},
	{"starting what is not there is not found", startMissing},
	{"a stopped VM is stopped, also twice and when it is gone", stopTwice},
	{"another identity changes nothing", wrongIdentity},
	{"a running or protected VM, or one that holds a volume to keep, is not destroyed", destroyRefused},
	{"a whole VM is not rolled back", rollBackCompleteVM},
	{"what cannot be seen is unknown, and nothing is changed", unreadableHostIsUnknown},
	{"a busy VM is waited for, and busy at the deadline", startWhileLocked},
	{"the end of the context ends the wait", cancelWhileLocked},
	{"exec compares the identity too", execWrongIdentity},
	{"two calls for one VM come one after the other", createConcurrently},
}

// Run tests a driver against the whole contract. newWorld returns a fresh host for each test, and
// removes it when the test ends.
func Run(t *testing.T, newWorld func(t *testing.T) World) {
	run(t, volumeContracts, newWorld)
	run(t, basicContracts, newWorld)
	run(t, optionalContracts, newWorld)
	run(t, cloneContracts, newWorld)
	run(t, archiveContracts, newWorld)
	run(t, jobContracts, newWorld)
	run(t, taskContracts, newWorld)
}

// RunVolumes runs only the volume tests. Use it for further storage types, once a driver passes Run
// on one type.
func RunVolumes(t *testing.T, newWorld func(t *testing.T) World) { run(t, volumeContracts, newWorld) }

func run(t *testing.T, all []contract, newWorld func(t *testing.T) World) {
	for _, c := range all {
		t.Run(strings.ReplaceAll(c.rule, " ", "-"), func(t *testing.T) {
			c.test(&caller{t: t, w: newWorld(t)})
		})
	}
}

func createIsComplete(c *caller) {
	vm := c.must(c.create(vmid))
	id := Identity(vmid)
	wantIdentity(c, vm, id, "g-201")
	wantEqual(c, "VMID", vm.GetVmid(), vmid)
	wantEqual(c, "power", vm.GetPower(), homelabv1.Power_POWER_STOPPED)
	wantEqual(c, "half-built", vm.GetHalfBuilt(), false)
	wantEqual(c, "lock", vm.GetLock(), "")

	wantEqual(c, "memory", vm.GetMemoryBytes(), 256<<20)
	wantEqual(c, "CPUs", vm.GetCpus(), 1)
	wantList(c, "MACs", vm.GetMacs(), "BC:24:11:00:00:C9")
	wantList(c, "bridges", vm.GetBridges(), c.w.Bridge)
	wantList(c, "tags", vm.GetTags(), "homelab")

	sizes := map[string]int64{}
	for _, d := range vm.GetDisks() {
		sizes[d.GetSlot()] = d.GetSizeBytes()
		wantEqual(c, "storage of "+d.GetSlot(), d.GetStorage(), c.w.Storage)
	}
	wantEqual(c, "number of disks", len(sizes), 2)
	wantEqual(c, "size of scsi0", sizes["scsi0"], gib)
	wantEqual(c, "size of scsi1", sizes["scsi1"], 2*gib)

	seen, observed := c.observeOne()
	wantEqual(c, "VMs known", seen.GetVmsKnown().GetTruth(), homelabv1.Truth_TRUTH_YES)
	wantEqual(c, "observed uuid", observed.GetUuid(), id.GetUuid())
	wantEqual(c, "observed digest", observed.GetDigest(), vm.GetDigest())
	wantList(c, "leftovers", seen.GetLeftoverVmids())

	all := c.inspection(vmid)
	wantEqual(c, "volumes known", all.GetVolumesKnown().GetTruth(), homelabv1.Truth_TRUTH_YES)
	got := volids(all.GetVolumes())
	named := volids(vm.GetVolumes())
	if len(named) < 2 || slices.ContainsFunc(named, func(v string) bool { return !slices.Contains(got, v) }) {
		c.t.Errorf("volumes = %v, want all that the VM names, which must be at least two: %v", got, named)
	}
	if slices.ContainsFunc(all.GetVolumes(), func(v *homelabv1.Volume) bool { return v.GetSlot() == "" }) {
		c.t.Errorf("the configuration names all of them: %v", all.GetVolumes())
	}
}

func volids(volumes []*homelabv1.Volume) []string {
	var all []string
	for _, v := range volumes {
		all = append(all, v.GetVolid())
	}
	slices.Sort(all)
	return all
}

func createTwice(c *caller) {
	c.must(c.create(vmid))
	if got := c.mutatingCalls(); len(got) == 0 {
		c.t.Error("no changing call was reported for a create")
	}
	c.watch(vmid)
	c.must(c.create(vmid))
	wantNoChange(c)
}

func createOverForeign(c *caller) {
	c.w.MakeForeign(vmid, "dns")
	c.watch(vmid)
	_, err := c.create(vmid)
	wantRefused(c, err, "dns", "201")
	wantNoChange(c)
}

func createUsedElsewhere(c *caller) {
	c.w.MakeElsewhere(vmid)
	c.watch(vmid)
	_, err := c.create(vmid)
	wantRefused(c, err, "201", "taken")
	wantNoChange(c)
}

func createOverHalfBuilt(c *caller) {
	c.w.BreakOff(vmid)
	c.watch(vmid)
	_, err := c.create(vmid)
	wantRefused(c, err, "half-built")
	wantNoChange(c)
}

func createTooLarge(c *caller) {
	req := Request(c.w, vmid)
	if c.w.Fill != nil {
		c.w.Fill()
	} else {
		req.Hardware.DataDisks[0].SizeBytes = 1 << 50
	}
	c.watch(vmid)
	_, err := c.createFrom(req)
	wantRefused(c, err, c.w.Storage, "needed", "available")
	wantNoChange(c)
}

func createNoStorage(c *caller) {
	req := Request(c.w, vmid)
	req.Hardware.SystemDisk.Storage = "nosuch"
	c.watch(vmid)
	_, err := c.createFrom(req)
	wantRefused(c, err, "nosuch")
	wantNoChange(c)
}

func createInvalid(c *caller) {
	req := Request(c.w, vmid)
	req.Hardware.Nics[0].Mac = ""
	c.watch(vmid)
	_, err := c.createFrom(req)
	wantKind(c, err, errdefs.ErrInvalid)
	wantNoChange(c)
}
