package main

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"sync"
)

// commands holds the commands started through the simulated guest agent. They really run on this
// machine, so tests must choose harmless ones.
var commands running

type running struct {
	mu   sync.Mutex
	last int
	all  map[int]*command
}

type command struct {
	done     chan struct{}
	out, err bytes.Buffer
	cmd      *exec.Cmd
}

// answer handles guest-exec and guest-exec-status. Like a real guest agent, it reports a finished
// command only once.
func (r *running) answer(question string, arguments json.RawMessage) any {
	var a struct {
		PID  int      `json:"pid"`
		Path string   `json:"path"`
		Arg  []string `json:"arg"`
		In   []byte   `json:"input-data"`
	}
	_ = json.Unmarshal(arguments, &a)
	r.mu.Lock()
	defer r.mu.Unlock()
	if question == "guest-exec" {
		c := &command{done: make(chan struct{}), cmd: exec.Command(a.Path, a.Arg...)}
		c.cmd.Stdout, c.cmd.Stderr, c.cmd.Stdin = &c.out, &c.err, bytes.NewReader(a.In)
		go func() {
			_ = c.cmd.Run()
			close(c.done)
		}()
		if r.all == nil {
			r.all = map[int]*command{}
		}
		r.last++
		r.all[r.last] = c
		return map[string]any{"pid": r.last}
	}
	c := r.all[a.PID]
	if c == nil {
		return map[string]any{"exited": true, "exitcode": 255}
	}
	select {
	case <-c.done:
	default:
		return map[string]any{"exited": false}
	}
	delete(r.all, a.PID)
	return map[string]any{"exited": true, "exitcode": c.cmd.ProcessState.ExitCode(), "out-data": c.out.Bytes(), "err-data": c.err.Bytes()}
}
