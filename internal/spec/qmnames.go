package spec

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/internal/text/human"
)

// An optionSet describes the options of a VM, a disk or a NIC.
type optionSet struct {
	owned []ownOption
	// known lists the other names in qemu-server (QemuServer.pm, Drive.pm, Network.pm). A newer Proxmox
	// may have more, so an unknown name is only a warning.
	known []string
	words map[string][]string // the values of the options that take one of a few words
	part  bool                // a value must not contain a comma, which would start another setting
}

var (
	vmOptions = optionSet{owned: ownVM, known: strings.Fields(`acpi affinity allow-ksm amd-sev arch args audio0 autostart balloon
		cdrom cpu cpulimit cpuunits freeze freeze-fs-on-backup hotplug hugepages intel-tdx ivshmem keephugepages keyboard kvm localtime
		migrate_downtime migrate_speed numa numa0 ostype parallel0 pool protection reboot rng0 serial0 shares smp spice_enhancements
		startdate tablet tdf tpmstate0 vga virtiofs0 vmstatestorage watchdog`)}
	diskOptions = optionSet{owned: ownDisk, part: true, known: strings.Fields(`aio cache detect_zeroes discard iothread product queues
		replicate rerror ro scsiblock serial shared snapshot ssd vendor werror wwn
		bps bps_rd bps_wr bps_max_length bps_rd_length bps_wr_length bps_rd_max_length bps_wr_max_length
		mbps mbps_rd mbps_wr mbps_max mbps_rd_max mbps_wr_max iops iops_rd iops_wr iops_max iops_rd_max iops_wr_max
		iops_max_length iops_rd_length iops_wr_length iops_rd_max_length iops_wr_max_length model`),
		words: map[string][]string{
			"aio": {"native", "threads", "io_uring"}, "cache": {"none", "writethrough", "writeback", "unsafe", "directsync"},
			"discard": {"on", "ignore"}, "rerror": {"ignore", "report", "stop"}, "werror": {"enospc", "ignore", "report", "stop"},
		}}
	nicOptions = optionSet{owned: ownNIC, part: true, known: strings.Fields("firewall host-tunnel link_down queues rate trunks")}
)

var numberedOption = regexp.MustCompile(`^(numa|parallel|serial|virtiofs)\d+$`)

// qmValue returns an option's value as qm takes it. It warns of a name or a word that qm lacks.
func qmValue(r *reader, set optionSet, key, n *yaml.Node, at string) string {
	name := key.Value
	value := proxmoxValue(n, n.Value)
	if on, isBool := parseBool(value); isBool && name == "discard" && set.words[name] != nil {
		return map[bool]string{true: "on", false: "ignore"}[on]
	}

	if !slices.Contains(set.known, numberedOption.ReplaceAllString(name, "${1}0")) {
		near := name
		if i := slices.IndexFunc(set.known, func(k string) bool { return strings.HasPrefix(k, name) }); i >= 0 {
			near = set.known[i]
		}
		r.warn(key, at, "is not a known qm option, so apply fails unless your Proxmox version supports it%s", cmp.Or(didYouMean(near, set.known), didYouMean(name, set.known)))
	}
	if words := set.words[name]; words != nil && !slices.Contains(words, value) {
		r.warn(n, at, "qm refuses %s: write %s", showValue(n.Value), human.Either(words))
	}
	return value
}

// checkBalloon warns of a minimum of memory that is above the guest's memory.
func (c *guestChecker) checkBalloon(e guestEntry) {
	g := e.guest
	if mib := g.BalloonMiB(); g.Memory.Bytes > 0 && mib > g.Memory.Bytes>>20 {
		c.warn(e.nodeAt("options", "memory"), joinPath(e.path, "options.balloon"), "qm refuses %d MiB, which is more than memory (%s): write at most %d", mib, g.Memory, g.Memory.Bytes>>20)
	}
}

// BalloonMiB returns the least memory that ballooning leaves the guest, or 0 if its options set none.
func (g *Guest) BalloonMiB() int64 {
	if text := g.Options["balloon"]; text != "" {
		if mib, err := strconv.ParseInt(text, 10, 64); err == nil {
			return mib
		}
	}
	return 0
}
