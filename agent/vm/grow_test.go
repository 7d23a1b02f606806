package vm

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/sys/sh"
)

func TestRootInBtrfsSubvolumeGrows(t *testing.T) {
	const guest = `readlink() { echo /dev/sda; }
test() { :; }
findmnt() { case $1 in *v*) echo /dev/sda3 / btrfs ;; *) echo '/dev/sda3[/root] / btrfs' ;; esac; }
growpart() { echo growpart "$@" >&2; }
btrfs() { echo btrfs "$@" >&2; }
`
	out, err := exec.CommandContext(t.Context(), "sh", "-c", guest+sh.WithArgs(growScript, "scsi0")).CombinedOutput()
	want := "growpart /dev/sda 3\nbtrfs filesystem resize max /\n"
	if err != nil {
		t.Fatalf("run the script: %v\n%s", err, out)
	}
	if string(out) != want {
		t.Errorf("output = %q, want %q", string(out), want)
	}
}

func TestRootOnLVMIsReportedAsNotGrown(t *testing.T) {
	const guest = `readlink() { echo /dev/sda; }
test() { :; }
findmnt() { echo /dev/sda2 /boot ext4; echo /dev/mapper/vg-root / ext4; }
growpart() { :; }
resize2fs() { :; }
`
	out, err := exec.CommandContext(t.Context(), "sh", "-c", guest+sh.WithArgs(growScript, "scsi0")).CombinedOutput()
	if err == nil {
		t.Error("script: got no error, want one")
	}
	if want := "lvextend -r -l +100%FREE /dev/mapper/vg-root"; !strings.Contains(string(out), want) {
		t.Errorf("output = %q, want it to contain %q", string(out), want)
	}
}
