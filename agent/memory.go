package agent

import (
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// returnEvery is how often free memory goes back to the host.
const returnEvery = 20 * time.Second

// StaySmall makes this process, an agent or a driver, leave the host's memory to the guests. Its heap is
// small, so collecting it more often costs less than a thousandth of a core. By itself, Go keeps free
// memory for the next run. With GOGC set, StaySmall changes nothing.
func StaySmall() {
	if os.Getenv("GOGC") != "" {
		return
	}
	debug.SetGCPercent(50)
	unmapProgram()
	go func() {
		for range time.Tick(returnEvery) {
			debug.FreeOSMemory()
		}
	}()
}

// unmapProgram lets go of the pages of the program's file that the start has touched. Each package runs a
// little code then, also those that this process never calls, and the kernel prefers to keep mapped code in
// memory. A page that is needed comes back by itself.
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

// mapping is a range of addresses.
type mapping struct{ from, to uintptr }

// unchangedMappings are the read-only mappings of a file that hold nothing but the file. A loader or a debugger
// can have written to one, and that would be lost.
func unchangedMappings(smaps, file string) (all []mapping) {
	var m mapping
	readOnly := false
	for line := range strings.Lines(smaps) {
		var next mapping
		var access string
		if _, err := fmt.Sscanf(line, "%x-%x %s", &next.from, &next.to, &access); err == nil {
			m, readOnly = next, strings.HasPrefix(access, "r-") && strings.HasSuffix(line, " "+file+"\n")
		}
		key, size, _ := strings.Cut(line, ":")
		if (key == "Anonymous" || key == "Swap") && strings.TrimSpace(size) != "0 kB" {
			readOnly = false
		}
		if key == "VmFlags" && readOnly {
			all = append(all, m)
		}
	}
	return all
}
