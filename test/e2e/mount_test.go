//go:build e2e

package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

// A data disk is formatted once, and keeps its files through all that happens to its guest. k3s never runs without it.
func TestMountOfADataDiskPrecedesK3s(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	const guest = "k3s-2"
	with := func(disks ...doc) string {
		return l.withShortTimeouts(l.spec, func(d doc) {
			at(d, "guests", guest)["dataDisks"] = disks
			at(d, "guests", guest)["cloudInit"] = doc{"bootcmd": []string{"touch /run/booted"}, "runcmd": []string{"echo run >>/var/lib/longhorn/log"}}
		})
	}
	longhorn := doc{"slot": "scsi1", "size": "1GiB", "mount": "/var/lib/longhorn"}
	photos := doc{"slot": "scsi2", "size": "1GiB", "mount": "/srv/photos"}

	spec := with(longhorn)
	l.mustReport(l.mustApply(spec, 0), "mount scsi1 at /var/lib/longhorn (existing data is preserved)")
	l.inGuest(guest, "echo replica >/var/lib/longhorn/data && mkdir /srv/photos && echo family >/srv/photos/1")
	l.mustChangeNothing(spec)

	// A new disk in the running guest gets the files of its folder.
	spec = with(longhorn, photos)
	l.mustReport(l.mustApply(spec, 0), "copies the files in /srv/photos to scsi2", "moved the files of /srv/photos onto scsi2")

	for _, command := range []string{"guests recreate k3s-2 --destroy k3s-2", "guests undo k3s-2"} {
		l.mustDo(0, strings.Fields(command)...)
		l.mustAnswer(guest, "cat /var/lib/longhorn/data /srv/photos/1", "replica\nfamily")
		l.mustAnswer(guest, "cat /run/booted /var/lib/longhorn/log", "run\nrun")
		l.mustChangeNothing(spec)
	}

	// The disk is damaged. The guest boots, but its k3s does not start, and nothing is formatted or recreated.
	signature := l.dataFile(guest) + ".fs/type"
	write := func(text string) {
		t.Helper()
		expect.NoError(t, "os.WriteFile", os.WriteFile(signature, []byte(text), 0o644))
	}

	write("crypto_LUKS")
	l.qm("pve2", "reboot", "202")
	l.awaitStatus("Data disk scsi1 of k3s-2 is not mounted at /var/lib/longhorn")
	l.mustAnswer(guest, "systemctl is-active k3s-agent; ls /var/lib/longhorn", "activating")
	l.mustReport(l.mustApply(spec, 3), `the disk contains "crypto_LUKS"`)

	write("ext4")
	l.mustApply(spec, 0)
	l.mustBeHealthy(guestNames(2)...)

	// One disk leaves, and the other one gets another folder.
	photos["mount"] = "/srv/family"
	spec = with(photos)
	l.mustApply(spec, 0)
	l.mustAnswer(guest, "cat /srv/family/1; grep -c x-homelab /etc/fstab; ls /srv/photos", "family\n1")
	l.mustChangeNothing(spec)
}
