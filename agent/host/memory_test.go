package host_test

import "testing"

func TestZFSCacheCountsOnlyWithPoolAndIsReclaimable(t *testing.T) {
	const files = "-- proc/meminfo --\nMemTotal: 16777216 kB\nMemAvailable: 1048576 kB\n-- proc/spl/kstat/zfs/arcstats --\nname type data\nc_min 4 1073741824\nc_max 4 8589934592\nsize 4 "
	for size, want := range map[string][2]int64{"2880": {1 << 30, 0}, "8589934592": {8 << 30, 8 << 30}} {
		if use := newTestHost(t, files+size).Observe(now).GetMemoryUse(); [2]int64{use.GetAvailableBytes(), use.GetZfsMaxBytes()} != want {
			t.Errorf("a cache of %s bytes: %v", size, use)
		}
	}
}
