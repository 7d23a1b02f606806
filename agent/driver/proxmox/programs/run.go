// Package programs runs qm, pvesm and pvesh, and knows which of them are at work on a VM.
//
// A qm that dies halfway leaves half a VM. So a program survives its caller, the driver and the
// agent: it has a session and output files of its own, and a record by which the next process
// finds it. Package forkserver spares programs their startup.
package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/agent/driver/proxmox/args"
	"github.com/homeiac/homelab/agent/driver/proxmox/files"
	"github.com/homeiac/homelab/agent/driver/proxmox/forkserver"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pveparse"
)

// Runner runs Proxmox's programs on one host.
type Runner struct {
	host  *files.Host
	calls string // the folder of the programs' outputs and records
	forks *forkserver.Server
	log   *slog.Logger

	mu      sync.Mutex
	working map[int32]*process // changing programs that run, by VMID
	swept   sync.Once
	seq     int64

	ending chan struct{} // closed by End
	end    sync.Once
}

// New makes a Runner whose own folder is state. The folder is made when it is needed, and must
// survive the process.
func New(host *files.Host, state string, log *slog.Logger) *Runner {
	return &Runner{
		host: host, calls: filepath.Join(state, "calls"), log: log,
		forks:   forkserver.New(host, filepath.Join(state, "forkserver"), environment, log),
		working: map[int32]*process{}, ending: make(chan struct{}),
	}
}

// ErrEnding is the cause when a call that waits ends because the agent ends.
var ErrEnding = errors.New("the agent is ending")

// End lets no more programs begin, and ends the contexts of UnlessEnding. Programs that run are
// still waited for. Repeating it does nothing.
func (r *Runner) End() {
	r.end.Do(func() {
		close(r.ending)
		r.forks.Close()
	})
}

// UnlessEnding gives a context that End ends too, with ErrEnding as its cause.
func (r *Runner) UnlessEnding(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-r.ending:
			cancel(ErrEnding)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

// programs are where Proxmox's programs lie.
var programs = map[string]string{
	"qm":    "usr/sbin/qm",
	"pvesm": "usr/sbin/pvesm",
	"pvesh": "usr/bin/pvesh",
}

// environment is all that a program is given: with a locale of the caller's Perl
// warns on stderr, and whatever else is in ours is not the program's business. qm sets TERM when it
// is missing. In the fork server, that would reach the other programs too.
var environment = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "HOME=/root", "TERM=dumb"}

// outputLimit bounds what is kept of each stream.
const outputLimit = 1 << 20

const (
	// tailEvery is the pause between two looks at the output of a program that runs.
	tailEvery = 200 * time.Millisecond
	// tellProgress is the least time between two reports of a copy's progress.
	tellProgress = 500 * time.Millisecond
)

// Output is what a program that ended left.
type Output struct {
	Exit           int
	Stdout, Stderr string

	took time.Duration
}

// Run runs a program and waits for its end. The program has a session and output
// files of its own, so that it lives on when ctx ends, when this process is killed
// and when the agent is: a qm that dies halfway leaves half a VM. When ctx ends
// first the error is Unavailable, and the program is found by later calls; but a
// Runner that is to end (End) still waits for it.
//
// A failure's error has the kind that its texts tell. An exit code of 0 is no
// proof: the caller looks again.
func (r *Runner) Run(ctx context.Context, call args.Call, stdin []byte, report func(*homelabv1.Event)) (Output, error) {
	select {
	case <-r.ending:
		return Output{}, errdefs.Errorf(errdefs.ErrUnavailable, "%s was not started: %w", call.Command(), ErrEnding)
	default:
	}
	if ctx.Err() != nil {
		return Output{}, errdefs.Errorf(errdefs.ErrUnavailable, "%s was not started: %w", call.Command(), context.Cause(ctx))
	}
	began := time.Now()
	p, err := r.launch(call, stdin)
	if err != nil {
		err = errdefs.Errorf(errdefs.ErrUnavailable, "run %s: %w", call.Program, err)
		reportCall(call, Output{Exit: -1, took: time.Since(began)}, err, report)
		return Output{}, err
	}
	tail := time.NewTicker(tailEvery)
	defer tail.Stop()
	var told time.Time
	var toldText string
	for over := ctx.Done(); ; {
		select {
		case <-p.done:
			var err error
			if p.out.Exit != 0 {
				err = failure(call, p.out)
			}
			reportCall(call, p.out, err, report)
			return p.out, err
		case <-over:
			if errors.Is(context.Cause(ctx), ErrEnding) {
				over = nil // how long it is waited for is the agent's to bound
				continue
			}
			err := errdefs.Errorf(errdefs.ErrUnavailable, "%s is still running (process %d): %w", call.Command(), p.pid, ctx.Err())
			reportCall(call, Output{Exit: -1, took: time.Since(began)}, err, report)
			return Output{}, err
		case <-tail.C:
			if text := lastProgress(p.stdout); text != "" && text != toldText && time.Since(told) >= tellProgress {
				told, toldText = time.Now(), text
				report(Progress(phaseOf(call), text, 0))
			}
		}
	}
}

// launch starts a program and leaves a record of it beside its output files.
func (r *Runner) launch(call args.Call, stdin []byte) (*process, error) {
	path, ok := programs[call.Program]
	if !ok {
		return nil, fmt.Errorf("no such program")
	}
	dir := r.calls
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	r.swept.Do(r.sweepCalls)
	r.mu.Lock()
	r.seq++
	base := filepath.Join(dir, fmt.Sprintf("%d-%d-%d", time.Now().UnixNano(), os.Getpid(), r.seq))
	r.mu.Unlock()
	p := &process{call: call, base: base, stdout: base + ".out", stderr: base + ".err", done: make(chan struct{})}
	var opened []*os.File
	defer func() {
		for _, f := range opened {
			f.Close()
		}
	}()
	open := func(path string, flags int) (*os.File, error) {
		f, err := os.OpenFile(path, flags, 0o600)
		if err == nil {
			opened = append(opened, f)
		}
		return f, err
	}
	var std [3]*os.File
	var err error
	if std[0], err = input(stdin); err != nil {
		return nil, err
	}
	opened = append(opened, std[0])
	for i, name := range []string{p.stdout, p.stderr} {
		if std[i+1], err = open(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND|os.O_EXCL); err != nil {
			return nil, err
		}
	}
	began := time.Now()
	wait, err := r.start(p, path, std)
	if err != nil {
		p.remove()
		return nil, err
	}
	p.start, _ = r.host.StartTime(p.pid)
	if call.VMID != 0 && call.Mutating() {
		p.writeRecord()
		r.mu.Lock()
		for _, id := range call.VMIDs() {
			r.working[id] = p
		}
		r.mu.Unlock()
	}
	go func() {
		status, err := wait()
		p.out = Output{Exit: status.ExitStatus(), Stdout: readTail(p.stdout), Stderr: readTail(p.stderr), took: time.Since(began)}
		switch {
		case err != nil:
			p.out.Exit = -1
			p.out.Stderr += fmt.Sprintf("its exit code is unknown: %v\n", err)
		case status.Signaled():
			p.out.Stderr += fmt.Sprintf("killed by signal %d (%s)\n", status.Signal(), status.Signal())
		}
		r.log.Info("ran", "program", call.Program, "args", strings.Join(call.Masked(), " "), "exit", p.out.Exit,
			"took", p.out.took.Round(time.Millisecond), "mutating", call.Mutating(), "error", errorText(p.out))
		p.remove()
		r.mu.Lock()
		for _, id := range call.VMIDs() {
			if r.working[id] == p {
				delete(r.working, id)
			}
		}
		r.mu.Unlock()
		close(p.done)
	}()
	return p, nil
}

// start starts a program with its standard input, output and error: by a process that has its
// modules loaded, or else as it is.
func (r *Runner) start(p *process, program string, std [3]*os.File) (wait func() (syscall.WaitStatus, error), err error) {
	if c := r.forks.Start(program, p.call.Args, std); c != nil {
		p.pid = c.PID
		return c.Wait, nil
	}
	cmd := exec.Command(r.host.Path(program), p.call.Args...)
	cmd.Env = environment
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = std[0], std[1], std[2]
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p.pid = int64(cmd.Process.Pid)
	return func() (syscall.WaitStatus, error) {
		_ = cmd.Wait() // the status tells the same
		status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus)
		if !ok {
			return 0, errors.New("the system does not report it")
		}
		return status, nil
	}, nil
}

// input is a program's standard input.
func input(data []byte) (*os.File, error) {
	if data == nil {
		return os.Open(os.DevNull)
	}
	return nameless(data)
}

// nameless is a file in memory alone: what is given to a guest may be a secret and
// must not lie on a disk, and a pipe would end with this process.
func nameless(data []byte) (*os.File, error) {
	fd, err := unix.MemfdCreate("stdin", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("standard input: %w", err)
	}
	f := os.NewFile(uintptr(fd), "stdin")
	_, err = f.Write(data)
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("standard input: %w", err)
	}
	return f, nil
}

func errorText(out Output) slog.Value {
	if out.Exit == 0 {
		return slog.StringValue("")
	}
	return slog.StringValue(pveparse.Reason(out.Stdout, out.Stderr))
}

// failure is the error of a program that said it failed.
func failure(call args.Call, out Output) error {
	reason := pveparse.Reason(out.Stdout, out.Stderr)
	if reason == "" {
		reason = fmt.Sprintf("exit code %d without a message", out.Exit)
	}
	if kind := pveparse.Kind(out.Stdout, out.Stderr); kind != "" {
		return errdefs.Errorf(kind, "%s: %s", call.Command(), reason)
	}
	if out.Exit < 0 {
		// Killed: what it had begun may be half done.
		return errdefs.Errorf(errdefs.ErrUnavailable, "%s: %s", call.Command(), reason)
	}
	return fmt.Errorf("%s: %s", call.Command(), reason)
}
