package parse

import (
	"regexp"
	"slices"
	"strings"
)

// StoragesInUse returns the storages of the attached disks of a VM or a container, sorted.
func (c *Config) StoragesInUse() (all []string) {
	add := func(slot, volid string) {
		if Storage(volid) != "" && !strings.HasPrefix(slot, "unused") {
			all = append(all, Storage(volid))
		}
	}

	for _, d := range c.Main.Drives() {
		if !d.CDROM {
			add(d.Slot, d.Volid)
		}
	}

	for key, value := range c.Main.Keys {
		if !mountKey.MatchString(key) {
			continue
		}
		volume := Options(value, "volume")["volume"]
		if below, bound := strings.CutPrefix(volume, "/mnt/pve/"); bound {
			storage, _, _ := strings.Cut(below, "/")
			all = append(all, storage)
		}
		add(key, volume)
	}

	slices.Sort(all)
	return slices.Compact(all)
}

// UpSeconds returns how long Proxmox waits after it has started a VM or a container at boot.
func (c *Config) UpSeconds() int32 {
	return parseInt32(Options(c.Main.Keys["startup"], "order")["up"], 0)
}

var onbootDelay = regexp.MustCompile(`(?m)^startall-onboot-delay:\s*(\d+)`)

// OnbootDelay returns the seconds that a node's configuration puts before the start of the first VM.
func OnbootDelay(text []byte) int32 {
	if m := onbootDelay.FindSubmatch(text); m != nil {
		return parseInt32(string(m[1]), 0)
	}
	return 0
}
