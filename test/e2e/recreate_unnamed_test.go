//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

const hostDisk = "/dev/disk/by-id/ata-EXAMPLE_1"

// ownerDisks are the disks that the owner adds in Proxmox, with their devices in the guest.
var ownerDisks = []struct{ slot, value, device string }{
	{"sata0", "local-zfs:1", "/dev/sdb"},
	{"scsi30", hostDisk + ",backup=0", "/dev/sdc"},
	{"virtio1", "local-zfs:1,cache=writeback", "/dev/vdc"},
}

func TestRecreateReturnsUnnamedDisks(t *testing.T) {
	runInParallel(t)
	const guest = "k3s-2"
	l := newSteadyLab(t, options{})
	l.spec = l.firstGuests(2, 1)
	l.applyChanges(withTimeout("unwellAfter", "3s"))
	vm := l.identityOf(guest)
	lines := l.addOwnerDisks(guest)

	mustHaveDisks := func(l *lab) {
		l.t.Helper()
		expect.DeepEqual(l.t, "the lines of the disks", l.ownerDiskLines(guest), lines)
		for _, d := range ownerDisks {
			l.mustAnswer(guest, onMountedDisk(d.device, "cat /mnt/x/file"), d.slot)
		}
		l.mustHaveNoPlaceholder()
		l.mustBeHealthy(guestNames(2)...)
	}

	l.stage("a mount on VirtIO stops the recreation", func(l *lab) {
		l.mustAnswer(guest, "cp /etc/fstab /tmp/fstab && echo '/dev/vdc /mnt/x ext4 defaults 0 2' >>/etc/fstab && mount /mnt/x", "")
		r := l.hlctl("guests", "recreate", guest, "--destroy", guest, "--yes")
		if r.exit == 0 || !strings.Contains(inOneLine(r.stdout), "is mounted at /mnt/x") {
			l.t.Errorf("the recreation was not refused: %s", r)
		}
		l.mustAnswer(guest, "umount /mnt/x && cp /tmp/fstab /etc/fstab", "")
	})

	l.stage("a repair", func(l *lab) {
		l.mustChangeNothing(l.spec)
		l.fault("guest-stop", guest)
		l.converge(l.spec)
		vm.mustBeRecreated(l, guest, true)
		mustHaveDisks(l)
	})

	kills := killsAtSteps("controller", "step-done", "destroy detach create attach", []string{guest})
	kills = append(kills, interruption{"in qm disk move", guest, killInQM("driver", "disk move", nil)})
	for _, kill := range sample(kills, 2) {
		l.stage("lost records after "+kill.name, func(l *lab) {
			l.mustChangeNothing(l.spec)
			l.fault("guest-stop", guest)
			kill.apply(l, guest)
			l.loseStore()
			l.converge(l.spec)
			mustHaveDisks(l)
		})
	}
}

// addOwnerDisks gives a guest the ownerDisks, writes its slot onto each, and returns their lines.
func (l *lab) addOwnerDisks(guest string) []string {
	l.t.Helper()
	vm := l.identityOf(guest)
	file := l.host(vm.host, hostDisk)
	expect.NoError(l.t, "os.MkdirAll", os.MkdirAll(filepath.Dir(file), 0o755))
	expect.NoError(l.t, "os.WriteFile", os.WriteFile(file, nil, 0o600))
	expect.NoError(l.t, "os.Truncate", os.Truncate(file, 1<<30))

	l.mustDo(0, "guests", "stop", guest)
	l.qm(vm.host, "set", vm.vmid, "--delete", "scsi30")
	for _, d := range ownerDisks {
		l.qm(vm.host, "set", vm.vmid, "--"+d.slot, d.value)
	}
	l.mustDo(0, "guests", "start", guest)

	for _, d := range ownerDisks {
		l.mustAnswer(guest, "mkfs.ext4 -q "+d.device+" && "+onMountedDisk(d.device, "echo "+d.slot+" >/mnt/x/file"), "")
	}
	return l.ownerDiskLines(guest)
}

// ownerDiskLines returns the configuration of the ownerDisks, without the numbers that Proxmox gives to volumes.
func (l *lab) ownerDiskLines(guest string) (lines []string) {
	text := regexp.MustCompile(`-disk-\d+`).ReplaceAllString(l.confOf(guest).text, "")
	for _, d := range ownerDisks {
		lines = append(lines, regexp.MustCompile(`(?m)^`+d.slot+`: .*`).FindString(text))
	}
	return lines
}

// onMountedDisk returns a script that mounts a device at /mnt/x only for one command.
func onMountedDisk(device, command string) string {
	const script = "mkdir -p /mnt/x && cp /etc/fstab /tmp/fstab && echo '%s /mnt/x ext4 defaults 0 2' >>/etc/fstab && mount /mnt/x && %s && " +
		"umount /mnt/x && cp /tmp/fstab /etc/fstab"
	return fmt.Sprintf(script, device, command)
}
