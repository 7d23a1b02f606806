//go:build bench

package filelist

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/test/expect"
)

// newComparedFolder stores 30 lists of one folder with that many files, and returns the comparison for a guest that lacks 100 of them.
func newComparedFolder(t *testing.T, files int) (compare func() time.Duration) {
	var all, present strings.Builder
	for i := range files {
		fmt.Fprintf(&all, " IMG_%07d.jpg=%[1]d", i)
		if i%(files/100) > 0 {
			fmt.Fprintf(&present, " IMG_%07d.jpg=%[1]d", i)
		}
	}
	list := recordsOf(all.String()) + "r 0 0 0 /v\x00"
	guest := printing(recordsOf(present.String()), 0)

	r := newRig(t)
	var saved []*homelabv1.SavedFolder
	for n := range 30 {
		expect.NoError(t, "store", r.store(vmid, night(-n), strings.NewReader(list)))
		saved = append(saved, &homelabv1.SavedFolder{Vmid: vmid, At: timestamppb.New(night(-n)), Path: "/v"})
	}

	return func() time.Duration {
		began := cpuTime(t)
		c, err := Compare(t.Context(), guest, Folder{Volume: "/v"}, r.SavedListings(saved), true)
		expect.NoError(t, "Compare", err)
		found, err := c.Describe(t.Context())
		expect.NoError(t, "Describe", err)
		expect.Equal(t, "missing files", found.GetMissing()[0].GetFiles(), 100)
		expect.Equal(t, "backups with them", len(found.GetMissing()[0].GetBackups()), 30)
		return cpuTime(t) - began
	}
}

func cpuTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	expect.NoError(t, "Getrusage", syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func TestBenchPlanForMissingFiles(t *testing.T) {
	tenth := newComparedFolder(t, 10_000)
	whole := newComparedFolder(t, 100_000)

	plantest.Comparison{
		What: "the CPU time of comparing 100,000 files with 30 lists, against a tenth", Bound: 15, Lead: 3, Subject: whole, Reference: tenth,
	}.Run(t)
	megabytes := plantest.PeakMegabytes(t, func() { whole() })
	plantest.Figure(t, megabytes <= 200, "that takes %d MB of memory (bound 200)", megabytes)
}
