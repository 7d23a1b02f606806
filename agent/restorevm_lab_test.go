package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/lab/disk"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/test/expect"
)

const restoreVMStep = homelabv1.Action_ACTION_RESTORE_VM

// lossLab has lost VM 201, of which it has a backup.
type lossLab struct {
	*lab
	restore *homelabv1.VmRestore
}

func newLossLab(t *testing.T, settings ...string) lossLab {
	t.Helper()
	t.Parallel()
	l := lossLab{lab: newLab(t, 1)}
	l.mustRun(1, fetchStep)
	l.mustRun(1, createStep)
	l.runOnHost(append([]string{"qm", "set", "201", "--onboot", "1"}, settings...)...)
	l.runOnHost("vzdump", "201", "--storage", "local")
	l.runOnHost("qm", "set", "201", "--protection", "0")
	l.runOnHost("qm", "destroy", "201")

	a := l.newestArchive()
	l.restore = &homelabv1.VmRestore{Archive: a.GetVolid(), Mark: a.GetMark(), HostAccess: a.GetHostAccess(), Storages: []string{"local"}}
	return l
}

func (l lossLab) runOnHost(argv ...string) {
	l.t.Helper()
	h, err := pve.Open(filepath.Join(l.dir, "hosts/pve1"))
	expect.NoError(l.t, "Open", err)
	var out strings.Builder
	if code := h.Run(l.t.Context(), argv, strings.NewReader(""), &out, &out); code != 0 {
		l.t.Fatalf("%q: exit %d: %s", argv, code, out.String())
	}
}

// newestArchive lists the backups without knowing a VMID.
func (l lossLab) newestArchive() *homelabv1.Archive {
	l.t.Helper()
	resp, err := l.agents[0].ListArchives(l.t.Context(), &agentv1.ListArchivesRequest{Storage: "local", NewestOfAll: true})
	if err != nil || len(resp.GetArchives()) != 1 {
		l.t.Fatalf("ListArchives = %v, %v, want one archive", resp, err)
	}
	return resp.GetArchives()[0]
}

func (l lossLab) restoreVM() error {
	l.run++
	_, err := l.runStep(1, restoreVMStep, func(r *agentv1.RunRequest) { r.Step.VmRestore = l.restore })
	return err
}

func (l lossLab) config() string {
	text, _ := os.ReadFile(filepath.Join(l.dir, "hosts/pve1/root/etc/pve/qemu-server/201.conf"))
	return string(text)
}

func TestLostVMIsRestoredOnceAndItsArchiveProtected(t *testing.T) {
	l := newLossLab(t, "--usb0", "host=1a86:7523")
	expect.Equal(t, "access to the host", strings.Join(l.restore.GetHostAccess(), "; "), "usb0: host=1a86:7523")
	l.restore.StaysOff = true

	expect.NoError(t, "restore", l.restoreVM())
	restored := l.config()
	expect.Contains(t, restored, l.guest(1).GetIdentity().GetUuid(), "onboot: 0")
	expect.NoError(t, "second restore", l.restoreVM())
	expect.Equal(t, "configuration", l.config(), restored)
	expect.Absent(t, restored, l.newestArchive().GetVmgenid())
}

func TestKilledRestoreLeavesNothingButACompleteVM(t *testing.T) {
	for point, stays := range map[string]bool{"restore reserved": false, "restore unpacking": false, "restore done": true} {
		t.Run(point, func(t *testing.T) {
			l := newLossLab(t)
			before := l.inventory()
			l.killAt(point)

			if l.restoreVM() == nil {
				t.Fatal("restore: got no error, want one")
			}
			expect.Equal(t, "more files than before", len(l.inventory()) > len(before), stays)
			expect.NoError(t, "second restore", l.restoreVM())
			expect.Contains(t, l.config(), "scsi0: local:201/vm-201-disk-0")
		})
	}
}

func TestArchiveThatChangedAfterThePlanLeavesNoVM(t *testing.T) {
	l := newLossLab(t, "--protection", "1")
	before := l.inventory()
	archives, _ := filepath.Glob(filepath.Join(l.dir, "hosts/pve1/root/var/lib/vz/dump/*.vma"))
	saved := filepath.Join(disk.Tree(archives[0]), "qemu-server.conf")
	text, err := os.ReadFile(saved)
	expect.NoError(t, "ReadFile", err)
	expect.NoError(t, "WriteFile", os.WriteFile(saved, append([]byte("args: -S\n"), text...), 0o600))

	expect.ErrorText(t, "restore", l.restoreVM(), "other settings than the plan has checked")
	expect.Equal(t, "files", strings.Join(l.inventory(), " "), strings.Join(before, " "))
}

func TestRestoreLeavesAnotherVMWithItsVMIDAlone(t *testing.T) {
	l := newLossLab(t)
	l.runOnHost("qm", "create", "201", "--scsi0", "local:1")
	theirs := l.config()

	expect.ErrorText(t, "restore", l.restoreVM(), "201")
	expect.Equal(t, "configuration", l.config(), theirs)
}

func TestDamagedArchiveIsToldApartAndLeavesNoVM(t *testing.T) {
	l := newLossLab(t)
	l.runOnHost("qm", "create", "201", "--scsi0", "local:1")
	l.runOnHost("vzdump", "201", "--storage", "local", "--compress", "zstd")
	l.runOnHost("qm", "destroy", "201")
	files, _ := filepath.Glob(filepath.Join(l.dir, "hosts/pve1/root/var/lib/vz/dump/*.zst"))
	info, err := os.Stat(files[0])
	expect.NoError(t, "Stat", err)
	expect.NoError(t, "Truncate", os.Truncate(files[0], info.Size()-10))
	l.restore.Archive = "local:backup/" + filepath.Base(files[0])

	expect.Error(t, l.restoreVM(), errdefs.ErrDamaged, "premature end")

	expect.Absent(t, strings.Join(l.inventory(), " "), "201.conf", "vm-201-")
}
