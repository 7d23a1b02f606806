package shell

import (
	"context"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/homeiac/homelab/internal/xslices"
)

// firstGroup is the number of the first process group.
const firstGroup = 20000

// kernel has what all processes of a guest share: process groups and file locks. Only the leader of a group has a number.
type kernel struct {
	mu      sync.Mutex
	started int
	groups  map[int]context.CancelCauseFunc
	locks   map[string]chan struct{} // by path; full while it is held
}

func newKernel() *kernel {
	return &kernel{groups: map[int]context.CancelCauseFunc{}, locks: map[string]chan struct{}{}}
}

func (k *kernel) addGroup(signal context.CancelCauseFunc) int {
	k.mu.Lock()
	defer k.mu.Unlock()
	group := firstGroup + k.started
	k.started++
	k.groups[group] = signal
	return group
}

// endGroup sends a signal to a group, and reports whether that existed.
func (k *kernel) endGroup(group int, signal Killed) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	send, exists := k.groups[group]
	if exists {
		send(signal)
		delete(k.groups, group)
	}
	return exists
}

func (k *kernel) lockOf(file string) chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.locks[file] == nil {
		k.locks[file] = make(chan struct{}, 1)
	}
	return k.locks[file]
}

// setsid implements "setsid [-w] COMMAND". The command continues when its caller is killed.
func setsid(ctx context.Context, c *Call) int {
	args := c.Argv[1:]
	if len(args) > 0 && args[0] == "-w" {
		args = args[1:]
	}
	if len(args) == 0 || strings.HasPrefix(args[0], "-") {
		return c.Refuse("these arguments")
	}

	own, signal := context.WithCancelCause(context.WithoutCancel(ctx))
	p := c.Proc
	p.group = c.sh.kernel.addGroup(signal)
	exit := make(chan int, 1)
	go func() {
		code := c.sh.Exec(own, p, args)
		c.sh.kernel.endGroup(p.group, 0)
		exit <- code
	}()

	select {
	case code := <-exit:
		return code
	case <-ctx.Done():
		return SignalExitCode(ctx)
	}
}

// kill implements "kill -SIGNAL -GROUP".
func kill(_ context.Context, c *Call) int {
	args := xslices.Without(c.Argv[1:], func(a string) bool { return a == "--" })
	if len(args) != 2 || !strings.HasPrefix(args[1], "-") {
		return c.Refuse("single processes have no numbers here; use systemctl")
	}
	signal, known := map[string]Killed{"-TERM": 15, "-15": 15, "-KILL": 9, "-9": 9}[args[0]]
	group, err := strconv.Atoi(args[1][1:])
	if !known || err != nil {
		return c.Refuse("these arguments")
	}

	if !c.sh.kernel.endGroup(group, signal) {
		return c.Fail("No such process")
	}
	return 0
}

// flock implements "flock [-n] FILE COMMAND".
func flock(ctx context.Context, c *Call) int {
	args := c.Argv[1:]
	waits := len(args) == 0 || args[0] != "-n"
	if !waits {
		args = args[1:]
	}
	if len(args) < 2 || strings.HasPrefix(args[0], "-") {
		return c.Refuse("these arguments")
	}

	f, err := c.Open(args[0], os.O_RDONLY|os.O_CREATE)
	if err != nil {
		return c.Fail("cannot open lock file %s: %s", args[0], errorText(err))
	}
	f.Close()

	lock := c.sh.kernel.lockOf(resolveExistingPrefix(c, c.Abs(args[0])))
	select {
	case lock <- struct{}{}:
	default:
		if !waits {
			return 1
		}
		select {
		case lock <- struct{}{}:
		case <-ctx.Done():
			return SignalExitCode(ctx)
		}
	}
	defer func() { <-lock }()
	return c.sh.Exec(ctx, c.Proc, args[1:])
}
