package pve

import (
	"strings"
	"testing"
)

// TestCloudInitDriveIsACDOnEveryBus: a guest looks for it among the CD drives.
func TestCloudInitDriveIsACDOnEveryBus(t *testing.T) {
	for slot, device := range map[string]string{"ide2": "ide-cd,", "sata1": "ide-cd,", "scsi30": "scsi-cd,"} {
		w := newWorld(t)
		w.mustRun("qm", "create", "201", "--scsi0", "local:1", "--"+slot, "local:cloudinit")

		cmd := w.mustRun("qm", "showcmd", "201", "--pretty")
		for line := range strings.Lines(cmd) {
			if strings.Contains(line, "-device") && strings.Contains(line, "id="+slot) {
				w.wantContains(line, device)
			}
		}
		w.wantContains(cmd, device)
		w.wantContains(w.conf("201"), slot+": local:201/vm-201-cloudinit.qcow2,media=cdrom\n")
	}
}
