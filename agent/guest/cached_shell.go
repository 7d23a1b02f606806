package guest

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/link/sshexec"
	"github.com/homeiac/homelab/internal/sys/sh"
)

const (
	// cachedShellLoop runs one script for each line that it reads. After each script's output, it prints a
	// line with its first argument and the exit code.
	cachedShellLoop = `nl='
'; while IFS= read -r line; do (eval "eval $line") </dev/null 2>&1; printf '\n%s %s\n' "$1" $?; done`
	// cachedShellWait is how long a script waits for a busy shell before it opens a new one, so that a
	// hung script does not block the others.
	cachedShellWait = 500 * time.Millisecond
	// maxIdleShells is the maximum number of idle shells. sshd allows ten channels.
	maxIdleShells = 4
)

// cachedShells is a pool of open root shells on one connection. A new channel with sudo starts three
// programs in the guest and writes to its journal; a script in an open shell does neither.
type cachedShells struct {
	conn *Conn
	open atomic.Int32
	idle chan *cachedShell
}

// cachedShell is one channel on which cachedShellLoop runs.
type cachedShell struct {
	scripts io.Writer
	output  *bufio.Reader
	end     string // prefix of the line that follows a script's output
	close   func()

	// The loop's result. These fields are set before output reaches EOF.
	exit   int
	stderr sshexec.Output
	err    error
}

// EnableReuse makes Run reuse shells that stay open until Close. It applies to scripts without stdin,
// which must be read-only; their stderr is merged into Stdout. Call it before the first Run. It has
// no effect on a shell through the guest agent.
func (s *Shell) EnableReuse() {
	if s.conn != nil && s.cached == nil {
		s.cached = &cachedShells{conn: s.conn, idle: make(chan *cachedShell, maxIdleShells)}
	}
}

func (k *cachedShells) run(ctx context.Context, script string) (Result, error) {
	for {
		shell, fresh := k.acquire(ctx)
		stop := context.AfterFunc(ctx, shell.close)
		res, ended := shell.run(script)
		k.release(shell, stop() && ended)
		switch {
		case ended:
			return res, nil
		case ctx.Err() != nil:
			return res, errdefs.Errorf(errdefs.ErrUnavailable, "ssh at %s: the command timed out: %w", k.conn.address, ctx.Err())
		case fresh:
			res.Exit = max(shell.exit, 1)
			res.Stderr = shell.stderr.Bytes() // sudo may have refused
			return res, shell.err
		}
		// The idle shell was killed inside the guest, so try another.
	}
}

// acquire returns an idle shell, or opens a new one.
func (k *cachedShells) acquire(ctx context.Context) (shell *cachedShell, fresh bool) {
	if !k.open.CompareAndSwap(0, 1) {
		select {
		case shell := <-k.idle:
			return shell, false
		case <-ctx.Done():
		case <-time.After(cachedShellWait):
		}
		k.open.Add(1)
	}

	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stdin, scripts := io.Pipe()
	output, stdout := io.Pipe()
	shell = &cachedShell{scripts: scripts, output: bufio.NewReader(output), end: rand.Text(), close: func() {
		_ = scripts.Close()
		_ = output.Close()
		cancel()
	}}

	go func() {
		shell.exit, shell.err = k.conn.Exec(life, k.conn.sudoPrefix()+"sh -c "+sh.Quote(cachedShellLoop)+" hl-agent "+shell.end, stdin, stdout, &shell.stderr)
		_ = stdin.Close()
		_ = stdout.Close()
	}()
	return shell, true
}

func (k *cachedShells) release(shell *cachedShell, usable bool) {
	if usable {
		select {
		case k.idle <- shell:
			return
		default:
		}
	}
	k.open.Add(-1)
	shell.close()
}

// close closes the idle shells.
func (k *cachedShells) close() {
	for {
		select {
		case shell := <-k.idle:
			k.release(shell, false)
		default:
			return
		}
	}
}

// run runs a script, and returns its output and whether it completed.
func (s *cachedShell) run(script string) (res Result, ended bool) {
	// Ignore a write error: if the shell has exited, the read below fails too.
	_, _ = fmt.Fprintln(s.scripts, strings.ReplaceAll(sh.Quote(script), "\n", `'"$nl"'`))

	var out sshexec.Output
	for {
		line, err := s.output.ReadSlice('\n')
		if code, last := bytes.CutPrefix(line, []byte(s.end+" ")); last && err == nil {
			if exit, err := strconv.Atoi(string(bytes.TrimSpace(code))); err == nil {
				return Result{Stdout: bytes.TrimSuffix(out.Bytes(), []byte("\n")), Exit: exit}, true
			}
		}
		_, _ = out.Write(line)
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return Result{Stdout: out.Bytes()}, false
		}
	}
}
