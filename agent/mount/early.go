package mount

import (
	_ "embed"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/guestos/cloudinit"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/sys/sh"
)

//go:embed early.sh
var earlyScript string

// EarlyScript returns the script that mounts data disks before the packages and commands of the user's cloudInit, or "" if
// there is nothing to mount. folders is by slot. Apply still follows the boot, and adopts the script's lines in /etc/fstab.
func EarlyScript(folders map[string]string, custom *cloudinit.Config) string {
	if custom == nil || custom.MayFormatDisks() {
		return ""
	}

	var pairs []string
	for _, slot := range slices.Sorted(maps.Keys(folders)) {
		folder := folders[slot]
		if diskslot.IsData(slot) && !wouldHide(custom, folder) {
			pairs = append(pairs, diskslot.Device(slot)+":"+folder)
		}
	}
	if len(pairs) == 0 {
		return ""
	}

	script := fmt.Sprintf("inspect() (\n%s)\nattach() (\n%s)\n%s", inspectScript, mountScript, earlyScript)
	constants := []string{zeroEnds, strings.Join(fileSystems, "|"), orderOptions}
	return sh.WithArgs(script, slices.Concat(constants, pairs)...)
}

// wouldHide reports whether cloud-init mounts something above the folder, which it does after bootcmd.
func wouldHide(custom *cloudinit.Config, folder string) bool {
	for _, other := range custom.Mounts() {
		if isWithin(folder, other) {
			return true
		}
	}
	return false
}
