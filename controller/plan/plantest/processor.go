package plantest

import (
	"syscall"
	"testing"
	"time"
)

// ProcessorTime returns the CPU time of this process. Unlike wall time, it excludes waiting on a busy machine.
func ProcessorTime(t *testing.T) time.Duration {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
