package controller

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/test/expect"
)

// specWithDataDisk returns a Spec with three servers that are recreated when they are unhealthy. The second server has a
// data disk.
func specWithDataDisk() []byte {
	text := string(fleettest.Spec(3))
	return []byte(strings.Replace(text, "    vmid: 202\n", "    vmid: 202\n    dataDisks: [{slot: scsi1, storage: disks, size: 1GiB}]\n", 1))
}

// newAppliedCluster creates and records the three servers of specWithDataDisk.
func newAppliedCluster(t *testing.T, f *fakeFleet) *testController {
	t.Helper()
	c := f.startController()
	c.apply(t.Context(), specWithDataDisk(), "", true).mustComplete(t)

	f.mu.Lock()
	defer f.mu.Unlock()
	f.agents["pve2"].vms[202].disks["scsi1"] = "the photos"
	f.steps = nil
	return c
}

// stopSecondServer powers the second server off, without the controller.
func (f *fakeFleet) stopSecondServer() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.powerOff(f.agents["pve2"].vms[202])
}

// mustBeRecreated fails the test unless the second server was recreated with the same identity and data, and nothing
// was left behind.
func (f *fakeFleet) mustBeRecreated(before records.Guest, after records.Guest) {
	f.T.Helper()
	f.mu.Lock()
	vm := f.agents["pve2"].vms[202]
	f.mu.Unlock()

	if after.UUID != before.UUID {
		f.T.Errorf("after.UUID = %v, want %v", after.UUID, before.UUID)
	}
	if after.VMID != before.VMID {
		f.T.Errorf("after.VMID = %v, want %v", after.VMID, before.VMID)
	}
	if after.Host != before.Host {
		f.T.Errorf("after.Host = %v, want %v", after.Host, before.Host)
	}
	if !cmp.Equal(after.MACs, before.MACs) {
		f.T.Errorf("after.MACs = %v, want %v", after.MACs, before.MACs)
	}

	generation, err := mark.Verify(f.Key(), fleetName, "k3s-2", 202, before.UUID, vm.id.GetMark())
	if err != nil {
		f.T.Fatalf("mark.Verify: %v", err)
	}
	if generation != before.Generation+1 {
		f.T.Errorf("generation = %v, want %v", generation, before.Generation+1)
	}
	if after.Generation != generation {
		f.T.Errorf("after.Generation = %v, want %v", after.Generation, generation)
	}
	if vm.disks["scsi1"] != "the photos" {
		f.T.Errorf("its data disk holds %q", vm.disks["scsi1"])
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if vms := f.agents["pve2"].vmsInUse(); len(vms) != 1 {
		f.T.Errorf("left behind: %v", slices.Collect(maps.Keys(vms)))
	}
	n := f.Nodes["k3s-2"]
	if n.GetUid() == "uid-2" {
		f.T.Errorf("Uid = %q, want anything but uid-2", n.GetUid())
	}
	if !fact.IsYes(n.GetReady()) {
		f.T.Error("Node k3s-2 is not Ready")
	}
	if want := (records.PlaceholderVM{}); after.Placeholder != want {
		f.T.Errorf("after.Holder = %v, want %v", after.Placeholder, want)
	}
	if after.Recreating {
		f.T.Error("after.Recreating = true, want false")
	}
	if !after.Joined {
		f.T.Error("after.Joined = false, want true")
	}
	if after.ReadyAt.IsZero() {
		f.T.Error("after.ReadyAt is not set, want a time")
	}
	if after.Failures != 0 {
		f.T.Errorf("after.Failures = %v, want 0", after.Failures)
	}
	if len(after.Attempts) != 0 {
		f.T.Errorf("after.Attempts = %v, want none", after.Attempts)
	}
}

func (r *testController) guestRecord(t *testing.T, name string) records.Guest {
	t.Helper()
	guests, err := r.Store.Guests.All(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return guests[name]
}

func TestStoppedServerIsRecreatedWithItsIdentityAndItsData(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	before := c.guestRecord(t, "k3s-2")

	f.stopSecondServer()
	o := c.apply(t.Context(), specWithDataDisk(), "", true)
	o.mustComplete(t)
	f.mustBeHealthy(3, 3)
	after := c.guestRecord(t, "k3s-2")
	f.mustBeRecreated(before, after)
	if after.SavedConfig == "" {
		t.Error("what was saved: after.SavedConfig is empty, want a value")
	}
	if after.SavedAt.IsZero() {
		t.Error("what was saved: after.SavedAt is not set, want a time")
	}
	if len(after.Volumes) != 2 {
		t.Errorf("what was saved: after.Volumes = %v, want the system disk and the data disk", after.Volumes)
	}

	a := f.agents["pve2"].requests
	stop := a["stop/pve2/k3s-2"]
	destroy := a["destroy/pve2/k3s-2"]
	create := a["create/pve2/k3s-2"]
	detach, attach := a["detach/pve2/k3s-2"], a["attach/pve2/k3s-2"]
	if stop.GetForce() {
		t.Error("stop.Force = true, want false")
	}
	if destroy.GetNamed() {
		t.Error("destroy.Named = true, want false")
	}
	if destroy.GetPurge() {
		t.Error("destroy.Purge = true, want false")
	}
	if len(destroy.GetDataDisks()) != 1 {
		t.Errorf("destroy.DataDisks = %v, want one", destroy.GetDataDisks())
	}
	if got := destroy.GetWant().GetIdentity().GetGeneration(); got != 1 {
		t.Errorf("destroyed generation = %v, want 1", got)
	}
	if got := create.GetWant().GetIdentity().GetGeneration(); got != 2 {
		t.Errorf("created generation = %v, want 2", got)
	}
	if got := create.GetWant().GetHardware().GetDataDisks(); len(got) != 0 {
		t.Errorf("new data disks = %v, want none", got)
	}
	h := detach.GetHolder()
	if h.GetGuest() != "holder@k3s-2" {
		t.Errorf("Guest = %q, want holder@k3s-2", h.GetGuest())
	}
	if h.GetUuid() == before.UUID {
		t.Errorf("Uuid = %v, want anything but %v", h.GetUuid(), before.UUID)
	}
	if !cmp.Equal(h.GetMark(), attach.GetHolder().GetMark()) {
		t.Errorf("Mark = %v, want %v", h.GetMark(), attach.GetHolder().GetMark())
	}
	d := attach.GetDataDisks()
	if len(d) != 1 {
		t.Fatalf("attached disks = %v, want one", d)
	}
	if d[0].GetStorage() != "local" {
		t.Errorf("d[0].Storage = %q, want local", d[0].GetStorage())
	}
	if d[0].GetSizeBytes() != 1<<30 {
		t.Errorf("d[0].SizeBytes = %v, want %v", d[0].GetSizeBytes(), 1<<30)
	}

	leave := f.agents["pve1"].requests["leave/pve1/k3s-2"]
	m := leave.GetMember()
	if got := leave.GetThrough().GetIdentity().GetGuest(); got != "k3s-1" {
		t.Errorf("leave.Through.Identity.Guest = %q, want k3s-1", got)
	}
	if m.GetNodeUid() != "uid-2" {
		t.Errorf("NodeUid = %q, want uid-2", m.GetNodeUid())
	}
	if m.GetEtcdId() == "" {
		t.Error("EtcdId is empty, want a value")
	}
	if m.GetNeeded() == 0 {
		t.Error("needed etcd members = 0, want at least 1")
	}

	calls := f.calls
	c.apply(t.Context(), specWithDataDisk(), "", true).mustPlanNothing(t)
	if f.calls != calls {
		t.Errorf("again: calls = %v, want %v", f.calls, calls)
	}
}

func TestUnresponsiveGuestIsAwaitedThenRecreated(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	before := c.guestRecord(t, "k3s-2")
	text := []byte(strings.Replace(string(specWithDataDisk()), "  user: ubuntu\n", "  user: ubuntu\n  timeouts: {unwellAfter: 1s}\n", 1))
	c.apply(t.Context(), text, "", true).mustPlanNothing(t)

	f.mu.Lock()
	vm := f.agents["pve2"].vms[202]
	vm.hung = true
	f.SetResponding(vm.k3s, false)
	f.mu.Unlock()

	o := c.apply(t.Context(), text, "", true)
	o.mustBeComplete(t)
	waiting := o.texts(homelabv1.EventKind_EVENT_KIND_WAITING)
	if got := strings.Count(waiting, "\n"); got != 1 {
		t.Errorf("waiting events = %v, want 1\n%v", got, waiting)
	}
	expect.Contains(t, waiting, "unwellAfter")
	if !f.agents["pve2"].requests["stop/pve2/k3s-2"].GetForce() {
		t.Error("a guest that hangs was asked to shut down")
	}

	f.mustBeHealthy(3, 3)
	f.mustBeRecreated(before, c.guestRecord(t, "k3s-2"))
	h, err := c.Store.Histories.All(t.Context())
	if err != nil {
		t.Fatalf("Histories.All: %v", err)
	}
	if slices.ContainsFunc(h["k3s-2"], func(s assess.Symptom) bool { return s.Signal == assess.SignalUnreachable }) {
		t.Errorf("history = %v, want no symptom of the previous VM", h["k3s-2"])
	}
}

func TestRecreationKilledAtAnyStepBoundaryIsFinishedByTheNextApply(t *testing.T) {
	t.Parallel()
	var boundaries []string
	{
		f := newFleet(t, hostNames(3)...)
		c := newAppliedCluster(t, f)
		f.stopSecondServer()
		// The hosts may also get a periodic snapshot meanwhile, so only the plan says which steps belong to the recreation.
		for _, s := range c.apply(t.Context(), specWithDataDisk(), "", true).plan.GetSteps() {
			// An agent finishes its step even if the caller is gone. The response is then lost.
			boundaries = append(boundaries, "after "+s.GetId())
		}
	}
	if len(boundaries) < 11 {
		t.Fatalf("step boundaries = %v, want at least 11", boundaries)
	}

	for _, boundary := range boundaries {
		t.Run(strings.ReplaceAll(boundary, "/", "-"), func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(3)...)
			c := newAppliedCluster(t, f)
			before := c.guestRecord(t, "k3s-2")
			f.stopSecondServer()
			killed := make(chan struct{})
			f.stepHook = func(when, _ string, s *homelabv1.Step) {
				if when+" "+s.GetId() == boundary {
					select {
					case <-killed:
					default:
						close(killed)
						c.end()
					}
				}
			}

			o := c.apply(t.Context(), specWithDataDisk(), "", true)
			select {
			case <-killed:
			default:
				t.Fatalf("never came to it: %v, %v", o.err, o.summary)
			}

			c.kill()
			c = f.startController()
			o = c.apply(t.Context(), specWithDataDisk(), "", true)
			o.mustComplete(t)
			f.mustBeHealthy(3, 3)
			f.mustBeRecreated(before, c.guestRecord(t, "k3s-2"))

			calls := f.calls
			c.apply(t.Context(), specWithDataDisk(), "", true).mustPlanNothing(t)
			if f.calls != calls {
				t.Errorf("the one after: calls = %v, want %v", f.calls, calls)
			}
		})
	}
}

func TestAgentKilledAtAnyStepBoundaryOfARecreationIsWaitedFor(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"snapshot", "save", "stop", "leave", "detach", "destroy", "create", "attach", "start", "boot", "join"} {
		t.Run(verb, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(3)...)
			c := newAppliedCluster(t, f)
			before := c.guestRecord(t, "k3s-2")
			f.stopSecondServer()

			c.engine.Timing.ResponseTimeout = time.Minute // a busy machine needs longer to restart the agent than the rig waits
			restarted := make(chan struct{})
			f.stepHook = func(when, host string, s *homelabv1.Step) {
				if when == "after" && verbOf(s) == verb {
					select {
					case <-restarted:
					default:
						close(restarted)
						f.stopAgent(host) // the answer is lost
						f.startAgent(host)
					}
				}
			}

			c.apply(t.Context(), specWithDataDisk(), "", true).mustBeComplete(t)
			select {
			case <-restarted:
			default:
				t.Fatal("never came to it")
			}
			f.mustBeHealthy(3, 3)
			f.mustBeRecreated(before, c.guestRecord(t, "k3s-2"))
		})
	}
}

func TestQuorumIsCheckedRightBeforeAStep(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.stopSecondServer()
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "after" && s.GetAction() == homelabv1.Action_ACTION_STOP {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.Members["k3s-3"].Healthy = noFact() // the quorum is gone by now
		}
	}

	o := c.apply(t.Context(), specWithDataDisk(), "", true)
	o.mustRun(t)
	if o.summary.GetFailed() != 1 {
		t.Fatalf("failed steps = %v, want 1\n%s", o.summary.GetFailed(), o.failures())
	}
	if failed := o.failures(); !strings.Contains(failed, "quorum") {
		t.Errorf("failed: %s", failed)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	vm := f.agents["pve2"].vms[202]
	if vm == nil {
		t.Fatal("vm is missing")
	}
	if vm.disks["scsi1"] != "the photos" {
		t.Errorf("vm.disks[scsi1] = %q, want %q", vm.disks["scsi1"], "the photos")
	}
	if len(f.Members) != 3 {
		t.Errorf("members = %v, want 3 of them", f.Members)
	}
}

// A cordoned Node stays cordoned, so a Node is drained only if its guest is stopped afterwards.
func TestDrainSkipsNodeWhoseGuestMustNotBeStopped(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "after" && s.GetAction() == homelabv1.Action_ACTION_SAVE {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.Members["k3s-3"].Healthy = noFact()
		}
	}

	o := c.runOperation(t, opRecreate, "k3s-2")
	f.mu.Lock()
	defer f.mu.Unlock()
	failed := o.failures()
	if want := "drain/pve1/k3s-2"; slices.Contains(f.steps, want) {
		t.Errorf("steps = %v, want no %v", f.steps, want)
	}
	expect.Contains(t, failed, "quorum")
}

// A stop that got no response is retried only after a new probe, because the guest may have recovered or may be needed by then.
func TestQuorumIsCheckedAgainBeforeAStopIsRetried(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	sent := 0
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "before" && s.GetAction() == homelabv1.Action_ACTION_STOP {
			sent++
			if sent == 1 {
				f.mu.Lock()
				f.Members["k3s-3"].Healthy = noFact()
				f.mu.Unlock()
			}
		}
	}
	f.fail = func(s *homelabv1.Step) error {
		if s.GetAction() == homelabv1.Action_ACTION_STOP {
			return errdefs.Unknownf("no response")
		}
		return nil
	}

	o := c.runOperation(t, opRecreate, "k3s-2")
	f.mu.Lock()
	defer f.mu.Unlock()
	failed := o.failures()
	if sent != 1 {
		t.Errorf("stop requests = %v, want 1", sent)
	}
	expect.Contains(t, failed, "quorum")
}

func TestPauseInTheMiddleBeginsNoNewStep(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.stopSecondServer()
	var paused string
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "before" && s.GetAction() == homelabv1.Action_ACTION_SAVE {
			paused = c.pauseNow(t, "the cat is on the rack")
		}
	}

	o := c.apply(t.Context(), specWithDataDisk(), "", true)
	skipped := o.texts(homelabv1.EventKind_EVENT_KIND_STEP_SKIPPED)
	o.mustFailNothing(t)
	if o.summary.GetSkipped() == 0 {
		t.Fatal("skipped = 0, want at least 1")
	}
	if want := "paused: the cat is on the rack (by admin@admin-1"; !strings.Contains(skipped, want) {
		t.Fatalf("skipped = %q, want it to contain %q", skipped, want)
	}
	if !strings.Contains(skipped, "hlctl resume") {
		t.Fatalf("skipped = %q, want it to contain %q", skipped, "hlctl resume")
	}
	f.stepHook = func(string, string, *homelabv1.Step) {}
	if want := "stop/pve2/k3s-2"; slices.Contains(f.steps, want) {
		t.Errorf("steps = %v, want no %v", f.steps, want)
	}
	if want := "save/pve2/k3s-2"; !slices.Contains(f.steps, want) {
		t.Errorf("steps = %v, want %v among them", f.steps, want)
	}

	calls := f.calls
	c.apply(t.Context(), specWithDataDisk(), "", true).mustPlanNothing(t)
	if f.calls != calls {
		t.Errorf("while paused: calls = %v, want %v", f.calls, calls)
	}
	status, err := c.viewer.Status(t.Context(), &statusRequest{})
	if err != nil {
		t.Fatalf("Status: %v", err)
	}
	if status.GetPaused() != paused {
		t.Errorf("status.Paused = %v, want %v", status.GetPaused(), paused)
	}

	c.resumeNow(t, "")
	c.apply(t.Context(), specWithDataDisk(), "", true).mustComplete(t)
	f.mustBeHealthy(3, 3)
}

func TestDiskThatComesAfterThePlanStopsTheRecreationBeforeTheDrain(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "after" && s.GetAction() == homelabv1.Action_ACTION_SAVE {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.agents["pve2"].vms[202].disks["scsi5"] = "the letters"
		}
	}

	o := c.runOperation(t, opRecreate, "k3s-2")
	f.mu.Lock()
	defer f.mu.Unlock()
	failed := o.failures()
	if want := "drain/pve1/k3s-2"; slices.Contains(f.steps, want) {
		t.Errorf("steps = %v, want no %v", f.steps, want)
	}
	expect.Contains(t, failed, "data that the plan did not list")
}

// Something in the cluster may rely on the name eth0, which only the network data of Proxmox gives.
func TestRepairKeepsTheNetworkDataOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	lock := must(c.Store.RunLock.Acquire(t.Context(), "an earlier release", c.Now()))
	must(c.Store.Guests.Change(t.Context(), lock, "k3s-2", func(g *records.Guest) error {
		g.OwnNetworkData = false
		return nil
	}))
	lock.Unlock()

	gotOurs := func() bool { return f.agents["pve2"].requests["create/pve2/k3s-2"].GetWant().GetOwnNetworkData() }
	repair := func() {
		f.stopSecondServer()
		c.apply(t.Context(), specWithDataDisk(), "", true).mustBeComplete(t)
	}

	repair()
	if gotOurs() {
		t.Error("a repair renames its interface")
	}

	o := c.runOperation(t, opRecreate, "k3s-2")
	if !gotOurs() {
		t.Error("a recreation that a person asked for: the guest has the network data of Proxmox, want ours")
	}
	expect.Contains(t, fmt.Sprint(o.plan.GetNotes()), "flannel-iface: eth0")

	repair()
	if !gotOurs() {
		t.Error("the next repair goes back to the data of Proxmox")
	}
}
