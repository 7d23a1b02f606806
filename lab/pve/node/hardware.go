package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// The files of a host's hardware. zpool and smartctl only print theirs, so any other output can be put there.
const (
	KernelLog      = "dev/kmsg"
	CPUTemperature = "sys/class/hwmon/hwmon0/temp1_input"
	PoolStatuses   = "var/lib/lab/zpool"    // a file for each pool
	DiskReports    = "var/lib/lab/smartctl" // a file for each disk
)

// PoolCondition is what is wrong with a ZFS pool.
type PoolCondition string

// The conditions.
const (
	PoolHealthy     PoolCondition = "off"
	PoolDegraded    PoolCondition = "degraded"
	PoolResilvering PoolCondition = "resilvering"
	PoolSuspended   PoolCondition = "suspended"
)

// installHardware gives the host a healthy disk, CPU and kernel log, and the pools of its storages.
func (h *Node) installHardware() error {
	if h.cfg.Own {
		return nil
	}

	errs := []error{
		h.PutFile(KernelLog, ""), h.SetDisk("sda", true), h.PutFile(CPUTemperature, "45000\n"),
		h.PutFile("sys/class/hwmon/hwmon0/name", "coretemp\n"), h.PutFile("sys/class/hwmon/hwmon0/temp1_crit", "100000\n"),
		replaceSymlink(h.cfg.Binary, h.Path("usr/sbin/zpool")), replaceSymlink(h.cfg.Binary, h.Path("usr/sbin/smartctl")),
	}
	for _, s := range h.cfg.Storages {
		if pool, _, _ := strings.Cut(s.Pool, "/"); s.Type == "zfspool" {
			errs = append(errs, h.SetPool(pool, PoolHealthy))
		}
	}
	return errors.Join(errs...)
}

// PutFile writes a file of the host, and its folder.
func (h *Node) PutFile(name, text string) error {
	if err := os.MkdirAll(filepath.Dir(h.Path(name)), 0o755); err != nil {
		return err
	}
	return ReplaceFile(h.Path(name), []byte(text), 0o644)
}

// SetDisk adds a disk that passes or fails its health check.
func (h *Node) SetDisk(name string, passes bool) error {
	report := fmt.Sprintf(`{"model_name": "Example Disk", "serial_number": "LAB-%s", "smart_status": {"passed": %t}}`, name, passes)
	return h.PutFile(filepath.Join(DiskReports, name), report+"\n")
}

// formatDiskStats returns /proc/diskstats. Each disk is always in use.
func (h *Node) formatDiskStats(uptime int64) string {
	disks, _ := os.ReadDir(h.Path(DiskReports)) // a host may have none
	var text strings.Builder
	for i, disk := range disks {
		fmt.Fprintf(&text, "8 %d %s 100 0 800 10 %d 0 %d 10 0 20 20\n", 16*i, disk.Name(), uptime, 8*uptime)
	}
	return text.String()
}

// PoolStateFile returns the file in which the kernel has the state of a pool.
func PoolStateFile(pool string) string { return filepath.Join("proc/spl/kstat/zfs", pool, "state") }

// SetPool puts a mirrored pool into a condition. It creates a missing pool.
func (h *Node) SetPool(pool string, condition PoolCondition) error {
	state := "ONLINE"
	disk := "ONLINE"
	scan := "none requested"
	switch condition {
	case PoolHealthy:
	case PoolDegraded, PoolSuspended:
		state = strings.ToUpper(string(condition))
		disk = "UNAVAIL"
	case PoolResilvering:
		scan = "resilver in progress since Mon Jan  4 12:00:00 2027"
	default:
		return fmt.Errorf("a pool is degraded, resilvering or suspended, not %q", condition)
	}

	const status = `  pool: %[1]s
 state: %[2]s
  scan: %[3]s
config:

	NAME        STATE     READ WRITE CKSUM
	%-10[1]s  %-8[2]s     0     0     0
	  mirror-0  %-8[2]s     0     0     0
	    sda3    ONLINE       0     0     0
	    sdc3    %-8[4]s     0     0     0

errors: No known data errors
`
	return errors.Join(h.PutFile(filepath.Join(PoolStatuses, pool), fmt.Sprintf(status, pool, state, scan, disk)), h.PutFile(PoolStateFile(pool), state+"\n"))
}
