package host

import (
	"strconv"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// emptyCache is more than ZFS's cache holds without a pool. Proxmox loads the module on every host.
const emptyCache = 1 << 20

// memory returns the host's memory in bytes, and its use apart from that of the guests. What cannot be read is 0.
func (h *Host) memory() (total int64, use *homelabv1.MemoryUse) {
	kib := h.readColumn("proc/meminfo", 1)
	use = &homelabv1.MemoryUse{AvailableBytes: kib["MemAvailable:"] << 10}
	if use.GetAvailableBytes() > 0 { // VMs can have the free huge pages, which the kernel counts as used
		use.AvailableBytes += kib["HugePages_Free:"] * kib["Hugepagesize:"] << 10
	}
	if cache := h.readColumn("proc/spl/kstat/zfs/arcstats", 2); cache["size"] > emptyCache {
		use.ZfsMinBytes = cache["c_min"]
		use.ZfsMaxBytes = cache["c_max"]
		use.AvailableBytes += max(cache["size"]-cache["c_min"], 0) // the kernel counts that as used too
	}
	return kib["MemTotal:"] << 10, use
}

// readColumn returns a column of a table, by the first word of each line.
func (h *Host) readColumn(file string, column int) map[string]int64 {
	all := map[string]int64{}
	for line := range h.lines(file) {
		if f := strings.Fields(line); len(f) > column {
			all[f[0]], _ = strconv.ParseInt(f[column], 10, 64)
		}
	}
	return all
}
