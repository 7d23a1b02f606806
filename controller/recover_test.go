package controller

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/fleettest"
	"github.com/homeiac/homelab/controller/store"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/spec"
	"github.com/homeiac/homelab/test/expect"
)

// deleteControllerState drops all that a controller remembers; it must be down.
func (f *fakeFleet) deleteControllerState() {
	f.T.Helper()
	if err := os.RemoveAll(filepath.Join(f.Dir, "state")); err != nil {
		f.T.Fatal(err)
	}
}

func TestDataDisksOutliveTheLossOfTheStoreInTheMiddleOfARecreation(t *testing.T) {
	t.Parallel()
	for _, verb := range []string{"detach", "destroy", "create", "attach"} {
		t.Run(verb, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(3)...)
			first := newAppliedCluster(t, f)
			f.stopSecondServer()
			killed := make(chan struct{})
			f.stepHook = func(when, _ string, s *homelabv1.Step) {
				if when == "after" && verbOf(s) == verb {
					select {
					case <-killed:
					default:
						close(killed)
						first.end()
					}
				}
			}

			first.apply(t.Context(), specWithDataDisk(), "", true)
			<-killed
			first.kill()

			f.deleteControllerState()
			c := f.startController()
			c.apply(t.Context(), specWithDataDisk(), "", true).mustBeComplete(t)
			f.mustBeHealthy(3, 3)
			f.mu.Lock()
			defer f.mu.Unlock()
			vm := f.agents["pve2"].vms[202]
			if vms := f.agents["pve2"].vmsInUse(); len(vms) != 1 {
				t.Errorf("pve2.vms = %v, want one", vms)
			}
			if vm.disks["scsi1"] != "the photos" {
				t.Errorf("vm.disks[scsi1] = %q, want %q", vm.disks["scsi1"], "the photos")
			}
		})
	}
}

func TestNodeKeepsItsRoleAfterTheLossOfTheStore(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	newAppliedCluster(t, f).kill()
	f.deleteControllerState()
	c := f.startController()
	text := specWithDataDisk()
	last := bytes.LastIndex(text, []byte("role: server"))
	o := c.apply(t.Context(), slices.Concat(text[:last], []byte("role: agent"), text[last+len("role: server"):]), "", true)
	g := c.guestRecord(t, "k3s-3")
	o.mustRun(t)
	if !g.Joined {
		t.Error("Joined = false, want true")
	}
	if g.Role != spec.RoleServer {
		t.Errorf("Role = %v, want %v", g.Role, spec.RoleServer)
	}
}

func TestAdoptedVMIsKnownByItsMarkAfterTheLossOfTheStore(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.agents["pve1"].vms[201] = &fakeVM{
		id: &homelabv1.Identity{Vmid: 201, Uuid: "99999999-2222-4333-8444-555555555555"}, name: "k3s-1", power: homelabv1.Power_POWER_RUNNING, booted: true,
		hw: &homelabv1.Hardware{Cpus: 2, MemoryBytes: 2 << 30}, address: "10.0.0.11",
	}
	c := f.startController()
	c.apply(t.Context(), standaloneSpec(), "", true)
	c.runOperation(t, opAdopt, "k3s-1").mustBeComplete(t)

	c.kill()
	f.deleteControllerState()
	c = f.startController()
	o := c.apply(t.Context(), standaloneSpec(), "", true)
	o.mustRun(t)
	if got := o.summary.GetFailed() + o.summary.GetRefused(); got != 0 {
		t.Fatalf("failed or refused steps = %v, want 0\n%s", got, o.notes())
	}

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
	status, err := c.viewer.Status(t.Context(), &statusRequest{Fresh: true, Looks: true})
	if err != nil {
		t.Fatalf("Status: %v", err)
	}
	if !status.GetGuests()[0].GetAdopted() {
		t.Error("status.Guests[0].Adopted = false, want true")
	}
}

func TestGuestThatTheSpecDroppedIsKnownByItsMarkAfterTheLossOfTheStore(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(2), "", true).mustBeComplete(t)
	f.mu.Lock()
	vm := f.agents["pve2"].vms[202]
	f.mu.Unlock()

	c.kill()
	f.deleteControllerState()
	c = f.startController()
	o := c.apply(t.Context(), fleettest.Spec(1), "", true)
	o.mustRun(t)
	if o.summary.GetDone() != 0 {
		t.Fatalf("done steps = %v, want 0", o.summary.GetDone())
	}
	if rec := c.guestRecord(t, "k3s-2"); rec.UUID != "" {
		t.Errorf("on a host that the Spec does not name either: %+v", rec)
	}

	f.mu.Lock()
	delete(f.agents["pve2"].vms, 202)
	f.agents["pve1"].vms[202] = vm
	f.mu.Unlock()
	c.apply(t.Context(), fleettest.Spec(1), "", true)
	rec := c.guestRecord(t, "k3s-2")
	if rec.UUID != vm.id.GetUuid() {
		t.Errorf("rec.UUID = %v, want %v", rec.UUID, vm.id.GetUuid())
	}
	if rec.Host != "pve1" {
		t.Errorf("rec.Host = %q, want pve1", rec.Host)
	}
	if rec.TrackedSinceCreation {
		t.Error("rec.Made = true, want false")
	}
}

func TestGuestOnAHostThatTheSpecLeavesAloneIsNotCreatedAgain(t *testing.T) {
	t.Parallel()
	both := string(fleettest.Spec(2))
	moved := strings.Replace(both, "host: pve2", "host: pve1", 1)
	for _, c := range []struct{ name, text, says string }{
		{"unlisted", strings.Replace(moved, "  pve2:\n    bridges: {lan: vmbr0}\n    storage: {disks: local, images: local, snippets: local}\n", "", 1), "is on pve2, which the Spec does not list"},
		{"disabled", strings.Replace(moved, "  pve2:\n", "  pve2:\n    enabled: false\n", 1), "the guest was last seen on pve2 (VM 202)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(2)...)
			f.standaloneHosts = true
			first := f.startController()
			first.apply(t.Context(), []byte(both), "", true).mustBeComplete(t)

			first.kill()
			f.deleteControllerState()
			second := f.startController()
			must(second.watcher.Status(t.Context(), rpc.ObserveHosts))

			o := second.apply(t.Context(), []byte(strings.Replace(c.text, "vmid: 202", "vmid: 203", 1)), "", true)
			notes := fmt.Sprint(o.plan.GetNotes())
			if len(f.agents["pve1"].vms) != 1 {
				t.Errorf("pve1.vms = %v, want one", f.agents["pve1"].vms)
			}
			expect.Contains(t, notes, c.says)
		})
	}
}

func TestRunningClusterOverridesRecordFromBackup(t *testing.T) {
	t.Parallel()
	for uid, sameID := range map[string]bool{"first": true, "second": false} {
		t.Run(uid, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(3)...)
			f.kubeSystem = "first"
			f.kubeSystemAt = time.Now()
			c := newAppliedCluster(t, f)
			old := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec))
			old.Id = "its snapshots"
			if err := errors.Join(c.Store.Cluster.Put(t.Context(), nil, store.FirstSpec, old), c.markStale(t.Context())); err != nil {
				t.Fatal(err)
			}

			f.mu.Lock()
			f.token = rotatedToken
			f.kubeSystem = uid
			f.mu.Unlock()
			c.apply(t.Context(), specWithDataDisk(), "", true)

			now := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec))
			if now.GetStale() {
				t.Error("now.Stale = true, want false")
			}
			if now.GetUid() != uid {
				t.Errorf("now.Uid = %v, want %v", now.GetUid(), uid)
			}
			if !strings.HasPrefix(now.GetCaHash(), "bbbb") {
				t.Errorf("now.CaHash = %q, want it to begin with %q", now.GetCaHash(), "bbbb")
			}
			if (now.GetId() == old.GetId()) != sameID {
				t.Errorf("id = %q, was %q; want the same: %t", now.GetId(), old.GetId(), sameID)
			}
		})
	}
}
