package proxmox_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/mark"
	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

const spareVMID = 900

// spareHost is a host with the running VM 201, and a backup of it.
type spareHost struct {
	*host
	d         *proxmox.Driver
	spare     *homelabv1.Identity
	archive   string // its file
	bandwidth int64

	// These are from before the test.
	config  string
	volumes []string
}

func newSpareHost(t *testing.T) *spareHost {
	t.Helper()
	t.Parallel()
	h := newHost(t)
	w := &spareHost{host: h, d: h.driver(), spare: drivertest.Identity(spareVMID)}
	w.spare.Guest = mark.SpareName("g-201")
	w.spare.Mark = strings.Replace(w.spare.GetMark(), "g-900", w.spare.GetGuest(), 1)

	create(t, h, w.d)
	h.qm("set", "201", "--onboot", "1", "--protection", "1")
	h.runProgram("vzdump", "201", "--storage", "local")
	h.qm("set", "201", "--protection", "0")
	h.qm("start", "201")

	archives, _ := filepath.Glob(h.path("var/lib/vz/dump/*.vma"))
	if len(archives) != 1 {
		t.Fatalf("archives = %q, want one", archives)
	}
	w.archive = archives[0]
	w.remember()
	return w
}

func (w *spareHost) remember() {
	w.config = w.read(w.configPath(201))
	w.volumes = w.images()
}

func (w *spareHost) attach(ctx context.Context) error {
	_, err := w.d.AttachArchive(ctx, &driverv1.AttachArchiveRequest{
		Identity: drivertest.Identity(201), Spare: w.spare, Archive: "local:backup/" + filepath.Base(w.archive), Storage: "local",
		Slots: map[string]string{"scsi0": "scsi20", "scsi1": "scsi21"}, Bandwidth: w.bandwidth,
	}, ignoreEvents)
	return err
}

func (w *spareHost) mustAttach() {
	w.t.Helper()
	if err := w.attach(w.t.Context()); err != nil {
		w.t.Fatalf("AttachArchive: %v", err)
	}
}

// detach uses a new driver, as after a crash.
func (w *spareHost) detach() error { return w.detachWith(w.driver()) }

func (w *spareHost) detachWith(d *proxmox.Driver) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 20*time.Second)
	defer cancel()
	_, err := d.DetachArchive(ctx, &driverv1.DetachArchiveRequest{Identity: drivertest.Identity(201), Spare: w.spare, Storage: "local"}, ignoreEvents)
	return err
}

// wantCleanDetach checks that the host is then as it was before the test.
func (w *spareHost) wantCleanDetach() {
	w.t.Helper()
	w.wantCleanDetachWith(w.driver())
}

func (w *spareHost) wantCleanDetachWith(d *proxmox.Driver) {
	w.t.Helper()
	if err := w.detachWith(d); err != nil {
		w.t.Fatalf("DetachArchive: %v", err)
	}

	if got := w.read(w.configPath(spareVMID)); got != "" {
		w.t.Errorf("configuration of the spare VM = %q, want none", got)
	}
	if got := w.read(w.configPath(201)); got != w.config {
		w.t.Errorf("configuration of VM 201 = %q, want %q", got, w.config)
	}
	if got := w.images(); !slices.Equal(got, w.volumes) {
		w.t.Errorf("images = %q, want %q", got, w.volumes)
	}
}

// images leaves out the files inside the disks, which the running guest changes.
func (w *spareHost) images() []string {
	return slices.DeleteFunc(w.host.images(), func(name string) bool { return strings.Contains(name, disk.Tree("")+"/") })
}

func (w *spareHost) pauseAt(point string) {
	w.t.Helper()
	if err := w.pve.Update(func(c *node.Config) { c.Faults.Pause = point }); err != nil {
		w.t.Fatal(err)
	}
}

// beginAttach returns when the spare VM has its volumes, and the unpacking is paused.
func (w *spareHost) beginAttach() (result <-chan error) {
	w.t.Helper()
	w.pauseAt("restore unpacking")
	w.t.Cleanup(func() { w.pauseAt("") })

	ended := make(chan error, 1)
	go func() { ended <- w.attach(w.t.Context()) }()
	eventually(w.t, "the spare VM has its volumes", func() bool {
		records, _ := filepath.Glob(filepath.Join(w.lab, "state", "calls", "*.run"))
		return len(records) > 0 && slices.Contains(w.images(), "900/vm-900-disk-1.raw")
	})
	return ended
}

func TestArchiveIsAttachedAndDetached(t *testing.T) {
	w := newSpareHost(t)

	w.mustAttach()

	got := w.read(w.configPath(201))
	expect.Contains(t, got, "scsi20: local:900/vm-900-disk-0.raw,backup=0,", "scsi21: local:900/vm-900-disk-1.raw,backup=0,")
	expect.Absent(t, got, "[PENDING]")
	w.wantCleanDetach()
	w.wantCleanDetach()
}

func TestUnpackingIsLimitedToItsBandwidth(t *testing.T) {
	w := newSpareHost(t)

	for bandwidth, want := range map[int64]string{0: "", 1: "1", 50 << 20: "51200"} {
		w.bandwidth = bandwidth
		before := len(w.calls())
		w.mustAttach()

		_, limit, _ := strings.Cut(w.calls()[before], "--bwlimit ")
		expect.Equal(t, "KiB per second", limit, want)
		expect.Absent(t, w.read(w.configPath(spareVMID)), "bwlimit")
		w.wantCleanDetach()
	}
}

// The agent may die right after qm create, and the host may then boot.
func TestSpareNeverHasTheGuestsIdentityOrStartsWithItsHost(t *testing.T) {
	w := newSpareHost(t)
	w.killAt("restore done")

	if err := w.attach(t.Context()); err == nil {
		t.Fatal("AttachArchive: got no error, want one")
	}

	guest := drivertest.Identity(201)
	got := w.read(w.configPath(spareVMID))
	expect.Contains(t, got, "onboot: 0", "protection: 0", w.spare.GetUuid(), "name: hl-restore-g-201")
	expect.Absent(t, got, guest.GetUuid(), strings.ReplaceAll(guest.GetMark(), ":", "%3A"), request(w.host).GetHardware().GetNics()[0].GetMac())
	w.wantCleanDetach()
}

func TestKilledUnpackingLeavesNothing(t *testing.T) {
	for _, point := range []string{"restore reserved", "restore unpacking"} {
		t.Run(point, func(t *testing.T) {
			w := newSpareHost(t)
			w.killAt(point)

			if err := w.attach(t.Context()); err == nil || w.read(w.configPath(spareVMID)) == "" {
				t.Fatalf("AttachArchive = %v, want an error and a stub", err)
			}
			w.wantCleanDetach()
		})
	}
}

func TestDetachInterruptsTheUnpacking(t *testing.T) {
	w := newSpareHost(t)

	// With its first program, a driver removes the output of the finished programs of its predecessor, which is normally dead.
	// Here the predecessor still reads that output, so the new driver must run its first program before qm ends.
	successor := w.driver()
	_, err := successor.ListArchives(t.Context(), &driverv1.ListArchivesRequest{Storage: "local", Vmids: []int32{201}})
	expect.NoError(t, "ListArchives", err)
	result := w.beginAttach()

	w.wantCleanDetachWith(successor)

	expect.ErrorText(t, "AttachArchive", <-result, "interrupted by signal")
}

func TestStorageThatFillsDuringTheUnpackingKeepsNothing(t *testing.T) {
	w := newSpareHost(t)
	result := w.beginAttach()

	w.world(nil, "local").Fill()
	w.pauseAt("")

	if err := <-result; err == nil {
		t.Fatal("AttachArchive: got no error, want one")
	}
	w.wantCleanDetach()
}

func TestOtherVMWithTheSparesVMIDIsLeftAlone(t *testing.T) {
	w := newSpareHost(t)
	w.qm("create", "900", "--name", "theirs", "--scsi0", "local:1")
	w.qm("set", "201", "--scsi20", "local:900/vm-900-disk-0.raw")
	w.remember()
	theirs := w.read(w.configPath(spareVMID))

	if err := w.attach(t.Context()); err == nil {
		t.Error("AttachArchive: got no error, want one")
	}
	if err := w.detach(); err != nil {
		t.Errorf("DetachArchive: %v", err)
	}

	if got := w.read(w.configPath(spareVMID)) + w.read(w.configPath(201)); got != theirs+w.config {
		t.Errorf("configurations = %q, want %q", got, theirs+w.config)
	}
	if got := w.images(); !slices.Equal(got, w.volumes) {
		t.Errorf("images = %q, want %q", got, w.volumes)
	}
}

// The spare VM's line for such a disk names the volume of the running VM.
func TestDiskThatTheArchiveLacksIsNeitherPluggedInNorFreed(t *testing.T) {
	w := newSpareHost(t)
	file := filepath.Join(disk.Tree(w.archive), "qemu-server.conf")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	withoutDisk, _, _ := strings.Cut(string(text), "#qmdump#map:scsi1:")
	if err := os.WriteFile(file, []byte(withoutDisk), 0o600); err != nil {
		t.Fatal(err)
	}

	wantRefused(t, w.attach(t.Context()), "has no disk scsi1")

	expect.Contains(t, w.read(w.configPath(spareVMID)), "scsi1: local:201/")
	expect.Absent(t, w.read(w.configPath(201)), "scsi21")
	w.wantCleanDetach()
}

func TestRunningSpareIsNotDestroyed(t *testing.T) {
	w := newSpareHost(t)
	w.mustAttach()
	w.qm("start", "900")
	volumes := w.images()

	wantRefused(t, w.detach(), "still runs")

	if got := w.images(); !slices.Equal(got, volumes) {
		t.Errorf("images = %q, want %q", got, volumes)
	}
	w.qm("stop", "900")
	w.wantCleanDetach()
}

// A guest must release the controller of a disk, which it cannot while it is paused.
func TestSpareStaysUntilPausedVMReleasesItsDisks(t *testing.T) {
	w := newSpareHost(t)
	w.mustAttach()
	w.qm("suspend", "201")
	volumes := w.images()

	expect.ErrorText(t, "DetachArchive", w.detach(), "still busy in guest")

	if got := w.images(); !slices.Equal(got, volumes) {
		t.Errorf("images = %q, want %q", got, volumes)
	}
	w.qm("resume", "201")
	w.wantCleanDetach()
}

// Proxmox would not unplug the disk again.
func TestProtectedVMGetsNoDisk(t *testing.T) {
	w := newSpareHost(t)
	w.qm("set", "201", "--protection", "1")
	w.remember()

	wantRefused(t, w.attach(t.Context()), "protect")

	w.wantCleanDetach()
}

func TestVMWithoutHotplugKeepsNoPendingDisk(t *testing.T) {
	w := newSpareHost(t)
	w.qm("set", "201", "--hotplug", "network")
	w.remember()

	wantRefused(t, w.attach(t.Context()), "Hotplug")

	w.wantCleanDetach()
}

func TestOccupiedSlotIsNotReplaced(t *testing.T) {
	w := newSpareHost(t)
	w.qm("set", "201", "--scsi21", "local:1")
	w.remember()

	wantRefused(t, w.attach(t.Context()), "scsi21")

	w.wantCleanDetach()
}
