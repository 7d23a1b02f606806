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
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// An administrator or Proxmox HA migrates a VM, and the Spec follows.
func TestAGuestThatProxmoxMovedStaysManaged(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.up()
	c.apply(t.Context(), fleettest.Spec(4), "", true).did(t)
	f.mu.Lock()
	vm := f.agents["pve1"].vms[201]
	vm.shut = true
	f.agents["pve4"].vms[201] = vm
	delete(f.agents["pve1"].vms, 201)
	f.mu.Unlock()

	if o := c.apply(t.Context(), fleettest.Spec(4), "", true); o.err != nil || o.summary.GetRefused() != 1 || len(o.plan.GetSteps()) != 0 {
		t.Fatalf("the Spec names the old host: %v, %v, %v", o.err, o.summary, o.plan.GetSteps())
	}
	moved := bytes.Replace(fleettest.Spec(4), []byte("k3s-1:\n    host: pve1"), []byte("k3s-1:\n    host: pve4"), 1)
	o := c.apply(t.Context(), moved, "", true)
	o.did(t)
	if steps := o.plan.GetSteps(); len(steps) != 1 || steps[0].GetId() != "adopt/pve4/k3s-1" {
		t.Fatalf("%v", steps)
	}
	if o := c.apply(t.Context(), moved, "", true); o.err != nil || len(o.plan.GetSteps()) != 0 || o.summary.GetUnchanged() != 4 {
		t.Fatalf("a second time: %v, %v", o.summary, o.plan)
	}
	if rec := c.guest(t, "k3s-1"); rec.Host != "pve4" || rec.MovedFrom != "" || !rec.Joined || rec.VMID != 201 || rec.Generation != 1 {
		t.Errorf("remembered: %+v", rec)
	}
	c.operate(t, opStop, "k3s-1").did(t)
	c.operate(t, opStart, "k3s-1").did(t)
	c.operate(t, opRecreate, "k3s-1").did(t)
	if rec := c.guest(t, "k3s-1"); rec.Host != "pve4" || rec.Generation != 2 || f.agents["pve4"].vms[201] == nil || len(f.agents["pve1"].vms) != 0 {
		t.Errorf("recreated: %+v", rec)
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
func TestAChangedHostMigratesTheVM(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.up()
	c.apply(t.Context(), fleettest.Spec(4), "", true).did(t)
	moved := bytes.Replace(fleettest.Spec(4), []byte("k3s-2:\n    host: pve2"), []byte("k3s-2:\n    host: pve4"), 1)
	o := c.apply(t.Context(), moved, "", true)
	o.did(t)
	if got := stepIDs(o); !slices.Equal(got, []string{"migrate/pve2/k3s-2", "boot/pve4/k3s-2", "adopt/pve4/k3s-2", "join/pve4/k3s-2"}) {
		t.Errorf("%v", got)
	}
	if o := c.apply(t.Context(), moved, "", true); o.err != nil || len(o.plan.GetSteps()) != 0 || o.summary.GetUnchanged() != 4 {
		t.Errorf("a second time: %v, %v", o.summary, o.plan)
	}
	if rec := c.guest(t, "k3s-2"); rec.Host != "pve4" || rec.VMID != 202 || rec.Generation != 1 || !rec.Joined {
		t.Errorf("remembered: %+v", rec)
	}
	f.well(4, 3)
}

// Without a PVE cluster in common a member is recreated on its new host.
func TestAChangedHostRecreatesAMemberThere(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	f.apart = true
	c := f.up()
	c.apply(t.Context(), fleettest.Spec(4), "", true).did(t)
	before := c.guest(t, "k3s-2")
	moved := bytes.Replace(fleettest.Spec(4), []byte("k3s-2:\n    host: pve2"), []byte("k3s-2:\n    host: pve4"), 1)
	o := c.apply(t.Context(), moved, "", true)
	o.did(t)
	for _, id := range []string{"leave/pve1/k3s-2", "destroy/pve2/k3s-2", "create/pve4/k3s-2", "join/pve4/k3s-2"} {
		if !slices.Contains(stepIDs(o), id) {
			t.Errorf("no step %s in %v", id, stepIDs(o))
		}
	}
	if o := c.apply(t.Context(), moved, "", true); o.err != nil || len(o.plan.GetSteps()) != 0 || o.summary.GetUnchanged() != 4 {
		t.Errorf("a second time: %v, %v", o.summary, o.plan)
	}
	if rec := c.guest(t, "k3s-2"); rec.Host != "pve4" || rec.VMID != 202 || rec.UUID == before.UUID || !slices.Equal(rec.MACs, before.MACs) || !rec.Joined {
		t.Errorf("remembered: %+v", rec)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.agents["pve2"].vms) != 0 || len(f.nodes) != 4 || len(f.members) != 3 || f.inits != 1 {
		t.Errorf("%d VMs left on pve2, %d Nodes, %d etcd members, %d cluster-inits", len(f.agents["pve2"].vms), len(f.nodes), len(f.members), f.inits)
	}
}

// A guest whose disk would be lost stays where it is, and is looked after there.
func TestAChangedHostLeavesDataWhereItIs(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	f.apart = true
	c := f.up()
	apart := bytes.Replace(fleettest.Spec(4), []byte("    networks: [{network: lan, ip: 10.0.0.14/24}]\n    k3s: {role: agent}\n"), []byte("    networks: [{network: lan, ip: 10.0.0.14/24}]\n"), 1)
	c.apply(t.Context(), apart, "", true).did(t)
	moved := bytes.Replace(apart, []byte("k3s-4:\n    host: pve4"), []byte("k3s-4:\n    host: pve1"), 1)
	o := c.apply(t.Context(), moved, "", true)
	if o.err != nil || len(o.plan.GetSteps()) != 0 || o.summary.GetRefused() != 1 {
		t.Fatalf("%v, %v, %v", o.err, o.summary, stepIDs(o))
	}
	f.mu.Lock()
	f.powerOff(f.agents["pve4"].vms[204])
	f.mu.Unlock()
	o = c.apply(t.Context(), moved, "", true)
	if !slices.Contains(stepIDs(o), "start/pve4/k3s-4") {
		t.Errorf("it is not started where it is: %v, %v", stepIDs(o), o.plan.GetNotes())
	}
}

func TestAGuestIsRenamed(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.up()
	c.apply(t.Context(), fleettest.Spec(4), "", true).did(t)
	before := c.guest(t, "k3s-4")
	other := bytes.Replace(fleettest.Spec(4), []byte("  k3s-4:\n"), []byte("  worker:\n"), 1)
	o := c.apply(t.Context(), other, "", true)
	if o.err != nil || len(o.plan.GetSteps()) != 0 || !strings.Contains(o.texts(homelabv1.EventKind_EVENT_KIND_NOTE), "add was: k3s-4 to guests.worker") {
		t.Fatalf("without was: %v, %v\n%s", o.err, stepIDs(o), o.texts(homelabv1.EventKind_EVENT_KIND_NOTE))
	}
	renamed := bytes.Replace(other, []byte("  worker:\n"), []byte("  worker:\n    was: k3s-4\n"), 1)
	o = c.apply(t.Context(), renamed, "", true)
	o.did(t)
	if got := stepIDs(o); !slices.Equal(got, []string{"adopt/pve4/worker"}) {
		t.Errorf("%v", got)
	}
	noVMID := bytes.Replace(other, []byte("    vmid: 204\n"), nil, 1)
	if o := c.apply(t.Context(), bytes.Replace(noVMID, []byte("  worker:\n"), []byte("  second:\n"), 1), "", true); !strings.Contains(o.texts(homelabv1.EventKind_EVENT_KIND_NOTE), "with its address 10.0.0.14") {
		t.Errorf("the same address: %v, %v", stepIDs(o), o.plan.GetNotes())
	}
	for _, text := range [][]byte{renamed, other} {
		if o := c.apply(t.Context(), text, "", true); o.err != nil || len(o.plan.GetSteps()) != 0 || o.summary.GetUnchanged() != 4 {
			t.Errorf("again: %v, %v, %v", o.summary, o.plan, o.err)
		}
	}
	after := c.guest(t, "worker")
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

// A member without its key k3s stays one until somebody takes it out, also when it starts again.
func TestAMemberThatTheSpecHasInNoClusterStartsAgain(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(4)...)
	c := f.up()
	c.apply(t.Context(), fleettest.Spec(4), "", true).did(t)
	f.mu.Lock()
	f.powerOff(f.agents["pve4"].vms[204])
	f.mu.Unlock()
	c.apply(t.Context(), bytes.Replace(fleettest.Spec(4), []byte("    k3s: {role: agent}\n"), nil, 1), "", true).did(t)
}

func TestARenameThatComesTooLateHidesNoVM(t *testing.T) {
	t.Parallel()
	c := newFleet(t, hostNames(4)...).up()
	c.apply(t.Context(), fleettest.Spec(4), "", true).did(t)
	late := regexp.MustCompile(`  k3s-4:\n(    .*\n)+`).ReplaceAll(fleettest.Spec(4), []byte("    was: k3s-4\n"))
	o := c.apply(t.Context(), late, "", true)
	if notes := o.texts(homelabv1.EventKind_EVENT_KIND_NOTE); o.err != nil || !strings.Contains(notes, "hlctl guests delete k3s-4") {
		t.Errorf("%v\n%s", o.err, notes)
	}
}
