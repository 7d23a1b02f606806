package vm

import (
	"os/exec"
	"testing"

	"github.com/homeiac/homelab/internal/sh"
)

func TestARootInABtrfsSubvolumeGrows(t *testing.T) {
	const guest = `readlink() { echo /dev/sda; }
test() { :; }
findmnt() { case $1 in *v*) echo /dev/sda3 / btrfs ;; *) echo '/dev/sda3[/root] / btrfs' ;; esac; }
growpart() { echo growpart "$@" >&2; }
btrfs() { echo btrfs "$@" >&2; }
`
	out, err := exec.CommandContext(t.Context(), "sh", "-c", guest+sh.WithArgs(growScript, "scsi0")).CombinedOutput()
	if want := "growpart /dev/sda 3\nbtrfs filesystem resize max /\n"; err != nil || string(out) != want {
		t.Errorf("%q, %v; want %q", out, err, want)
	}
}
