//go:build bench

package plantest

import (
	"cmp"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"
)

// Figure prints a measurement that has a bound, and fails the test unless it is within that bound.
func Figure(t *testing.T, within bool, format string, args ...any) {
	t.Helper()
	text := fmt.Sprintf(format, args...)
	if !within {
		t.Errorf("MISSED  %s", text)
		return
	}
	fmt.Println("ok      " + text)
}

// Report prints a measurement that has no bound.
func Report(format string, args ...any) {
	fmt.Println("        " + fmt.Sprintf(format, args...))
}

// Median returns the middle one of the values, or the upper of the middle two.
func Median[T cmp.Ordered](values []T) T {
	return slices.Sorted(slices.Values(values))[len(values)/2]
}

// Comparison is the bound of a time, relative to a reference that is measured on the same machine.
type Comparison struct {
	What               string
	Bound              float64 // of the median ratio
	Subject, Reference func() time.Duration
	// Lead is by how many rounds those on one side of the bound must outnumber the others. It must be odd.
	// So a clear result takes Lead rounds, and a noisy one up to five times as many.
	Lead int
}

// Run measures both times alternately, so that a busy machine slows both. It fails the test above the bound.
func (c Comparison) Run(t *testing.T) {
	t.Helper()
	var subjects, references, ratios []float64
	lead := 0
	for round := range 5 * c.Lead {
		subject, reference := c.measure(round)
		ratio := subject / reference
		subjects = append(subjects, subject)
		references = append(references, reference)
		ratios = append(ratios, ratio)
		t.Logf("round %d: %.2f s against %.2f s", round+1, subject, reference)

		if ratio <= c.Bound {
			lead++
		} else {
			lead--
		}
		if lead == c.Lead || lead == -c.Lead {
			break
		}
	}

	median := Median(ratios)
	Figure(t, median <= c.Bound, "%s: %.2f s against %.2f s; median ratio %.2f (bound %g), %.2f to %.2f in %d rounds",
		c.What, Median(subjects), Median(references), median, c.Bound, slices.Min(ratios), slices.Max(ratios), len(ratios))
}

// measure returns both times in seconds. The order alternates, because the first may have an advantage.
func (c Comparison) measure(round int) (subject, reference float64) {
	if round%2 == 0 {
		subject = c.Subject().Seconds()
		return subject, c.Reference().Seconds()
	}
	reference = c.Reference().Seconds()
	return c.Subject().Seconds(), reference
}

// PeakMegabytes returns the most resident memory that this process has during work. That includes the inputs of work, but
// not the code of the test binary. Whatever the caller no longer refers to, such as a World, is freed first.
func PeakMegabytes(t *testing.T, work func()) int64 {
	t.Helper()
	debug.FreeOSMemory()
	if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0o200); err != nil {
		t.Fatalf("reset the peak: %v", err)
	}

	work()
	return (ProcessBytes(t, os.Getpid(), "VmHWM") - ProcessBytes(t, os.Getpid(), "RssFile")) / 1e6
}

// ProcessBytes returns a size in /proc/PID/status.
func ProcessBytes(t *testing.T, pid int, key string) int64 {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}

	var kib int64
	_, value, _ := strings.Cut(string(status), "\n"+key+":")
	if _, err := fmt.Sscan(value, &kib); err != nil {
		t.Fatalf("read %s of process %d: %v", key, pid, err)
	}
	return kib << 10
}
