package agent

import (
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// freeMemoryInterval is how often free memory is returned to the operating system.
const freeMemoryInterval = 20 * time.Second

// ReduceMemory reduces the memory use of this process (an agent or a driver), to leave more for the
// guests. By default, Go keeps freed memory for reuse. The heap is small, so collecting it more
// often costs less than a thousandth of a core. ReduceMemory does nothing if GOGC is set.
func ReduceMemory() {
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(50)
	unmapTimer = time.AfterFunc(0, unmapProgram)
	go func() {
		for range time.Tick(freeMemoryInterval) {
			debug.FreeOSMemory()
			unmapProgram()
		}
	}()
}

// unmapTimer is nil unless ReduceMemory is in effect.
var unmapTimer *time.Timer

// unmapWhenIdle releases the pages that a periodic call has touched, unless another call follows at once.
func unmapWhenIdle() {
	if unmapTimer != nil {
		unmapTimer.Reset(300 * time.Millisecond)
	}
}

// unmapProgram releases the pages of the executable that were touched so far. Every package runs
// some init code, and the code of a step or a backup runs rarely, but the kernel prefers to keep
// mapped code in memory. The kernel loads a page again when it is needed.
func unmapProgram() {
	program, err := os.Executable()
	if err != nil {
		return
	}
	smaps, _ := os.ReadFile("/proc/self/smaps")
	for _, m := range unchangedMappings(string(smaps), program) {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, m.from, m.to-m.from, unix.MADV_DONTNEED)
	}
}

// mapping is a range of virtual memory addresses.
type mapping struct{ from, to uintptr }

// unchangedMappings returns the read-only mappings of file that have no modified pages. A loader or
// a debugger may have written to a mapping, and releasing it would lose that change.
func unchangedMappings(smaps, file string) (all []mapping) {
	ending := " " + file + "\n"
	var m mapping
	readOnly := false
	for line := range strings.Lines(smaps) {
		switch key, size, _ := strings.Cut(line, ":"); {
		case strings.HasSuffix(line, ending):
			var access string
			_, err := fmt.Sscanf(line, "%x-%x %s", &m.from, &m.to, &access)
			readOnly = err == nil && strings.HasPrefix(access, "r-")
		case (key == "Anonymous" || key == "Swap") && strings.TrimSpace(size) != "0 kB":
			readOnly = false
		case key == "VmFlags" && readOnly: // the last line of a mapping
			all = append(all, m)
			readOnly = false
		}
	}
	return all
}
