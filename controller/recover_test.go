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
	"github.com/homeiac/homelab/internal/spec"
)

// lose drops all that a controller remembers; it must be down.
func (f *fakeFleet) lose() {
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
			first := whole(t, f)
			f.stopped()
			killed := make(chan struct{})
			f.at = func(when, _ string, s *homelabv1.Step) {
				if when == "after" && verbOf(s) == verb {
					select {
					case <-killed:
					default:
						close(killed)
						first.end()
					}
				}
			}
			first.apply(t.Context(), withDisk(), "", true)
			<-killed
			first.kill()
			f.lose()
			c := f.up()
			c.apply(t.Context(), withDisk(), "", true).did(t)
			f.well(3, 3)
			f.mu.Lock()
			defer f.mu.Unlock()
			if vm := f.agents["pve2"].vms[202]; len(f.agents["pve2"].vms) != 1 || vm.disks["scsi1"] != "the photos" {
				t.Errorf("%d VMs, disks %v", len(f.agents["pve2"].vms), vm.disks)
			}
		})
	}
}

func TestAMemberKeepsItsRoleAfterTheLossOfTheStore(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	whole(t, f).kill()
	f.lose()
	c := f.up()
	text := withDisk()
	last := bytes.LastIndex(text, []byte("role: server"))
	o := c.apply(t.Context(), slices.Concat(text[:last], []byte("role: agent"), text[last+len("role: server"):]), "", true)
	if g := c.guest(t, "k3s-3"); o.err != nil || !g.Joined || g.Role != spec.RoleServer {
		t.Errorf("%v, %+v", o.err, g)
	}
}

func TestAnAdoptedVMIsKnownByItsMarkAfterTheLossOfTheStore(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "pve1")
	f.agents["pve1"].vms[201] = &fakeVM{
		id: &homelabv1.Identity{Vmid: 201, Uuid: "99999999-2222-4333-8444-555555555555"}, name: "k3s-1", power: homelabv1.Power_POWER_RUNNING, booted: true,
		hw: &homelabv1.Hardware{Cpus: 2, MemoryBytes: 2 << 30}, address: "10.0.0.11",
	}
	c := f.up()
	c.apply(t.Context(), standalone(), "", true)
	c.operate(t, opAdopt, "k3s-1").did(t)
	c.kill()
	f.lose()
	c = f.up()
	if o := c.apply(t.Context(), standalone(), "", true); o.err != nil || o.summary.GetFailed()+o.summary.GetRefused() != 0 {
		t.Fatalf("%v, %v\n%s", o.err, o.summary, o.texts(homelabv1.EventKind_EVENT_KIND_NOTE))
	}
	if rec := c.guest(t, "k3s-1"); rec.Generation != 0 || rec.UUID != "99999999-2222-4333-8444-555555555555" || rec.Made {
		t.Errorf("remembered %+v", rec)
	}
	status, err := c.viewer.Status(t.Context(), &statusRequest{Fresh: true, Looks: true})
	if err != nil || !status.GetGuests()[0].GetAdopted() {
		t.Errorf("%v, %v", status.GetGuests(), err)
	}
}

func TestAGuestThatTheSpecDroppedIsKnownByItsMarkAfterTheLossOfTheStore(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(2)...)
	c := f.up()
	c.apply(t.Context(), fleettest.Spec(2), "", true).did(t)
	f.mu.Lock()
	vm := f.agents["pve2"].vms[202]
	f.mu.Unlock()
	c.kill()
	f.lose()
	c = f.up()
	o := c.apply(t.Context(), fleettest.Spec(1), "", true)
	if o.err != nil || o.summary.GetDone() != 0 {
		t.Fatalf("%v, %v", o.err, o.summary)
	}
	if rec := c.guest(t, "k3s-2"); rec.UUID != "" {
		t.Errorf("on a host that the Spec does not name either: %+v", rec)
	}
	f.mu.Lock()
	delete(f.agents["pve2"].vms, 202)
	f.agents["pve1"].vms[202] = vm
	f.mu.Unlock()
	c.apply(t.Context(), fleettest.Spec(1), "", true)
	if rec := c.guest(t, "k3s-2"); rec.UUID != vm.id.GetUuid() || rec.Host != "pve1" || rec.Made {
		t.Errorf("remembered %+v", rec)
	}
}

func TestAGuestOnAHostThatTheSpecLeavesAloneIsNotCreatedAgain(t *testing.T) {
	t.Parallel()
	both := string(fleettest.Spec(2))
	moved := strings.Replace(both, "host: pve2", "host: pve1", 1)
	for _, c := range []struct{ name, text, says string }{
		{"unlisted", strings.Replace(moved, "  pve2:\n    bridges: {lan: vmbr0}\n    storage: {disks: local, images: local, snippets: local}\n", "", 1), "is on pve2, which the Spec does not list"},
		{"disabled", strings.Replace(moved, "  pve2:\n", "  pve2:\n    enabled: false\n", 1), "it was last on pve2 (VM 202)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(2)...)
			f.apart = true
			first := f.up()
			first.apply(t.Context(), []byte(both), "", true).did(t)
			first.kill()
			f.lose()
			second := f.up()
			must(second.watcher.Status(t.Context(), true, false))
			o := second.apply(t.Context(), []byte(strings.Replace(c.text, "vmid: 202", "vmid: 203", 1)), "", true)
			if notes := fmt.Sprint(o.plan.GetNotes()); len(f.agents["pve1"].vms) != 1 || !strings.Contains(notes, c.says) {
				t.Errorf("%v, %d VMs on pve1\n%s", o.err, len(f.agents["pve1"].vms), notes)
			}
		})
	}
}

func TestARecordFromABackupGivesWayToTheClusterThatRuns(t *testing.T) {
	t.Parallel()
	for uid, sameID := range map[string]bool{"first": true, "second": false} {
		t.Run(uid, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, hostNames(3)...)
			f.kubeSystem = "first"
			f.kubeSystemAt = time.Now()
			c := whole(t, f)
			old := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec))
			old.Id = "its snapshots"
			if err := errors.Join(c.Store.Cluster.Put(t.Context(), nil, store.FirstSpec, old), c.markStale(t.Context())); err != nil {
				t.Fatal(err)
			}
			f.mu.Lock()
			f.token = rotatedToken
			f.kubeSystem = uid
			f.mu.Unlock()
			c.apply(t.Context(), withDisk(), "", true)
			now := must(c.Store.Cluster.Get(t.Context(), store.FirstSpec))
			if now.GetStale() || now.GetUid() != uid || !strings.HasPrefix(now.GetCaHash(), "bbbb") || (now.GetId() == old.GetId()) != sameID {
				t.Errorf("remembered %v", now)
			}
		})
	}
}
