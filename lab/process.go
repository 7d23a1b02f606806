package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/homeiac/homelab/internal/xslices"
)

// programs are the names of the executables whose processes can be a lab's.
var programs = []string{"hl-agent", "hl-controller", "hl-lab", "perl"}

// process is one running process of the lab.
type process struct {
	pid  int
	argv []string
}

// listProcesses lists the lab's processes that have an argument (or a program path)
// below folder. Everything a lab starts names its folder, so nothing has to be
// written down that could be out of date.
func (l *Lab) listProcesses(folder string) ([]process, error) {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}

	var found []process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		exe, err := os.Readlink(filepath.Join("/proc", e.Name(), "exe"))
		if err != nil {
			continue // gone, or another user's
		}
		name := filepath.Base(strings.TrimSuffix(exe, " (deleted)"))
		if !slices.Contains(programs, name) {
			continue
		}

		cmdline, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if err != nil || len(cmdline) == 0 {
			continue // a zombie has no arguments
		}
		argv := strings.Split(strings.TrimSuffix(string(cmdline), "\x00"), "\x00")
		if slices.ContainsFunc(argv, func(a string) bool { return a == folder || strings.HasPrefix(a, folder+"/") }) {
			found = append(found, process{pid: pid, argv: argv})
		}
	}
	return found, nil
}

// startDaemon starts a program of the lab in a session of its own, so that it
// goes on when the process that started it ends.
func (l *Lab) startDaemon(name, program string, args ...string) error {
	return l.startDaemonWith(inherited{}, name, program, args...)
}

// inherited is what a daemon gets besides its arguments.
type inherited struct {
	env   []string
	files []*os.File
}

func (l *Lab) startDaemonWith(with inherited, name, program string, args ...string) error {
	if err := os.MkdirAll(l.path("log"), 0o755); err != nil {
		return err
	}
	log, err := os.OpenFile(l.path("log", name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()

	cmd := exec.Command(filepath.Join(l.bin, program), args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = l.Dir, log, log
	cmd.Env = append(cmd.Environ(), with.env...)
	cmd.ExtraFiles = with.files
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}

	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w (build it with: make build)", program, err)
	}
	// Reaped in the background: a lab in the foreground must not collect zombies.
	go func() { _ = cmd.Wait() }()

	// Start returns before the kernel has set the arguments, by which listProcesses finds the daemon.
	return await(time.Minute, program+" to start", func() bool {
		cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", cmd.Process.Pid))
		return err != nil || len(cmdline) > 0
	})
}

// agentProcess returns the running agent of a host, if any. Its driver plugin is
// another process.
func (l *Lab) agentProcess(host string) (pid int, ok bool) {
	return l.findProcess(func(argv []string) bool {
		return slices.Contains(argv, l.agentConfig(host)) && !slices.Contains(argv, "driver")
	})
}

func (l *Lab) controllerProcess(name string) (pid int, ok bool) {
	return l.findProcess(func(argv []string) bool { return slices.Contains(argv, l.controllerConfig(name)) })
}

func (l *Lab) hostProcess(name string) (pid int, ok bool) {
	return l.findProcess(func(argv []string) bool {
		return len(argv) > 1 && argv[1] == "host" && slices.Contains(argv, name)
	})
}

func (l *Lab) impostorProcess(guest string) (pid int, ok bool) {
	return l.findProcess(func(argv []string) bool {
		return len(argv) > 1 && argv[1] == "impostor" && slices.Contains(argv, guest)
	})
}

func (l *Lab) etcdProcess() (pid int, ok bool) {
	return l.findProcess(func(argv []string) bool { return len(argv) > 1 && argv[1] == "etcd" })
}

func (l *Lab) findProcess(match func(argv []string) bool) (int, bool) {
	list, err := l.listProcesses(l.Dir)
	if err != nil {
		return 0, false
	}
	for _, p := range list {
		if match(p.argv) {
			return p.pid, true
		}
	}
	return 0, false
}

// killProcesses kills processes and waits until they are gone.
func killProcesses(pids ...int) error {
	var errs []error
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
			errs = append(errs, fmt.Errorf("kill %d: %w", pid, err))
		}
	}
	return errors.Join(append(errs, waitGone(time.Minute, pids...))...)
}

// terminateProcesses asks processes to exit, and kills those that still run after the grace period.
func terminateProcesses(grace time.Duration, pids ...int) error {
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGTERM)
	}
	if waitGone(grace, pids...) == nil {
		return nil
	}
	return killProcesses(xslices.Without(pids, hasExited)...)
}

func waitGone(timeout time.Duration, pids ...int) error {
	deadline := time.Now().Add(timeout)
	for {
		left := xslices.Without(pids, hasExited)
		if len(left) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("processes %v did not end within %s", left, timeout)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// hasExited reports whether a process has exited. A zombie counts only after its last thread has exited, because its sockets
// stay bound until then.
func hasExited(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return true
	}
	_, afterName, _ := bytes.CutLast(stat, []byte(")"))
	if !bytes.HasPrefix(afterName, []byte(" Z")) {
		return false
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	return err != nil || len(threads) <= 1
}

func pids(list []process) []int {
	out := make([]int, len(list))
	for i, p := range list {
		out[i] = p.pid
	}
	return out
}
