package proxmox_test

import (
	"path/filepath"
	"strings"
	"testing"

	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/test/expect"
)

func TestBackUpSavesOnlyOurVMAndPrunesNothing(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	d := h.driver()
	h.createForeignVM()
	h.runProgram("pvesm", "set", "local", "--prune-backups", "keep-last=1")
	h.write("var/lib/vz/dump/vzdump-qemu-201-2020_01_01-00_00_00.vma.zst", "name: mine\n")
	h.write("etc/pve/jobs.cfg", "vzdump: ours\n\tschedule 21:00\n\tall 1\n\tcompress zstd\n\tbwlimit 1000\n\tprune-backups keep-last=1\n")
	backUp := func(storage string) error {
		_, err := d.BackUp(t.Context(), &driverv1.BackUpRequest{Identity: adoptee(), Storage: storage, Job: "ours", NotesTemplate: "{{vmid}} by hand"}, ignoreEvents)
		return err
	}

	wantRefused(t, backUp("local"), "is not guest")

	expect.NoError(t, "Adopt", adopt(t, d))
	wantRefused(t, backUp("gone"), "storage 'gone' does not exist")
	expect.NoError(t, "BackUp", backUp("local"))
	archives, _ := filepath.Glob(h.path("var/lib/vz/dump/*.vma.zst"))
	expect.Equal(t, "archives", len(archives), 2)
	expect.Contains(t, strings.Join(h.calls(), "\n"), "--bwlimit 1000")

	remove := func() error {
		return d.DeleteArchive(t.Context(), &driverv1.DeleteArchiveRequest{Archive: "local:backup/" + filepath.Base(archives[1])}, ignoreEvents)
	}
	expect.NoError(t, "DeleteArchive", remove())
	left, _ := filepath.Glob(h.path("var/lib/vz/dump/*"))
	expect.DeepEqual(t, "files", left, archives[:1])
}
