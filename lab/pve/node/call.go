package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Call is one call of a program of the host, or a part of it that runs as a task.
type Call struct {
	*Node
	ctx   context.Context
	Stdin io.Reader
	// Out and warn are where the work prints: the program's streams, and in a
	// task both the task's output.
	Out, warn io.Writer
	Stderr    io.Writer
	Verb      string // of qm: "disk move"
	UPID      string // of the last task
	InTask    bool
	warnings  int // of the task
}

// NewCall begins a call with the streams of the program.
func (h *Node) NewCall(ctx context.Context, stdin io.Reader, stdout, stderr io.Writer) *Call {
	return &Call{Node: h, ctx: ctx, Stdin: stdin, Out: stdout, warn: stderr, Stderr: stderr}
}

// DaemonCall is for the host's daemons, which read and print nothing.
func (h *Node) DaemonCall() *Call {
	return h.NewCall(context.Background(), strings.NewReader(""), io.Discard, io.Discard)
}

// WithoutOutput drops the output of work.
func (r *Call) WithoutOutput(work func(*Call) error) error {
	q := *r
	q.Out = io.Discard
	q.warn = io.Discard
	return work(&q)
}

// Context returns a context that is cancelled when the program gets a termination signal.
func (r *Call) Context() context.Context { return r.ctx }

// Sleep waits on the host's clock.
func (r *Call) Sleep(d time.Duration) error { return r.clock.Sleep(r.ctx, d) }

// SimulateWork takes time that the real program takes for its own work, and logs the interval to
// DIR/waits.jsonl.
func (r *Call) SimulateWork(program string, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	start := r.clock.Now()
	err := r.Sleep(d)
	r.AppendLine("waits.jsonl", map[string]any{
		"host": r.cfg.Name, "what": "cost of " + program, "guest": "", "start": start.UTC(), "end": r.clock.Now().UTC(),
	})
	return err
}

// Printf prints to the program's output.
func (r *Call) Printf(format string, a ...any) { fmt.Fprintf(r.Out, format, a...) }

// Warnf prints a warning.
func (r *Call) Warnf(format string, a ...any) { fmt.Fprintf(r.warn, format, a...) }

// ErrInterrupted is the cause of a context that a signal ended.
var ErrInterrupted = errors.New("interrupted by signal")

// AppendLine adds a JSON line to a file of the lab's folder.
func (h *Node) AppendLine(file string, v any) {
	line, err := json.Marshal(v)
	if err != nil {
		return
	}
	f, err := os.OpenFile(filepath.Join(h.cfg.LabDir, file), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return
	}
	defer f.Close()
	_, _ = f.Write(append(line, '\n'))
}
