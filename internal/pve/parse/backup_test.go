package parse_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/test/expect"
)

// The files are outputs of Proxmox VE 9.2. An older VM and a container had the guest's VMID, and scsi2 has backup=0.
func TestBackupsOfRealProxmox(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("testdata/backups/" + name)
		expect.NoError(t, "ReadFile", err)
		return string(text)
	}

	unusable := `[{"subtype":"qemu","size":1},{"subtype":"qemu","size":9,"verification":{"state":"failed"}},`
	backups, err := parse.VMBackups(unusable + read("list.json")[1:])
	expect.NoError(t, "VMBackups", err)
	expect.Equal(t, "usable backups", len(backups), 2)
	expect.Equal(t, "newest", backups[0], parse.ListedBackup{
		Volid: "backups:backup/vzdump-qemu-201-2027_01_01-13_58_35.vma.zst", VMID: 201, Subtype: "qemu", Began: 1798811915, Size: 3147836, Protected: 1,
	})

	expect.DeepEqual(t, "disks", parse.SavedDisks(read("guest.conf")), map[string]string{"scsi0": "vms", "scsi1": "vms"})
	expect.Contains(t, parse.VM([]byte(read("guest.conf"))).Mark(), "hl1:homelab:k3s-1:1:")
	expect.Contains(t, parse.VM([]byte(read("older.conf"))).UUID(), "11111111-")
}

func TestHostAccessNamesWhatReachesBeyondTheVM(t *testing.T) {
	harmless := []string{
		"serial0: socket", "usb1: spice,usb3=1", "scsi0: local-lvm:vm-200-disk-0,size=8G", "ide2: none,media=cdrom", "ide0: local:iso/a.iso,media=cdrom",
		"ide1: local:200/vm-200-cloudinit.qcow2,media=cdrom", "#args%3A -S", "[PENDING]",
	}
	reaching := []string{
		"args: -S", "hookscript: nas:snippets/a", "hostpci0: 00:02", "usb0: host=1-2", "serial1: /dev/ttyS0", "parallel0: /dev/parport0", "virtiofs0: share",
		"scsi1: local-lvm:vm-100-disk-0", "sata0: /dev/sda", "ide3: local-lvm:vm-100-disk-0,media=cdrom", "sata1: cdrom,media=cdrom", "unused0: local-lvm:vm-100-disk-1",
	}

	got := parse.HostAccess(strings.Join(slices.Concat(harmless, reaching), "\n"), func(d parse.Drive) bool { return d.Slot == "scsi0" })
	expect.Equal(t, "HostAccess", strings.Join(got, "\n"), strings.Join(reaching, "\n"))
}

func TestRestoreProgress(t *testing.T) {
	bytes, percent, _ := parse.RestoreProgress("progress 45% (read 1932787712 bytes, duration 9 sec)")
	expect.Equal(t, "bytes", bytes, 1932787712)
	expect.Equal(t, "percent", percent, 45)
}

func TestOnlyWrongOrMissingBytesProveDamage(t *testing.T) {
	const short = "vma: restore failed - short vma extent (2738688 < 3801600)"
	for _, c := range []struct{ volid, output, want string }{
		{"nas:backup/a.vma.zst", "a.vma.zst : Decoding error (36) : Data corruption detected\n" + short, "Decoding error"},
		{"nas:backup/a.vma.zst", "a.vma.zst : Read error (39) : premature end\n" + short, "premature end"},
		{"nas:backup/a.vma", short, "short vma extent"},
		{"nas:backup/a.vma.zst", "zstd: error 37 : Read error\n" + short, ""},
		{"nas:backup/a.vma", "vma: restore failed - blk_pwrite to  failed (-28)", ""},
	} {
		expect.Equal(t, c.output, parse.Damage(c.volid, c.output), c.want)
	}
}
