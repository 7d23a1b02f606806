// Package health watches what a host's pools, disks, kernel and CPU say about themselves. It only reads, below the host's root.
// A reading that fails leaves the last verdict as it is. Package problem turns the verdicts into problems.
package health

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/homeiac/homelab/agent/host"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/internal/sys/stall"
)

const (
	// roundInterval is the pause between two rounds. Most rounds read only a few small files.
	roundInterval  = 10 * time.Second
	programTimeout = 10 * time.Second
)

// Watcher watches one host.
type Watcher struct {
	host         *host.Host
	now          func() time.Time
	verdictsFile string
	// start runs a program of the host until it ends, and returns its output.
	start func(ctx context.Context, path string, args []string) ([]byte, error)

	pools pools
	// Only Watch uses these.
	disks  disks
	kernel kernelLog
	cpu    cpu

	mu     sync.Mutex
	latest *homelabv1.HostHealth // without the pools; replaced and never changed
}

// New returns a Watcher. Its reports have only the pools' states unless Watch runs.
func New(h *host.Host, stateDir string, now func() time.Time) *Watcher {
	return &Watcher{host: h, now: now, verdictsFile: filepath.Join(stateDir, "disk-verdicts.json"), start: startProgram}
}

// Watch reads the host until ctx ends.
func (w *Watcher) Watch(ctx context.Context) error {
	if w.host.IsContainer() {
		return nil
	}

	defer w.kernel.close()
	for {
		w.readRound(ctx)
		if !sleep.Idle(ctx, roundInterval) {
			return nil
		}
	}
}

func (w *Watcher) readRound(ctx context.Context) {
	w.kernel.read(w.host.Path("dev/kmsg"), time.Duration(w.host.Uptime(w.now()))*time.Second)
	w.readCPU()
	w.publish() // a program may take its whole timeout

	w.readDisks(ctx)
	w.publish()
	_ = w.readPools(ctx, false) // the last verdicts stay
}

func (w *Watcher) publish() {
	latest := &homelabv1.HostHealth{Disks: w.disks.verdicts(), KernelLogRead: w.kernel.isOpen, KernelFaults: w.kernel.faults(), Cpu: w.cpu.latest}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.latest = latest
}

// Report returns the latest verdicts. It starts no process, and waits for none.
func (w *Watcher) Report() *homelabv1.HostHealth {
	w.mu.Lock()
	latest := w.latest
	w.mu.Unlock()

	return &homelabv1.HostHealth{
		Pools: w.listPools(), Disks: latest.GetDisks(), KernelLogRead: latest.GetKernelLogRead(), KernelFaults: latest.GetKernelFaults(), Cpu: latest.GetCpu(),
	}
}

// run returns the output of a program in /usr/sbin. A program that waits for a disk cannot be killed, so run leaves it behind
// after the timeout, and does not start the same command again before it has ended.
func (w *Watcher) run(ctx context.Context, program string, args ...string) ([]byte, error) {
	path := w.host.Path("usr/sbin", program)
	command := path + " " + strings.Join(args, " ")
	return stall.Call(command, programTimeout, func() ([]byte, error) { return w.start(ctx, path, args) })
}

// startProgram ignores the exit status, which smartctl also sets for healthy disks. The output says whether it is an answer.
func startProgram(ctx context.Context, path string, args []string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = []string{"LC_ALL=C", "PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.Dir = "/"
	cmd.WaitDelay = time.Second

	out, err := cmd.Output()
	if _, hasRun := errors.AsType[*exec.ExitError](err); hasRun {
		err = nil
	}
	return bytes.ToValidUTF8(out, nil), err
}

// isDue reports whether an interval has passed. It also has if the clock was set back.
func isDue(last, now time.Time, interval time.Duration) bool {
	return now.Sub(last) >= interval || now.Before(last)
}
