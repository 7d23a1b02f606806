package health

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

const (
	// faultLasts is how long a line counts.
	faultLasts = 24 * time.Hour
	// maxReads limits a round, because a failing device can log without a pause.
	maxReads = 20_000
	// maxRecord is the size of the kernel's longest record.
	maxRecord = 8192

	diskFault = homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_DISK
	oomFault  = homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_OOM
	nicFault  = homelabv1.KernelFaultKind_KERNEL_FAULT_KIND_NIC
)

// faultLines match the lines about a device, which is their group.
var faultLines = []struct {
	kind    homelabv1.KernelFaultKind
	pattern *regexp.Regexp
}{
	{diskFault, regexp.MustCompile(`error, dev (sd[a-z]+\d*|nvme\w+), .*\bop 0x[01]\b`)}, // a read or a write, and not a refused discard
	{diskFault, regexp.MustCompile(`EXT4-fs error \(device ([\w-]+)\)`)},
	{nicFault, regexp.MustCompile(`NETDEV WATCHDOG: ([\w.-]+) \(`)}, // older kernels
	{nicFault, regexp.MustCompile(`([\w.:-]+): (?:NETDEV WATCHDOG|Detected [\w ]*Unit Hang)`)},
}

var (
	// oomLine does not match the kill in a cgroup that has reached its own limit.
	oomLine   = regexp.MustCompile(`^Out of memory[^:]*: Killed`)
	oomVictim = regexp.MustCompile(`task_memcg=/(?:qemu\.slice|lxc)/(\d+)`)
)

// kernelLog follows /dev/kmsg, which also works when the system disk does not.
type kernelLog struct {
	fd     int
	isOpen bool
	rest   string // an incomplete line
	victim string // the VMID in the line that precedes an OOM kill
	seen   []loggedFault
}

type loggedFault struct {
	kind   homelabv1.KernelFaultKind
	device string
	count  int64
	last   time.Duration // since the boot
}

// read counts the new lines, and forgets the faults that are over. It never waits.
func (k *kernelLog) read(path string, uptime time.Duration) {
	isBacklog := !k.isOpen
	if isBacklog {
		fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0) // an os.File would wait for the next line
		if err != nil {
			return
		}
		k.fd = fd
		k.isOpen = true
	}

	for record := range strings.Lines(k.readLines()) {
		header, message, _ := strings.Cut(record, ";")
		fields := strings.Split(header, ",") // priority, sequence, microseconds since the boot, flags
		if len(fields) < 4 || strings.HasPrefix(record, " ") {
			continue
		}

		at := uptime // the log's own clock drifts
		if micros, err := strconv.ParseInt(fields[2], 10, 64); err == nil && isBacklog {
			at = time.Duration(micros) * time.Microsecond
		}
		k.countLine(message, at)
	}
	k.seen = slices.DeleteFunc(k.seen, func(f loggedFault) bool { return uptime-f.last >= faultLasts })
}

// readLines returns the complete lines that are new.
func (k *kernelLog) readLines() string {
	text := []byte(k.rest)
	buffer := make([]byte, maxRecord)
	for range maxReads {
		n, err := unix.Read(k.fd, buffer)
		if errors.Is(err, unix.EPIPE) { // the kernel has overwritten records
			continue
		}
		if n <= 0 {
			break
		}
		text = append(text, buffer[:n]...)
	}

	lines, rest, isComplete := strings.CutLast(string(text), "\n")
	if !isComplete {
		k.rest = lines
		return ""
	}
	k.rest = strings.Clone(rest)
	return lines
}

func (k *kernelLog) countLine(message string, at time.Duration) {
	switch {
	case strings.HasPrefix(message, "oom-kill:"):
		k.victim = ""
		if vmid := oomVictim.FindStringSubmatch(message); vmid != nil {
			k.victim = vmid[1]
		}
		return
	case oomLine.MatchString(message):
		k.count(oomFault, k.victim, at)
		return
	}

	for _, line := range faultLines {
		if device := line.pattern.FindStringSubmatch(message); device != nil {
			k.count(line.kind, device[1], at)
			return
		}
	}
}

func (k *kernelLog) count(kind homelabv1.KernelFaultKind, device string, at time.Duration) {
	i := slices.IndexFunc(k.seen, func(f loggedFault) bool { return f.kind == kind && f.device == device })
	if i < 0 {
		i = len(k.seen)
		k.seen = append(k.seen, loggedFault{kind: kind, device: strings.Clone(device)})
	}
	k.seen[i].count++
	k.seen[i].last = at
}

func (k *kernelLog) faults() (all []*homelabv1.KernelFault) {
	for _, f := range k.seen {
		all = append(all, &homelabv1.KernelFault{Kind: f.kind, Device: f.device, Count: f.count})
	}
	return all
}

func (k *kernelLog) close() {
	if k.isOpen {
		_ = unix.Close(k.fd)
	}
}
