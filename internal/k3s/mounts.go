package k3s

import (
	_ "embed"
	"strings"

	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/sys/sh"
)

//go:embed scripts/mounts.sh
var mountsSh string

var mountsCheck = sh.WithArgs(mountsSh, diskslot.MountMark)

// A Mount is a line that an agent has written into a guest's /etc/fstab. k3s does not start while it is not mounted.
type Mount struct {
	Slot, Path string
	Mounted    bool
}

func readMounts(sections map[string]Section) Reading[[]Mount] {
	text, reason := readSection(sections, "mounts", 0)
	if reason != "" {
		return unknown[[]Mount](reason)
	}

	var all []Mount
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) != 3 {
			continue
		}
		switch slot, ok := diskslot.OfDevice(f[0]); {
		case !ok || !diskslot.MountPath.MatchString(f[1]):
		case f[2] == "0", f[2] == "1", f[2] == "32": // 1 is a missing folder, and no mount before util-linux 2.37
			all = append(all, Mount{Slot: slot, Path: f[1], Mounted: f[2] == "0"})
		default:
			return unknown[[]Mount]("mounts: mountpoint exited with code " + f[2])
		}
	}
	return known(all)
}
