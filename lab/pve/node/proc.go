package node

import (
	"crypto/sha256"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/pve/schema"
)

// UsedMemory returns what the host and its running VMs take, in bytes.
func (h *Node) UsedMemory() int64 {
	return min(BaseMemory(h.cfg.MemoryBytes)+h.runningMemory(), h.cfg.MemoryBytes)
}

// Kernel returns the version of the host's kernel.
func (h *Node) Kernel() string {
	if h.cfg.Kernel != "" {
		return h.cfg.Kernel
	}
	if strings.HasPrefix(h.cfg.PVEVersion, "8.") {
		return "6.8.12-11-pve"
	}
	return "6.17.2-1-pve"
}

func (h *Node) bootID() string {
	id := sha256.Sum256(fmt.Append(nil, h.dir, h.cfg.Boots))
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:16])
}

// BaseMemory returns what a host takes without guests.
func BaseMemory(total int64) int64 { return min(1<<30, total/4) }

// Uptime returns how long the host is up, in seconds. A clock that is wrong does not
// change it.
func (h *Node) Uptime(now time.Time) int64 {
	return int64(math.Max((now.Sub(h.cfg.Boot) - h.cfg.Faults.ClockSkew).Seconds(), 0))
}

// WriteProc writes the files of /proc that tell of the host itself.
func (h *Node) WriteProc(now time.Time) error {
	if h.cfg.Own {
		return nil
	}
	unlock, err := LockFile(h.OutsidePath(".proc.lock"))
	if err != nil {
		return err
	}
	defer unlock()
	if err := os.MkdirAll(h.Path("proc/sys/kernel/random"), 0o755); err != nil {
		return err
	}

	total := h.cfg.MemoryBytes
	available := max(total-BaseMemory(total)-h.runningMemory(), 0)
	kib := func(n int64) int64 { return n >> 10 }
	var stat, cpuinfo strings.Builder
	up := h.Uptime(now)
	line := func(name string, n int64) {
		fmt.Fprintf(&stat, "%s %d 0 %d %d %d 0 0 0 0 0\n", name, up*n, up*n, up*98*n, up*n/10)
	}
	line("cpu", int64(h.cfg.CPUs))

	vendor := "GenuineIntel"
	model := "Example CPU"
	virtualization := "vmx"
	if h.cfg.Faults.OtherCPU {
		vendor = "AuthenticAMD"
		model = "Other CPU"
		virtualization = "svm"
	}
	for i := range h.cfg.CPUs {
		line(fmt.Sprintf("cpu%d", i), 1)
		fmt.Fprintf(&cpuinfo, "processor\t: %d\nvendor_id\t: %s\nmodel name\t: %s\ncpu MHz\t\t: 2596.134\nphysical id\t: 0\nsiblings\t: %d\ncore id\t\t: %d\ncpu cores\t: %d\nflags\t\t: fpu vme %s cx16 lahf_lm popcnt ssse3 sse4_1 sse4_2 aes abm avx avx2 bmi1 bmi2 f16c fma movbe xsave hypervisor\n\n",
			i, vendor, model, h.cfg.CPUs, i, h.cfg.CPUs, virtualization)
	}
	fmt.Fprintf(&stat, "btime %d\nprocesses 4242\nprocs_running 1\nprocs_blocked 0\n", h.cfg.Boot.Add(h.cfg.Faults.ClockSkew).Unix())

	for name, text := range map[string]string{
		"meminfo": fmt.Sprintf("MemTotal:       %d kB\nMemFree:        %d kB\nMemAvailable:   %d kB\nBuffers:        0 kB\nCached:         0 kB\nSwapTotal:      0 kB\nSwapFree:       0 kB\n",
			kib(total), kib(available), kib(available)),
		"stat": stat.String(), "cpuinfo": cpuinfo.String(), "diskstats": h.formatDiskStats(up),
		"sys/kernel/random/boot_id": h.bootID() + "\n",

		"loadavg": "0.12 0.10 0.08 1/321 4242\n",
		"uptime":  fmt.Sprintf("%d.00 %d.00\n", up, up*int64(h.cfg.CPUs)),
		"version": fmt.Sprintf("Linux version %s (build@proxmox) #1 SMP PREEMPT_DYNAMIC\n", h.Kernel()),
	} {
		if err := ReplaceFile(h.Path("proc", name), []byte(text), 0o444); err != nil {
			return err
		}
	}
	return h.writeARC()
}

// writeARC writes the figures of ZFS's cache on a host with a pool. It has the installer's limit, and its least size.
func (h *Node) writeARC() error {
	if !slices.ContainsFunc(h.cfg.Storages, func(s StorageConfig) bool { return s.Type == "zfspool" }) {
		return nil
	}
	if err := os.MkdirAll(h.Path("proc/spl/kstat/zfs"), 0o755); err != nil {
		return err
	}
	text := fmt.Sprintf("name type data\nc_min 4 %d\nc_max 4 %d\nsize 4 %[1]d\n", h.cfg.MemoryBytes/32, h.cfg.MemoryBytes/10)
	return ReplaceFile(h.Path("proc/spl/kstat/zfs/arcstats"), []byte(text), 0o444)
}

// runningMemory returns what the running VMs were given and the containers use, in bytes.
func (h *Node) runningMemory() int64 {
	ids, err := h.Guests()
	if err != nil {
		return 0
	}
	var sum int64
	for _, ct := range h.cfg.Containers {
		sum += ct.UsedBytes
	}
	for _, vmid := range ids {
		if pid := h.RunningPID(vmid); pid != 0 {
			sum += schema.IntOr(optionValue(argvOf(pid), "-m"), 0) << 20
		}
	}
	return sum
}
