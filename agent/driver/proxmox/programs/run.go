// Package programs runs qm, pvesm and pvesh, and tracks which of them work on a VM.
//
// A qm that dies halfway leaves a half-built VM, so a program outlives its caller, the driver and
// the agent. It gets its own session and output files, and a record through which the next driver
// finds it. Package forkserver shortens the programs' startup.
package programs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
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
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/stall"
)

// Runner runs Proxmox's programs on one host.
type Runner struct {
	host  *files.Host
	calls string // folder for the programs' output and records
	forks *forkserver.Server
	log   *slog.Logger

	mu      sync.Mutex
	working map[int32]*process // running mutating programs, by VMID
	swept   sync.Once
	seq     int64

	shuttingDown chan struct{} // closed by BeginShutdown
	shutdownOnce sync.Once
}

// New returns a Runner that keeps its files in the folder state. The folder is created on demand,
// and must outlive the process.
func New(host *files.Host, state string, log *slog.Logger) *Runner {
	return &Runner{
		host: host, calls: filepath.Join(state, "calls"), log: log,
		forks:   forkserver.New(host, filepath.Join(state, "forkserver"), environment, log),
		working: map[int32]*process{}, shuttingDown: make(chan struct{}),
	}
}

// ErrShuttingDown is the cause with which waiting calls are canceled when the agent shuts down.
var ErrShuttingDown = errors.New("the host agent is shutting down")

// BeginShutdown prevents new programs from starting, and cancels the contexts from WithShutdown. Run still
// waits for running programs. BeginShutdown is idempotent.
func (r *Runner) BeginShutdown() {
	r.shutdownOnce.Do(func() {
		close(r.shuttingDown)
		r.forks.Close()
	})
}

// WithShutdown returns a child of ctx that BeginShutdown cancels with the cause ErrShuttingDown.
func (r *Runner) WithShutdown(ctx context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-r.shuttingDown:
			cancel(ErrShuttingDown)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

// programs maps Proxmox's programs to their paths below the host's root.
var programs = map[string]string{
	"qm":     "usr/sbin/qm",
	"pvesm":  "usr/sbin/pvesm",
	"pvesh":  "usr/bin/pvesh",
	"vzdump": "usr/bin/vzdump",
}

// environment is the programs' entire environment. They inherit nothing, not least because Perl may
// warn on stderr about the caller's locale. TERM is set because qm would otherwise set it, and in
// the fork server that would leak to the other programs.
var environment = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "HOME=/root", "TERM=dumb"}

// maxStderrBytes is how much of the end of stderr is kept. Stdout is parsed, so it is never cut.
const maxStderrBytes = 1 << 20

const (
	// tailInterval is the interval for reading a running program's output.
	tailInterval = 200 * time.Millisecond
	// progressInterval is the minimum interval between progress reports of a disk copy.
	progressInterval = 500 * time.Millisecond
)

// Output is the result of a finished program.
type Output struct {
	Exit           int
	Stdout, Stderr string

	took time.Duration
}

// Reason returns what the program complained of, or "".
func (o Output) Reason() string { return parse.Reason(o.Stdout, o.Stderr) }

// Run runs a program and waits for it to exit. The program has its own session and output files, so
// it keeps running if ctx ends or if the driver or the agent is killed. A qm that died halfway
// would leave a half-built VM. If ctx ends first, Run returns ErrUnavailable, and later calls find
// the running program. If BeginShutdown canceled ctx, or if the call is Abortable, Run keeps waiting.
//
// The error kind of a failure is derived from the program's output. An exit code of 0 does not
// prove success: the caller must check the resulting state.
func (r *Runner) Run(ctx context.Context, call args.Call, stdin []byte, report func(*homelabv1.Event)) (Output, error) {
	select {
	case <-r.shuttingDown:
		return Output{}, errdefs.Errorf(errdefs.ErrUnavailable, "%s was not started: %w", call.Command(), ErrShuttingDown)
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

	tail := time.NewTicker(tailInterval)
	defer tail.Stop()
	var told time.Time
	var toldText string
	for over := ctx.Done(); ; {
		select {
		case <-p.done:
			var err error
			if p.out.Exit != 0 {
				err = exitError(call, p.out)
			}
			reportCall(call, p.out, err, report)
			return p.out, err
		case <-over:
			if errors.Is(context.Cause(ctx), ErrShuttingDown) {
				over = nil // the agent limits how long shutdown waits
				continue
			}
			if call.Abortable && syscall.Kill(int(p.pid), syscall.SIGTERM) == nil {
				over = nil
				continue
			}
			err := errdefs.Errorf(errdefs.ErrUnavailable, "%s is still running (process %d): %w", call.Command(), p.pid, ctx.Err())
			reportCall(call, Output{Exit: -1, took: time.Since(began)}, err, report)
			return Output{}, err
		case <-tail.C:
			if text, percent := lastProgress(p.stdout); text != "" && text != toldText && time.Since(told) >= progressInterval {
				told = time.Now()
				toldText = text
				report(action.CopyProgress(phaseOf(call), text, percent/100, time.Since(began)))
			}
		}
	}
}

// launch starts a program. For a mutating call on a VM, it also writes a record next to the output
// files.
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

	var std [3]*os.File
	var err error
	if std[0], err = stdinFile(stdin); err != nil {
		return nil, err
	}
	defer std[0].Close()
	for i, name := range []string{p.stdout, p.stderr} {
		if std[i+1], err = os.OpenFile(name, os.O_CREATE|os.O_WRONLY|os.O_APPEND|os.O_EXCL, 0o600); err != nil {
			return nil, err
		}
		defer std[i+1].Close()
	}

	began := time.Now()
	wait, err := r.start(p, path, std)
	if err != nil {
		p.removeFiles()
		return nil, err
	}
	p.start, _ = r.host.StartTime(p.pid)
	if call.VMID != 0 && call.IsMutating() {
		p.writeRecord()
		r.mu.Lock()
		for _, id := range call.VMIDs() {
			r.working[id] = p
		}
		r.mu.Unlock()
	}

	go func() {
		status, err := wait()
		p.out = Output{Exit: status.ExitStatus(), Stdout: readEnd(p.stdout, math.MaxInt64), Stderr: readEnd(p.stderr, maxStderrBytes), took: time.Since(began)}
		switch {
		case err != nil:
			p.out.Exit = -1
			p.out.Stderr += fmt.Sprintf("its exit code is unknown: %v\n", err)
		case status.Signaled():
			p.out.Stderr += fmt.Sprintf("killed by signal %d (%s)\n", status.Signal(), status.Signal())
		}
		r.log.Info("ran", "program", call.Program, "args", strings.Join(call.Masked(), " "), "exit", p.out.Exit,
			"took", p.out.took.Round(time.Millisecond), "mutating", call.IsMutating(), "error", errorText(p.out))

		p.removeFiles()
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

// start starts a program with the given stdin, stdout and stderr: through the fork server if
// possible, otherwise directly.
func (r *Runner) start(p *process, program string, std [3]*os.File) (wait func() (syscall.WaitStatus, error), err error) {
	if p.call.Program != "vzdump" { // the fork server has not loaded it
		if c := r.forks.Start(program, p.call.Args, std); c != nil {
			p.pid = c.PID
			return c.Wait, nil
		}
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
		_ = cmd.Wait() // the wait status has the same information
		status, ok := cmd.ProcessState.Sys().(syscall.WaitStatus)
		if !ok {
			return 0, errors.New("the system does not report it")
		}
		return status, nil
	}, nil
}

// stdinFile returns the file to use as a program's stdin.
func stdinFile(data []byte) (*os.File, error) {
	if data == nil {
		return os.Open(os.DevNull)
	}
	return newMemoryFile(data)
}

// newMemoryFile returns an in-memory file with data. Input for a guest may be secret and must not be
// written to disk, and a pipe would close when the driver exits.
func newMemoryFile(data []byte) (*os.File, error) {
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
	return slog.StringValue(parse.Reason(out.Stdout, out.Stderr))
}

// exitError builds the error for a program with a nonzero exit code.
func exitError(call args.Call, out Output) error {
	reason := cmp.Or(out.Reason(), fmt.Sprintf("exit code %d without a message", out.Exit))
	if kind := parse.Kind(out.Stdout, out.Stderr); kind != "" {
		return errdefs.Errorf(kind, "%s: %s", call.Command(), reason)
	}
	if out.Exit < 0 {
		// The program was killed, so its work may be half done.
		return errdefs.Errorf(errdefs.ErrUnavailable, "%s: %s", call.Command(), reason)
	}
	return fmt.Errorf("%s: %s", call.Command(), reason)
}

// Query runs a program in /usr/sbin that changes no data and is not Proxmox's, such as lvs, and returns its standard output,
// also after a failure. Such a program cannot be killed while it waits for a disk, so no second one starts while it hangs.
func (r *Runner) Query(program string, argv ...string) (string, error) {
	path := r.host.Path("usr/sbin", program)
	return stall.Call(path, stall.LongTimeout, func() (string, error) {
		cmd := exec.Command(path, argv...)
		cmd.Env = environment
		cmd.Dir = "/"
		out, err := cmd.Output()
		return string(out), err
	})
}
