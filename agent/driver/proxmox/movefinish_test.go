package proxmox_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// moveFixture is a host with guest 201, its placeholder 203, and a disk that is moved between them.
type moveFixture struct {
	*host
	d                  *proxmox.Driver
	guest, placeholder *homelabv1.Identity
	slot               string
}

func newMoveFixture(t *testing.T, storage, slot string) *moveFixture {
	t.Helper()
	h := newHost(t)
	w := &moveFixture{host: h, d: h.driver(), guest: drivertest.Identity(201), placeholder: drivertest.Holder(), slot: slot}
	if slot == "scsi0" {
		if _, err := w.d.CreateTemplate(t.Context(), drivertest.TemplateRequest(h.world(nil, storage)), ignoreEvents); err != nil {
			t.Fatal(err)
		}
		if _, err := w.d.Create(t.Context(), drivertest.CloneRequest(h.world(nil, storage), 201, true), ignoreEvents); err != nil {
			t.Fatal(err)
		}
	} else {
		create(t, h, w.d)
		h.qm("set", "201", "--"+slot, storage+":0.0625,discard=on")
	}
	if _, err := w.d.CreateHolder(t.Context(), &driverv1.CreateHolderRequest{Identity: w.placeholder, Name: "holder"}, ignoreEvents); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *moveFixture) move(from, to *homelabv1.Identity) error {
	_, err := w.d.MoveDisk(w.t.Context(), &driverv1.MoveDiskRequest{From: from, To: to, Slot: w.slot, Boots: w.slot == "scsi0" && to == w.guest}, ignoreEvents)
	return err
}

// interruptAt leaves a move as a power cut at that point does, with a new driver.
func (w *moveFixture) interruptAt(point string, from, to *homelabv1.Identity) {
	w.t.Helper()
	source := w.read(w.configPath(from.GetVmid()))
	w.killAt("reassign " + point)
	w.failVerbs("set")
	if w.move(from, to) == nil {
		w.t.Fatal("the move was not interrupted")
	}
	w.failVerbs()
	if point != "removed" {
		w.write(w.configPath(from.GetVmid()), source)
	}
	w.d = w.driver()
}

func (w *moveFixture) failVerbs(verbs ...string) {
	if err := w.pve.Update(func(c *node.Config) { c.Faults.Fail = verbs }); err != nil {
		w.t.Fatal(err)
	}
}

// slotLine returns the line of the disk's slot in a VM's configuration.
func (w *moveFixture) slotLine(id *homelabv1.Identity) string {
	_, rest, _ := strings.Cut(w.read(w.configPath(id.GetVmid())), "\n"+w.slot+": ")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// shownIn returns the VMIDs in which an observation shows the disk.
func (w *moveFixture) shownIn(t *testing.T) (vmids []int32) {
	for _, vm := range observe(t, w.d).GetVms() {
		if !vm.GetTemplate() && slices.ContainsFunc(vm.GetDisks(), func(d *homelabv1.Disk) bool { return d.GetSlot() == w.slot }) {
			vmids = append(vmids, vm.GetVmid())
		}
	}
	return vmids
}

func TestKilledMoveIsFinishedAtOnce(t *testing.T) {
	w := newMoveFixture(t, "local-lvm", "scsi5")
	for _, point := range []string{"renamed", "removed"} {
		for _, direction := range [][2]*homelabv1.Identity{{w.guest, w.placeholder}, {w.placeholder, w.guest}} {
			w.killAt("reassign " + point)
			err := w.move(direction[0], direction[1])
			if err != nil {
				t.Fatalf("%s, to VM %d: %v", point, direction[1].GetVmid(), err)
			}
			if got := w.slotLine(direction[0]); got != "" {
				t.Fatalf("%s, to VM %d: disk of the source = %q, want none", point, direction[1].GetVmid(), got)
			}
			if got, want := w.slotLine(direction[1]), "discard=on"; !strings.Contains(got, want) {
				t.Fatalf("%s, to VM %d: disk of the target = %q, want it to contain %q", point, direction[1].GetVmid(), got, want)
			}
		}
	}
}

func TestInterruptedMoveIsFinishedByNextCall(t *testing.T) {
	for _, c := range [][2]string{{"local-lvm", "scsi5"}, {"local-zfs", "scsi0"}, {"local", "scsi0"}} {
		t.Run(c[0], func(t *testing.T) {
			t.Parallel()
			w := newMoveFixture(t, c[0], c[1])
			before := w.read(w.configPath(201))
			for _, point := range []string{"begun", "renamed", "removed"} {
				for _, back := range []bool{false, true} {
					from := w.guest
					to := w.placeholder
					if back {
						if err := w.move(from, to); err != nil {
							t.Fatal(err)
						}
						from, to = to, from
					}

					w.interruptAt(point, from, to)
					want := w.placeholder
					if point == "begun" {
						want = from
					}
					if got := w.shownIn(t); !slices.Equal(got, []int32{want.GetVmid()}) {
						t.Errorf("%s, to VM %d: the disk is shown in %v", point, to.GetVmid(), got)
					}
					err := w.move(w.placeholder, w.guest)
					if err != nil {
						t.Fatalf("%s, to VM %d: %v", point, to.GetVmid(), err)
					}
					if got := w.read(w.configPath(201)); got != before {
						t.Fatalf("%s, to VM %d: configuration of VM 201 = %q, want %q", point, to.GetVmid(), got, before)
					}
					if got := w.slotLine(w.placeholder); got != "" {
						t.Fatalf("%s, to VM %d: disk of the placeholder = %q, want none", point, to.GetVmid(), got)
					}
				}
			}
		})
	}
}

func TestDiskMovingBackIsNotDestroyedWithGuest(t *testing.T) {
	w := newMoveFixture(t, "local-lvm", "scsi5")
	if err := w.move(w.guest, w.placeholder); err != nil {
		t.Fatal(err)
	}
	w.interruptAt("renamed", w.placeholder, w.guest)
	if err := destroy(t, w.d); err != nil {
		t.Fatal(err)
	}
	_, err := os.Stat(w.path("dev/pve/vm-203-disk-0"))
	if err != nil {
		t.Fatalf("Stat: %v", err)
	}
	if got, want := w.slotLine(w.placeholder), "local-lvm:vm-203-disk-0,"; !strings.HasPrefix(got, want) {
		t.Errorf("disk of the placeholder = %q, want the prefix %q", got, want)
	}
}

func TestVolumeIsNotTakenForMovedDiskWithoutProof(t *testing.T) {
	for name, spoil := range map[string]func(*moveFixture){
		"a second one of its size": func(w *moveFixture) { w.alloc("local-lvm", 203) },
		"no record":                func(w *moveFixture) { _ = os.RemoveAll(filepath.Join(w.lab, "state", "moves")) },
	} {
		w := newMoveFixture(t, "local-lvm", "scsi5")
		w.interruptAt("renamed", w.guest, w.placeholder)
		spoil(w)

		const value = "local-lvm:vm-203-disk-0,discard=on,size=64M"
		wantRefused(t, w.move(w.guest, w.placeholder), fmt.Sprintf("qm set 203 --scsi5 %s\n", value))
		wantRefused(t, w.move(w.placeholder, w.guest), "not certain")
		w.qm("set", "203", "--scsi5", value)
		err := w.move(w.placeholder, w.guest)
		if err != nil {
			t.Fatalf("%s, after the way out: %v", name, err)
		}
		if got, want := w.slotLine(w.guest), "local-lvm:vm-201-disk-0,"; !strings.HasPrefix(got, want) {
			t.Errorf("%s, after the way out: setting = %q, want the prefix %q", name, got, want)
		}
	}
}

func TestLineOfABorrowedDiskMovesAlsoAfterAnInterruption(t *testing.T) {
	w := newMoveFixture(t, "local-lvm", "scsi5")
	w.qm("create", "300", "--scsi0", "local-lvm:0.0625")
	w.slot = "sata1"
	w.qm("set", "201", "--sata1", "local-lvm:vm-300-disk-0,backup=0")
	line := w.slotLine(w.guest)

	expect.NoError(t, "the move to the placeholder VM", w.move(w.guest, w.placeholder))
	expect.DeepEqual(t, "the lines", []string{w.slotLine(w.guest), w.slotLine(w.placeholder)}, []string{"", line})

	w.qm("set", "201", "--sata1", "local-lvm:vm-300-disk-0,backup=0") // as after a kill between the two calls
	expect.NoError(t, "the move back", w.move(w.placeholder, w.guest))
	expect.DeepEqual(t, "the lines", []string{w.slotLine(w.guest), w.slotLine(w.placeholder)}, []string{line, ""})
}
