package controller

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/test/expect"
)

// An administrator or Proxmox HA migrates a VM, and the Spec follows.
func TestGuestThatProxmoxMovedStaysManaged(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)
	f.mu.Lock()
	vm := f.agents["pve1"].vms[201]
	vm.deniesSSH = true
	f.agents["pve4"].vms[201] = vm
	delete(f.agents["pve1"].vms, 201)
	f.mu.Unlock()

	o := c.apply(t.Context(), fleettest.Spec(4), "", true)
	o.mustRun(t)
	if o.summary.GetRefused() != 1 {
		t.Fatalf("the Spec names the old host: refused = %v, want 1", o.summary.GetRefused())
	}
	if len(o.plan.GetSteps()) != 0 {
		t.Fatalf("the Spec names the old host: plan.Steps = %v, want none", o.plan.GetSteps())
	}

	moved := bytes.Replace(fleettest.Spec(4), []byte("k3s-1:\n    host: pve1"), []byte("k3s-1:\n    host: pve4"), 1)
	o = c.apply(t.Context(), moved, "", true)
	o.mustBeComplete(t)
	steps := o.plan.GetSteps()
	if len(steps) != 1 {
		t.Fatalf("steps = %v, want one", steps)
	}
	if steps[0].GetId() != "adopt/pve4/k3s-1" {
		t.Fatalf("steps[0].Id = %q, want adopt/pve4/k3s-1", steps[0].GetId())
	}

	o = c.apply(t.Context(), moved, "", true)
	o.mustPlanNothing(t)
	if o.summary.GetUnchanged() != 4 {
		t.Fatalf("a second time: unchanged guests = %v, want 4", o.summary.GetUnchanged())
	}
	rec := c.guestRecord(t, "k3s-1")
	if rec.Host != "pve4" {
		t.Errorf("rec.Host = %q, want pve4", rec.Host)
	}
	if rec.MovedFrom != "" {
		t.Errorf("rec.MovedFrom = %q, want none", rec.MovedFrom)
	}
	if !rec.Joined {
		t.Error("rec.Joined = false, want true")
	}
	if rec.VMID != 201 {
		t.Errorf("rec.VMID = %v, want 201", rec.VMID)
	}
	if rec.Generation != 1 {
		t.Errorf("rec.Generation = %v, want 1", rec.Generation)
	}

	c.runOperation(t, opStop, "k3s-1").mustBeComplete(t)
	c.runOperation(t, opStart, "k3s-1").mustBeComplete(t)
	c.runOperation(t, opRecreate, "k3s-1").mustBeComplete(t)
	rec = c.guestRecord(t, "k3s-1")
	if rec.Host != "pve4" {
		t.Errorf("recreated: rec.Host = %q, want pve4", rec.Host)
	}
	if rec.Generation != 2 {
		t.Errorf("recreated: rec.Generation = %v, want 2", rec.Generation)
	}
	if f.agents["pve4"].vms[201] == nil {
		t.Error("recreated: pve4.vms[201] is missing")
	}
	if len(f.agents["pve1"].vms) != 0 {
		t.Errorf("recreated: pve1.vms = %v, want none", f.agents["pve1"].vms)
	}
}

func stepIDs(o outcome) []string {
	var ids []string
	for _, s := range o.plan.GetSteps() {
		ids = append(ids, s.GetId())
	}
	return ids
}

// The Spec gives a guest another host of its PVE cluster: Proxmox migrates the VM.
func TestChangedHostMigratesTheVM(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)

	moved := bytes.Replace(fleettest.Spec(4), []byte("k3s-2:\n    host: pve2"), []byte("k3s-2:\n    host: pve4"), 1)
	o := c.apply(t.Context(), moved, "", true)
	o.mustBeComplete(t)
	if got := stepIDs(o); !slices.Equal(got, []string{"migrate/pve2/k3s-2", "boot/pve4/k3s-2", "adopt/pve4/k3s-2", "join/pve4/k3s-2"}) {
		t.Errorf("steps = %v, want migrate, boot, adopt and join", got)
	}

	o = c.apply(t.Context(), moved, "", true)
	o.mustPlanNothing(t)
	if o.summary.GetUnchanged() != 4 {
		t.Errorf("a second time: unchanged guests = %v, want 4", o.summary.GetUnchanged())
	}
	rec := c.guestRecord(t, "k3s-2")
	if rec.Host != "pve4" {
		t.Errorf("rec.Host = %q, want pve4", rec.Host)
	}
	if rec.VMID != 202 {
		t.Errorf("rec.VMID = %v, want 202", rec.VMID)
	}
	if rec.Generation != 1 {
		t.Errorf("rec.Generation = %v, want 1", rec.Generation)
	}
	if !rec.Joined {
		t.Error("rec.Joined = false, want true")
	}
	f.mustBeHealthy(4, 3)
}

// Without a PVE cluster in common, a node is recreated on its new host.
func TestChangedHostRecreatesNodeThere(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	f.standaloneHosts = true
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)
	before := c.guestRecord(t, "k3s-2")

	moved := bytes.Replace(fleettest.Spec(4), []byte("k3s-2:\n    host: pve2"), []byte("k3s-2:\n    host: pve4"), 1)
	o := c.apply(t.Context(), moved, "", true)
	o.mustBeComplete(t)
	for _, id := range []string{"leave/pve1/k3s-2", "destroy/pve2/k3s-2", "create/pve4/k3s-2", "join/pve4/k3s-2"} {
		if !slices.Contains(stepIDs(o), id) {
			t.Errorf("no step %s in %v", id, stepIDs(o))
		}
	}

	o = c.apply(t.Context(), moved, "", true)
	o.mustPlanNothing(t)
	if o.summary.GetUnchanged() != 4 {
		t.Errorf("a second time: unchanged guests = %v, want 4", o.summary.GetUnchanged())
	}
	rec := c.guestRecord(t, "k3s-2")
	if rec.Host != "pve4" {
		t.Errorf("rec.Host = %q, want pve4", rec.Host)
	}
	if rec.VMID != 202 {
		t.Errorf("rec.VMID = %v, want 202", rec.VMID)
	}
	if rec.UUID == before.UUID {
		t.Errorf("rec.UUID = %v, want anything but %v", rec.UUID, before.UUID)
	}
	if !slices.Equal(rec.MACs, before.MACs) {
		t.Errorf("rec.MACs = %v, want %v", rec.MACs, before.MACs)
	}
	if !rec.Joined {
		t.Error("rec.Joined = false, want true")
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.agents["pve2"].vms) != 0 {
		t.Errorf("pve2.vms = %v, want none", f.agents["pve2"].vms)
	}
	if len(f.Nodes) != 4 {
		t.Errorf("nodes = %v, want 4 of them", f.Nodes)
	}
	if len(f.Members) != 3 {
		t.Errorf("members = %v, want 3 of them", f.Members)
	}
	if f.inits != 1 {
		t.Errorf("inits = %v, want 1", f.inits)
	}
}

// A guest whose disk would be lost stays on its host, and is still managed there.
func TestChangedHostLeavesDataWhereItIs(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	f.standaloneHosts = true
	c := f.startController()
	apart := bytes.Replace(fleettest.Spec(4), []byte("    networks: [{network: lan, ip: 10.0.0.14/24}]\n    k3s: {role: agent}\n"), []byte("    networks: [{network: lan, ip: 10.0.0.14/24}]\n"), 1)
	c.apply(t.Context(), apart, "", true).mustBeComplete(t)

	moved := bytes.Replace(apart, []byte("k3s-4:\n    host: pve4"), []byte("k3s-4:\n    host: pve1"), 1)
	o := c.apply(t.Context(), moved, "", true)
	o.mustPlanNothing(t)
	if o.summary.GetRefused() != 1 {
		t.Fatalf("refused = %v, want 1", o.summary.GetRefused())
	}

	f.mu.Lock()
	f.powerOff(f.agents["pve4"].vms[204])
	f.mu.Unlock()
	o = c.apply(t.Context(), moved, "", true)
	if !slices.Contains(stepIDs(o), "start/pve4/k3s-4") {
		t.Errorf("it is not started where it is: %v, %v", stepIDs(o), o.plan.GetNotes())
	}
}

func TestGuestIsRenamed(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)
	before := c.guestRecord(t, "k3s-4")

	other := bytes.Replace(fleettest.Spec(4), []byte("  k3s-4:\n"), []byte("  worker:\n"), 1)
	o := c.apply(t.Context(), other, "", true)
	o.mustPlanNothing(t)
	if got, want := o.notes(), "add was: k3s-4 to guests.worker"; !strings.Contains(got, want) {
		t.Fatalf("without was: notes = %q, want it to contain %q", got, want)
	}

	renamed := bytes.Replace(other, []byte("  worker:\n"), []byte("  worker:\n    was: k3s-4\n"), 1)
	o = c.apply(t.Context(), renamed, "", true)
	o.mustBeComplete(t)
	if got := stepIDs(o); !slices.Equal(got, []string{"adopt/pve4/worker"}) {
		t.Errorf("steps = %v, want only the adoption of worker", got)
	}

	noVMID := bytes.Replace(other, []byte("    vmid: 204\n"), nil, 1)
	if o := c.apply(t.Context(), bytes.Replace(noVMID, []byte("  worker:\n"), []byte("  second:\n"), 1), "", true); !strings.Contains(o.notes(), "with the same address 10.0.0.14") {
		t.Errorf("the same address: %v, %v", stepIDs(o), o.plan.GetNotes())
	}
	for _, text := range [][]byte{renamed, other} {
		o := c.apply(t.Context(), text, "", true)
		o.mustPlanNothing(t)
		if o.summary.GetUnchanged() != 4 {
			t.Errorf("again: unchanged guests = %v, want 4", o.summary.GetUnchanged())
		}
	}

	after := c.guestRecord(t, "worker")
	before.Name = after.Name
	before.Addresses = after.Addresses
	before.HostKeys = after.HostKeys
	before.MachineID = after.MachineID
	before.User = after.User
	if diff := cmp.Diff(before, after, protocmp.Transform()); diff != "" {
		t.Errorf("remembered (-before +after):\n%s", diff)
	}
	if all := must(c.Store.Guests.All(t.Context())); len(all) != 4 {
		t.Errorf("%d guests are remembered", len(all))
	}
}

// A node without its key k3s stays in the cluster until somebody removes it, also when it starts again.
func TestNodeWithoutClusterInSpecStartsAgain(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)
	f.mu.Lock()
	f.powerOff(f.agents["pve4"].vms[204])
	f.mu.Unlock()
	c.apply(t.Context(), bytes.Replace(fleettest.Spec(4), []byte("    k3s: {role: agent}\n"), nil, 1), "", true).mustBeComplete(t)
}

func TestRenameThatComesTooLateHidesNoVM(t *testing.T) {
	t.Parallel()
	c := newFleet(t, hostNames(4)...).startController()
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)
	late := regexp.MustCompile(`  k3s-4:\n(    .*\n)+`).ReplaceAll(fleettest.Spec(4), []byte("    was: k3s-4\n"))
	o := c.apply(t.Context(), late, "", true)
	notes := o.notes()
	o.mustRun(t)
	expect.Contains(t, notes, "hlctl guests delete k3s-4")
}
