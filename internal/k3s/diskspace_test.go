package k3s

import (
	"strings"
	"testing"
)

func TestLeastFreeSpaceCounts(t *testing.T) {
	const df = "@@hl begin room\nFilesystem     1024-blocks    Used Available Capacity Mounted on\n/dev/sda1         20134592 9000000  10101296      48% /\n/dev/mapper/vg-k3s   9000000 8000000   1000000      89% /var/lib/rancher\n\n@@hl end room 0\n"
	for exit, missing := range map[string]bool{"0": false, "22": true, "127": false} {
		r, err := ParseDiskSpace([]byte(df + "@@hl begin release\n\n@@hl end release " + exit + "\n"))
		if err != nil {
			t.Fatalf("exit %s: ParseDiskSpace: %v", exit, err)
		}
		if want := (DiskSpace{Free: 1000000 << 10, MountPoint: "/var/lib/rancher", Missing: missing}); r != want {
			t.Errorf("exit %s: space = %+v, want %+v", exit, r, want)
		}
	}

	r, err := ParseDiskSpace([]byte(df))
	if err != nil {
		t.Fatalf("ParseDiskSpace: %v", err)
	}
	if r.Missing {
		t.Error("the release counts as missing, although nothing is downloaded")
	}

	if _, err := ParseDiskSpace([]byte("@@hl begin room\ndf: /var/lib/rancher/k3s: No such file or directory\n\n@@hl end room 1\n")); err == nil || !strings.Contains(err.Error(), "No such file") {
		t.Errorf("ParseDiskSpace = %v, want the error of df", err)
	}
}
