package k3s

import (
	"strings"
	"testing"
)

func TestTheLeastFreeSpaceCounts(t *testing.T) {
	const df = "@@hl begin room\nFilesystem     1024-blocks    Used Available Capacity Mounted on\n/dev/sda1         20134592 9000000  10101296      48% /\n/dev/mapper/vg-k3s   9000000 8000000   1000000      89% /var/lib/rancher\n\n@@hl end room 0\n"
	for exit, missing := range map[string]bool{"0": false, "22": true, "127": false} {
		r, err := ParseDiskSpace([]byte(df + "@@hl begin release\n\n@@hl end release " + exit + "\n"))
		if want := (DiskSpace{Free: 1000000 << 10, At: "/var/lib/rancher", Missing: missing}); err != nil || r != want {
			t.Errorf("exit %s: %+v, %v", exit, r, err)
		}
	}
	if r, err := ParseDiskSpace([]byte(df)); err != nil || r.Missing {
		t.Errorf("nothing is downloaded: %+v, %v", r, err)
	}
	if _, err := ParseDiskSpace([]byte("@@hl begin room\ndf: /var/lib/rancher/k3s: No such file or directory\n\n@@hl end room 1\n")); err == nil || !strings.Contains(err.Error(), "No such file") {
		t.Errorf("unknown: %v", err)
	}
}
