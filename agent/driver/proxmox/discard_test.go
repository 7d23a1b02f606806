package proxmox_test

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/proxmox"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/test/expect"
)

const restoredVMID = 900

// restoreHost is a host with the running VM 201, and a backup of it.
type restoreHost struct {
	*host
	d        *proxmox.Driver
	restored *homelabv1.Identity
	archive  string // its file

	// These are from before the test.
	config  string
	volumes []string
}

func newRestoreHost(t *testing.T) *restoreHost {
	t.Helper()
	t.Parallel()
	h := newHost(t)
	w := &restoreHost{host: h, d: h.driver(), restored: drivertest.Identity(restoredVMID)}

	create(t, h, w.d)
	h.runProgram("vzdump", "201", "--storage", "local")
	h.qm("start", "201")

	archives, _ := filepath.Glob(h.path("var/lib/vz/dump/*.vma"))
	if len(archives) != 1 {
		t.Fatalf("archives = %q, want one", archives)
	}
	w.archive = archives[0]
	w.remember()
	return w
}

func (w *restoreHost) remember() {
	w.config = w.read(w.configPath(201))
	w.volumes = w.images()
}

func (w *restoreHost) volid() string { return "local:backup/" + filepath.Base(w.archive) }

func (w *restoreHost) restore(ctx context.Context) error {
	restore := &homelabv1.VmRestore{Archive: w.volid(), Storages: []string{"local"}}
	_, err := w.d.RestoreArchive(ctx, &driverv1.RestoreArchiveRequest{Identity: w.restored, Restore: restore}, ignoreEvents)
	return err
}

// mustAttach leaves what d8e9ef2 leaves when it is killed during a restore of files.
func (w *restoreHost) mustAttach() {
	w.qm("create", "900", "--archive", w.volid(), "--storage", "local", "--unique", "1", "--smbios1", "uuid="+w.restored.GetUuid(), "--description",
		w.restored.GetMark())
	w.qm("set", "201", "--scsi20", "local:900/vm-900-disk-0.raw,backup=0", "--scsi21", "local:900/vm-900-disk-1.raw,backup=0")
}

// discard uses a new driver, as after a crash.
func (w *restoreHost) discard() error { return w.discardWith(w.driver()) }

func (w *restoreHost) discardWith(d *proxmox.Driver) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 20*time.Second)
	defer cancel()
	_, err := d.DiscardRestore(ctx, &driverv1.DiscardRestoreRequest{PluggedInto: drivertest.Identity(201), Identity: w.restored, Storage: "local"}, ignoreEvents)
	return err
}

// wantCleanDiscard checks that the host is then as it was before the test.
func (w *restoreHost) wantCleanDiscard() {
	w.t.Helper()
	w.wantCleanDiscardWith(w.driver())
}

func (w *restoreHost) wantCleanDiscardWith(d *proxmox.Driver) {
	w.t.Helper()
	if err := w.discardWith(d); err != nil {
		w.t.Fatalf("DiscardRestore: %v", err)
	}

	if got := w.read(w.configPath(restoredVMID)); got != "" {
		w.t.Errorf("configuration of the restored VM = %q, want none", got)
	}
	if got := w.read(w.configPath(201)); got != w.config {
		w.t.Errorf("configuration of VM 201 = %q, want %q", got, w.config)
	}
	if got := w.images(); !slices.Equal(got, w.volumes) {
		w.t.Errorf("images = %q, want %q", got, w.volumes)
	}
}

// images leaves out the files inside the disks, which the running guest changes.
func (w *restoreHost) images() []string {
	return slices.DeleteFunc(w.host.images(), func(name string) bool { return strings.Contains(name, disk.Tree("")+"/") })
}

// beginRestore returns when the restored VM has its volumes, and the unpacking is paused.
func (w *restoreHost) beginRestore() (result <-chan error) {
	w.t.Helper()
	w.pauseAt("restore unpacking")
	w.t.Cleanup(func() { w.pauseAt("") })

	ended := make(chan error, 1)
	go func() { ended <- w.restore(w.t.Context()) }()
	eventually(w.t, "the restored VM has its volumes", func() bool {
		records, _ := filepath.Glob(filepath.Join(w.lab, "state", "calls", "*.run"))
		return len(records) > 0 && slices.Contains(w.images(), "900/vm-900-disk-1.raw")
	})
	return ended
}

func TestSpareVMOfAReleaseIsUnpluggedAndRemoved(t *testing.T) {
	w := newRestoreHost(t)
	w.mustAttach()

	w.wantCleanDiscard()
	w.wantCleanDiscard()
}

func TestKilledUnpackingLeavesNothing(t *testing.T) {
	for _, point := range []string{"restore reserved", "restore unpacking"} {
		t.Run(point, func(t *testing.T) {
			w := newRestoreHost(t)
			w.killAt(point)

			if err := w.restore(t.Context()); err == nil || w.read(w.configPath(restoredVMID)) == "" {
				t.Fatalf("RestoreArchive = %v, want an error and a stub", err)
			}
			w.wantCleanDiscard()
		})
	}
}

func TestDiscardInterruptsTheUnpacking(t *testing.T) {
	w := newRestoreHost(t)

	// With its first program, a driver removes the output of the finished programs of its predecessor, which is normally dead.
	// Here the predecessor still reads that output, so the new driver must run its first program before qm ends.
	successor := w.driver()
	_, err := successor.ListArchives(t.Context(), &driverv1.ListArchivesRequest{Storage: "local", Vmids: []int32{201}})
	expect.NoError(t, "ListArchives", err)
	result := w.beginRestore()

	w.wantCleanDiscardWith(successor)

	expect.ErrorText(t, "RestoreArchive", <-result, "interrupted by signal")
}

func TestStorageThatFillsDuringTheUnpackingKeepsNothing(t *testing.T) {
	w := newRestoreHost(t)
	result := w.beginRestore()

	w.world(nil, "local").Fill()
	w.pauseAt("")

	if err := <-result; err == nil {
		t.Fatal("RestoreArchive: got no error, want one")
	}
	w.wantCleanDiscard()
}

func TestOtherVMWithTheSparesVMIDIsLeftAlone(t *testing.T) {
	w := newRestoreHost(t)
	w.qm("create", "900", "--name", "theirs", "--scsi0", "local:1")
	w.qm("set", "201", "--scsi20", "local:900/vm-900-disk-0.raw")
	w.remember()
	theirs := w.read(w.configPath(restoredVMID))

	if err := w.restore(t.Context()); err == nil {
		t.Error("RestoreArchive: got no error, want one")
	}
	if err := w.discard(); err != nil {
		t.Errorf("DiscardRestore: %v", err)
	}

	if got := w.read(w.configPath(restoredVMID)) + w.read(w.configPath(201)); got != theirs+w.config {
		t.Errorf("configurations = %q, want %q", got, theirs+w.config)
	}
	if got := w.images(); !slices.Equal(got, w.volumes) {
		t.Errorf("images = %q, want %q", got, w.volumes)
	}
}

func TestRunningSpareIsNotDestroyed(t *testing.T) {
	w := newRestoreHost(t)
	w.mustAttach()
	w.qm("start", "900")
	volumes := w.images()

	wantRefused(t, w.discard(), "still runs")

	if got := w.images(); !slices.Equal(got, volumes) {
		t.Errorf("images = %q, want %q", got, volumes)
	}
	w.qm("stop", "900")
	w.wantCleanDiscard()
}

// A guest must release the controller of a disk, which it cannot while it is paused.
func TestSpareStaysUntilPausedVMReleasesItsDisks(t *testing.T) {
	w := newRestoreHost(t)
	w.mustAttach()
	w.qm("suspend", "201")
	volumes := w.images()

	expect.ErrorText(t, "DiscardRestore", w.discard(), "still busy in guest")

	if got := w.images(); !slices.Equal(got, volumes) {
		t.Errorf("images = %q, want %q", got, volumes)
	}
	w.qm("resume", "201")
	w.wantCleanDiscard()
}

func TestRestoreDoesNotBeginWithoutTheSavedConfiguration(t *testing.T) {
	w := newRestoreHost(t)
	w.wrapProgram("pvesm", `[ "$1" != extractconfig ] || { echo "Input/output error" >&2; exit 5; }`)

	expect.ErrorText(t, "restore", w.restore(t.Context()), "Input/output error")
	expect.DeepEqual(t, "volumes", w.images(), w.volumes)
}
