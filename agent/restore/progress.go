package restore

import (
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"github.com/homeiac/homelab/agent/step"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/text/human"
)

const progressInterval = 10 * time.Second

// reportFullRead returns the function that reports how far an archive has been read.
func reportFullRead(e step.Emit) func(done, total int64) {
	began := time.Now()
	sometimes := &rate.Sometimes{Interval: progressInterval}
	return func(done, total int64) {
		sometimes.Do(func() {
			text := fmt.Sprintf("reading the archive: %s of %s", human.Size(done), human.Size(total))
			e(action.CopyProgress("reading", text, float64(done)/float64(max(total, 1)), time.Since(began)))
		})
	}
}

// reportingDisk reports how much a guest has read.
type reportingDisk struct {
	savedDisk
	read      int64
	sometimes rate.Sometimes
	report    func(read int64)
}

func reportReads(disk savedDisk, e step.Emit, phase, what string) savedDisk {
	e.Progress(phase, what)
	d := &reportingDisk{savedDisk: disk, sometimes: rate.Sometimes{Interval: progressInterval}}
	d.sometimes.Do(func() {})
	d.report = func(read int64) { e.Progress(phase, what+": "+human.Size(read)+" read") }
	return d
}

func (d *reportingDisk) ReadAt(p []byte, offset int64) (int, error) {
	d.sometimes.Do(func() { d.report(d.read) })
	d.read += int64(len(p))
	return d.savedDisk.ReadAt(p, offset)
}
