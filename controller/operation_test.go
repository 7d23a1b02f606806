package controller

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/specs"
	"github.com/homeiac/homelab/controller/store"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

const (
	opRecreate = controllerv1.OperationKind_OPERATION_KIND_RECREATE
	opDelete   = controllerv1.OperationKind_OPERATION_KIND_DELETE
	opAdopt    = controllerv1.OperationKind_OPERATION_KIND_ADOPT
	opDestroy  = controllerv1.OperationKind_OPERATION_KIND_DESTROY
	opStart    = controllerv1.OperationKind_OPERATION_KIND_START
	opStop     = controllerv1.OperationKind_OPERATION_KIND_STOP
	opRejoin   = controllerv1.OperationKind_OPERATION_KIND_REJOIN
	opSnapshot = controllerv1.OperationKind_OPERATION_KIND_SNAPSHOT
)

// runOperation requests one operation, and confirms the destruction of the guests in destroy.
func (r *testController) runOperation(t *testing.T, kind controllerv1.OperationKind, guest string, destroy ...string) outcome {
	t.Helper()
	return r.sendApply(t.Context(), &controllerv1.ApplyRequest{Operation: &controllerv1.Operation{Kind: kind, Guest: guest}, Yes: true, Destroy: destroy})
}

// mustBeComplete fails the test unless the whole run succeeded.
func (o outcome) mustBeComplete(t *testing.T) {
	t.Helper()
	o.mustComplete(t)
	if o.summary.GetDone() == 0 {
		t.Fatalf("summary = %v, want at least one step done\n%s", o.summary, o.notes())
	}

}

func TestOperationNeedsASpecAndAGuestThatIsKnown(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := f.startController()

	for _, what := range []struct {
		name string
		op   *controllerv1.Operation
		kind error
		says string
	}{
		{name: "nothing yet", op: nil, kind: errdefs.ErrNotFound, says: "hlctl apply -f homelab.yaml"},
		{
			name: "no Spec yet", op: &controllerv1.Operation{Kind: opStart, Guest: "k3s-1"},
			kind: errdefs.ErrNotFound, says: "hlctl apply -f homelab.yaml",
		},
		{name: "no guest", op: &controllerv1.Operation{Kind: opStart}, kind: errdefs.ErrInvalid, says: "hlctl guests"},
		{
			name: "no such operation", op: &controllerv1.Operation{Kind: 99, Guest: "k3s-1"},
			kind: errdefs.ErrInvalid, says: "unknown operation",
		},
	} {
		_, err := c.client.Plan(t.Context(), &controllerv1.PlanRequest{Operation: what.op})
		if !errors.Is(err, what.kind) {
			t.Fatalf("%s: error = %v, want %v", what.name, err, what.kind)
		}
		if got := err.Error(); !strings.Contains(got, what.says) {
			t.Errorf("%s: error = %q, want it to contain %q", what.name, got, what.says)
		}
		if o := c.sendApply(t.Context(), &controllerv1.ApplyRequest{Operation: what.op, Yes: true}); !errors.Is(o.err, what.kind) {
			t.Errorf("%s: apply: %v", what.name, o.err)
		}
	}

	c.apply(t.Context(), fleettest.Spec(3), "", true)
	o := c.runOperation(t, opStart, "nobody")
	expect.Error(t, o.err, errdefs.ErrNotFound, "k3s-1, k3s-2, k3s-3")
	runs, err := c.client.ListRuns(t.Context(), &controllerv1.ListRunsRequest{})
	if err != nil {
		t.Fatalf("ListRuns: %v", err)
	}
	if len(runs.GetRuns()) != 1 {
		t.Errorf("runs.Runs = %v, want one", runs.GetRuns())
	}
}

func TestOperationUsesTheLastSpecWithoutChangingIt(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	before, err := c.ChooseSpec(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	c.runOperation(t, opStop, "k3s-2").mustBeComplete(t)
	if rec := c.guestRecord(t, "k3s-2"); !rec.StoppedByHomelab {
		t.Errorf("record = %+v, want it resting", rec)
	}
	if f.agents["pve2"].requests["stop/pve2/k3s-2"].GetForce() {
		t.Error("it was not asked to shut down")
	}

	c.runOperation(t, opStart, "k3s-2")
	rec := c.guestRecord(t, "k3s-2")
	if rec.StoppedByHomelab {
		t.Error("rec.Resting = true, want false")
	}
	if len(rec.Attempts) != 1 {
		t.Errorf("rec.Attempts = %v, want one", rec.Attempts)
	}
	after, err := c.ChooseSpec(t.Context())
	if err != nil {
		t.Fatalf("ChooseSpec: %v", err)
	}
	if !after.At.Equal(before.At) {
		t.Errorf("the Spec is from %v, want %v", after.At, before.At)
	}
	if string(after.Text) != string(before.Text) {
		t.Errorf("stored Spec = %v, want %v", string(after.Text), string(before.Text))
	}
}

func TestRequestWithoutSpecUsesTheLastApplied(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	before, err := c.ChooseSpec(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	again := c.sendApply(t.Context(), &controllerv1.ApplyRequest{Yes: true})
	again.mustRun(t)
	if again.summary.GetUnchanged() != 3 {
		t.Errorf("unchanged guests = %v, want 3", again.summary.GetUnchanged())
	}
	if again.summary.GetDone() != 0 {
		t.Errorf("done steps = %v, want 0", again.summary.GetDone())
	}
	after, err := c.ChooseSpec(t.Context())
	if err != nil {
		t.Fatalf("ChooseSpec: %v", err)
	}
	if string(after.Text) != string(before.Text) {
		t.Errorf("stored Spec = %v, want %v", string(after.Text), string(before.Text))
	}
	if !after.At.Equal(before.At) {
		t.Errorf("the Spec is from %v, want %v", after.At, before.At)
	}
}

func TestGuestIsRecreatedByName(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	before := c.guestRecord(t, "k3s-2")
	c.runOperation(t, opRecreate, "k3s-2").mustBeComplete(t)
	f.mustBeHealthy(3, 3)
	f.mustBeRecreated(before, c.guestRecord(t, "k3s-2"))
	if !f.agents["pve2"].requests["destroy/pve2/k3s-2"].GetNamed() {
		t.Error("it was not named")
	}
	if f.agents["pve2"].requests["stop/pve2/k3s-2"].GetForce() {
		t.Error("a guest that answers was not asked to shut down")
	}
}

func TestAllGuestsAreDestroyedAndCreatedAgain(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	before := c.guestRecord(t, "k3s-2")
	o := c.runOperation(t, opDestroy, "")
	expect.Error(t, o.err, errdefs.ErrRefused, "--destroy lab")
	if len(f.steps) != 0 {
		t.Fatalf("steps = %v, want none", f.steps)
	}

	c.runOperation(t, opDestroy, "", "lab").mustBeComplete(t)
	cluster, err := c.Store.Cluster.Get(t.Context(), store.FirstSpec)
	if cluster != nil {
		t.Errorf("cluster record = %v, want nil", cluster)
	}
	if err != nil {
		t.Errorf("Cluster.Get: %v", err)
	}
	if slices.ContainsFunc(f.steps, func(s string) bool { return strings.HasPrefix(s, "leave/") }) {
		t.Errorf("a member left the cluster: %v", f.steps)
	}

	o = c.runOperation(t, opDestroy, "")
	o.mustRun(t)
	if o.summary.GetDone() != 0 {
		t.Errorf("again: done steps = %v, want 0", o.summary.GetDone())
	}
	if o.summary.GetRefused() != 0 {
		t.Errorf("again: refused = %v, want 0", o.summary.GetRefused())
	}

	f.mu.Lock()
	clear(f.Nodes)
	clear(f.Members)
	f.mu.Unlock()
	c.apply(t.Context(), specWithDataDisk(), "", true).mustBeComplete(t)
	f.mustBeRecreated(before, c.guestRecord(t, "k3s-2"))
}

func TestGuestIsDeletedOnlyWhenItIsConfirmedByName(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	o := c.runOperation(t, opDelete, "k3s-2")
	expect.Error(t, o.err, errdefs.ErrRefused, "--destroy k3s-2")
	if len(f.steps) != 0 {
		t.Fatalf("steps = %v, want none", f.steps)
	}

	before := c.guestRecord(t, "k3s-2")
	c.runOperation(t, opDelete, "k3s-2", "k3s-2").mustBeComplete(t)
	destroy := f.agents["pve2"].requests["destroy/pve2/k3s-2"]
	if !destroy.GetPurge() {
		t.Error("destroy.Purge = false, want true")
	}
	if !destroy.GetNamed() {
		t.Error("destroy.Named = false, want true")
	}

	f.mu.Lock()
	placeholders := f.agents["pve2"].vmsInUse()
	if len(f.Nodes) != 2 {
		t.Errorf("Nodes = %v, want 2 of them", f.Nodes)
	}
	if len(f.Members) != 2 {
		t.Errorf("etcd members = %v, want 2 of them", f.Members)
	}
	if len(placeholders) != 1 {
		t.Errorf("VMs on pve2 = %v, want one", placeholders)
	}
	for _, vm := range placeholders {
		if vm.disks["scsi1"] != "the photos" {
			t.Errorf("left: %v", vm)
		}
	}
	f.mu.Unlock()

	orphans, err := c.viewer.Orphans(t.Context(), &controllerv1.OrphansRequest{})
	if err != nil {
		t.Fatalf("Orphans: %v", err)
	}
	if len(orphans.GetHolders()) != 1 {
		t.Fatalf("orphans.Holders = %v, want one", orphans.GetHolders())
	}
	if got := orphans.GetHolders()[0].GetGuest(); got != "k3s-2" {
		t.Errorf("orphans.Holders[0].Guest = %q, want k3s-2", got)
	}
	if got := orphans.GetHolders()[0].GetDisks(); len(got) != 1 {
		t.Errorf("orphans.Holders[0].Disks = %v, want one", got)
	}

	// The guest is still in the Spec. Created again, it has its data, and the MACs that its old system disk knows.
	c.apply(t.Context(), specWithDataDisk(), "", true).mustBeComplete(t)
	f.mustBeHealthy(3, 3)
	after := c.guestRecord(t, "k3s-2")
	if !slices.Equal(after.MACs, before.MACs) {
		t.Errorf("after.MACs = %v, want %v", after.MACs, before.MACs)
	}
	if after.Generation <= before.Generation {
		t.Errorf("after.Generation = %v, want more than %v", after.Generation, before.Generation)
	}
	if after.Placeholder.UUID != "" {
		t.Errorf("after.Holder.UUID = %q, want none", after.Placeholder.UUID)
	}
	if got := f.agents["pve2"].vms[202].disks["scsi1"]; got != "the photos" {
		t.Errorf("pve2.vms[202].disks[scsi1] = %q, want %q", got, "the photos")
	}
}

func TestGuestThatTheSpecDroppedCanBeDeleted(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)

	text := string(fleettest.Spec(4))
	text = text[:strings.Index(text, "  k3s-4:")] + text[strings.Index(text, "k3s: {version"):]
	c.apply(t.Context(), []byte(text), "", true).mustPlanNothing(t)
	c.mustShowGuests(t, 3, "k3s-4")
	f.stopAgent("pve4")
	c.mustShowGuests(t, 3, "k3s-4")
	f.startAgent("pve4")

	c.runOperation(t, opDelete, "k3s-4", "k3s-4").mustBeComplete(t)
	c.mustShowGuests(t, 3)
	f.mu.Lock()
	defer f.mu.Unlock()
	if vms := f.agents["pve4"].vmsInUse(); len(vms) != 0 {
		t.Errorf("left: pve4.vms = %v, want none", vms)
	}
	if f.Nodes["k3s-4"] != nil {
		t.Errorf("left: nodes[k3s-4] = %v, want nil", f.Nodes["k3s-4"])
	}

	want := f.agents["pve4"].requests["destroy/pve4/k3s-4"].GetWant()
	if want.GetNodeName() != "k3s-4" {
		t.Errorf("requested NodeName = %q, want k3s-4", want.GetNodeName())
	}
	if want.GetUser() != "ubuntu" {
		t.Errorf("requested User = %q, want ubuntu", want.GetUser())
	}
	if !want.GetK3S() {
		t.Error("requested K3S = false, want true")
	}
	if len(want.GetHostKeys()) == 0 {
		t.Error("requested HostKeys is empty, want at least one")
	}
	if want.GetSnippetsStorage() != "local" {
		t.Errorf("requested SnippetsStorage = %q, want local", want.GetSnippetsStorage())
	}
}

// mustShowGuests fails the test unless status has that many guests of the Spec, and those that it dropped
// with the command that deletes them.
func (r *testController) mustShowGuests(t *testing.T, guests int, dropped ...string) {
	t.Helper()
	status, err := r.viewer.Status(t.Context(), &statusRequest{Fresh: true, Looks: true})
	if err != nil {
		t.Fatal(err)
	}

	var names []string
	for _, g := range status.GetDropped() {
		names = append(names, g.GetName())
		if !g.GetDropped() {
			t.Error("Dropped = false, want true")
		}
		if g.GetVmid() == 0 {
			t.Error("the dropped guest has no VMID")
		}
		expect.Contains(t, g.GetReason(), "hlctl guests delete "+g.GetName())
	}
	if len(status.GetGuests()) != guests {
		t.Errorf("status.Guests = %v, want %v of them", status.GetGuests(), guests)
	}
	if !slices.Equal(names, dropped) {
		t.Errorf("names = %v, want %v", names, dropped)
	}
}

func TestForeignVMIsAdoptedAndNotCountedAsOurs(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	c := f.startController()
	f.agents["pve1"].vms[201] = &fakeVM{
		id: &homelabv1.Identity{Vmid: 201, Uuid: "99999999-2222-4333-8444-555555555555"}, name: "k3s-1", power: homelabv1.Power_POWER_RUNNING,
		hw: &homelabv1.Hardware{Cpus: 2, MemoryBytes: 2 << 30}, address: "10.0.0.11",
	}

	o := c.apply(t.Context(), fleettest.Spec(1), "", true)
	o.mustRun(t)
	if o.summary.GetRefused() == 0 {
		t.Fatal("refused = 0, want at least 1")
	}
	if f.calls != 0 {
		t.Fatalf("calls = %v, want 0", f.calls)
	}

	c.runOperation(t, opAdopt, "k3s-1").mustBeComplete(t)
	rec := c.guestRecord(t, "k3s-1")
	if rec.Generation != 0 {
		t.Errorf("rec.Generation = %v, want 0", rec.Generation)
	}
	if rec.UUID != "99999999-2222-4333-8444-555555555555" {
		t.Errorf("rec.UUID = %q, want 99999999-2222-4333-8444-555555555555", rec.UUID)
	}
	if rec.TrackedSinceCreation {
		t.Error("rec.Made = true, want false")
	}
	if rec.User != "debian" {
		t.Errorf("rec.User = %q, want debian", rec.User)
	}
	if len(rec.HostKeys) != 1 {
		t.Errorf("rec.HostKeys = %v, want one", rec.HostKeys)
	}
	if rec.NodeName != "k3s-1" {
		t.Errorf("rec.NodeName = %q, want k3s-1", rec.NodeName)
	}

	status, err := c.viewer.Status(t.Context(), &statusRequest{Fresh: true, Looks: true})
	if err != nil {
		t.Fatalf("Status: %v", err)
	}
	if !status.GetGuests()[0].GetAdopted() {
		t.Error("status.Guests[0].Adopted = false, want true")
	}
	if got := status.GetGuests()[0].GetPolicy(); got != "repair" {
		t.Errorf("status.Guests[0].Policy = %q, want repair, because it is a node", got)
	}
}

func TestAdoptedVMIsOursAfterRecreation(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	c := f.startController()
	c.apply(t.Context(), standaloneSpec(), "", true).mustBeComplete(t)

	if err := c.Store.Guests.Delete(t.Context(), nil, "k3s-1"); err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	f.agents["pve1"].vms[201].id = &homelabv1.Identity{Vmid: 201, Uuid: "99999999-2222-4333-8444-555555555555"}
	f.mu.Unlock()

	c.runOperation(t, opAdopt, "k3s-1").mustBeComplete(t)
	c.runOperation(t, opRecreate, "k3s-1", "k3s-1").mustBeComplete(t)
	rec := c.guestRecord(t, "k3s-1")
	if rec.Generation != 1 {
		t.Errorf("rec.Generation = %v, want 1", rec.Generation)
	}
	if rec.UUID != "99999999-2222-4333-8444-555555555555" {
		t.Errorf("rec.UUID = %q, want 99999999-2222-4333-8444-555555555555", rec.UUID)
	}
	if !rec.TrackedSinceCreation {
		t.Error("rec.Made = false, want true")
	}
	if rec.User != "ubuntu" {
		t.Errorf("rec.User = %q, want ubuntu", rec.User)
	}
	if rec.Recreating {
		t.Error("rec.Recreating = true, want false")
	}
	o := c.apply(t.Context(), standaloneSpec(), "", true)
	o.mustPlanNothing(t)
	if o.summary.GetUnchanged() != 1 {
		t.Errorf("again: unchanged guests = %v, want 1", o.summary.GetUnchanged())
	}
}

// standaloneSpec returns a Spec with one guest, which is not a node of any cluster.
func standaloneSpec() []byte {
	text := strings.Replace(string(fleettest.Spec(1)), "    k3s: {role: server}\n", "", 1)
	return []byte(strings.Replace(text, "k3s: {version: v1.35.0+k3s1}\n", "", 1))
}

func TestNodeLeavesAndJoinsAgain(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	c.runOperation(t, opRejoin, "k3s-2").mustBeComplete(t)
	f.mustBeHealthy(3, 3)

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.Nodes["k3s-2"].GetUid() == "uid-2" {
		t.Errorf("nodes[k3s-2].Uid = %q, want anything but uid-2", f.Nodes["k3s-2"].GetUid())
	}
	if got := f.agents["pve2"].vms[202].disks["scsi1"]; got != "the photos" {
		t.Errorf("pve2.vms[202].disks[scsi1] = %q, want %q", got, "the photos")
	}
	if i := slices.Index(f.steps, "halt/pve2/k3s-2"); i < 0 || slices.Index(f.steps, "leave/pve1/k3s-2") < i {
		t.Errorf("steps = %v, want halt before leave", f.steps)
	}
}

func TestSnapshotsOfAllHostsAreListedNewestFirst(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	c.runOperation(t, opSnapshot, "").mustBeComplete(t)

	f.stopAgent("pve3")
	list, err := c.viewer.ListSnapshots(t.Context(), &controllerv1.ListSnapshotsRequest{})
	var got []string
	for _, snapshot := range list.GetSnapshots() {
		got = append(got, snapshot.GetName()+" on "+snapshot.GetHost())
	}
	want := []string{"snapshot-1 on pve1", "snapshot-1 on pve2", "snapshot-0 on pve1", "snapshot-0 on pve2"}
	if err != nil {
		t.Fatalf("ListSnapshots: %v", err)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("snapshots = %v, want %v", got, want)
	}
	u := list.GetUnknown()
	if len(u) != 1 {
		t.Fatalf("unknown hosts = %v, want one", u)
	}
	if u[0].GetHost() != "pve3" {
		t.Errorf("unknown host = %q, want pve3", u[0].GetHost())
	}
	expect.Contains(t, u[0].GetText(), "host agent unavailable")

	orphans, err := c.viewer.Orphans(t.Context(), &controllerv1.OrphansRequest{})
	if err != nil {
		t.Fatalf("Orphans: %v", err)
	}
	if len(orphans.GetOrphans()) != 2 {
		t.Fatalf("orphans.Orphans = %v, want 2 of them", orphans.GetOrphans())
	}
	if got := orphans.GetOrphans()[1].GetHost(); got != "pve2" {
		t.Errorf("orphans.Orphans[1].Host = %q, want pve2", got)
	}
	if len(orphans.GetUnknown()) != 1 {
		t.Errorf("orphans.Unknown = %v, want one", orphans.GetUnknown())
	}
}

func TestOperationDuringRunIsRefused(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	f.stopSecondServer()
	working := make(chan struct{})
	goOn := make(chan struct{})
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "before" && s.GetAction() == homelabv1.Action_ACTION_DESTROY {
			close(working)
			<-goOn
		}
	}

	first := make(chan outcome, 1)
	go func() { first <- c.apply(t.Context(), specWithDataDisk(), "", true) }()
	select {
	case <-working:
	case o := <-first:
		t.Fatalf("first ended: %v, %v", o.err, o.summary)
	}

	o := c.runOperation(t, opStart, "k3s-1")
	expect.Error(t, o.err, errdefs.ErrBusy, "admin@admin-1")

	close(goOn)
	(<-first).mustBeComplete(t)
	f.mustBeHealthy(3, 3)
}

func TestServerRejoinsThroughPreviouslyUnhealthyServers(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	c := newAppliedCluster(t, f)
	quorum := func(there bool) {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, name := range []string{"k3s-1", "k3s-3"} {
			f.Nodes[name].Ready, f.Members[name].Healthy = boolFact(there), boolFact(there)
		}
	}
	c.runOperation(t, opStop, "k3s-2").mustBeComplete(t)
	quorum(false)
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when == "after" && s.GetId() == "boot/pve2/k3s-2" {
			quorum(true)
		}
	}
	c.runOperation(t, opStart, "k3s-2").mustBeComplete(t)
}

func TestKeyFilesThatWereNotSentAreAFault(t *testing.T) {
	t.Parallel()
	text := regexp.MustCompile(`sshKeys: .*`).ReplaceAllString(string(fleettest.Spec(1)), "sshKeys: [~/.ssh/id_ed25519.pub]")
	if _, err := specs.Parse("homelab.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), "was not sent") {
		t.Errorf("Parse = %v, want an error about the missing key file", err)
	}
}

func TestStoreContainsNoSecret(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(2), "", true).mustFailNothing(t)

	guests, err := c.Store.Guests.All(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if data := must(json.Marshal(guests)); strings.Contains(string(data), "s3cret") {
		t.Error("a guest's record holds the token")
	}

	c.kill()
	if where := firstFileContaining(t, f.Dir+"/state", "s3cret"); where != "" {
		t.Errorf("the token lies in %s", where)
	}
}

// firstFileContaining returns the first file under dir that contains the text, or "".
func firstFileContaining(t *testing.T, dir, text string) (found string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if strings.Contains(string(data), text) {
			found = path
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}
