// Package forkserver runs Proxmox's programs without their startup cost. qm, pvesm and pvesh spend
// most of their time loading Perl modules, so one Perl process (server.pl) loads them once and
// forks for each command. It starts with the first command, and exits after an idle minute.
//
// Each command runs in its own session and outlives both the driver and the Perl process, just like
// a program that the driver starts directly.
package forkserver

import (
	"bufio"
	_ "embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/agent/driver/proxmox/files"
)

//go:embed server.pl
var script string

const (
	// idleTimeout is how long the Perl process waits for a command before it exits.
	idleTimeout = time.Minute
	// readyTimeout is the timeout for forking a command's process. Loading the modules was seen to
	// take up to 2 s.
	readyTimeout = 30 * time.Second
	// pauseAfterFailure is how long programs are started directly after the Perl process has failed.
	pauseAfterFailure = 10 * time.Minute
)

// hugePages makes glibc ask for transparent huge pages for Perl's heap. A fork then copies far fewer page table
// entries, and Proxmox forks several times for each command. server.pl hides the variable from the commands.
const hugePages = "GLIBC_TUNABLES=glibc.malloc.hugetlb=1"

// watchedPaths lists the paths that reveal a change of Proxmox's packages, in addition to the loaded
// modules. dpkg writes to "updates" before it replaces a file. "Custom" holds optional storage
// plugins that Proxmox loads.
var watchedPaths = []string{"var/lib/dpkg/status", "var/lib/dpkg/updates", "usr/share/perl5/PVE/Storage/Custom"}

// Server starts one host's Proxmox programs through a preloaded Perl process.
type Server struct {
	host        *files.Host
	folder      string // holds the socket; accessible only to its owner
	environment []string
	idle        time.Duration
	log         *slog.Logger

	mu             sync.Mutex
	perl           *perl // the running Perl process, or nil
	failed         time.Time
	loggedFailures []string // failure reasons that were already logged
	closed         bool
}

// New returns a Server that creates folder on demand. Commands run with the given environment.
func New(host *files.Host, folder string, environment []string, log *slog.Logger) *Server {
	return &Server{host: host, folder: folder, environment: environment, idle: idleTimeout, log: log}
}

// Command is a process that the fork server started.
type Command struct {
	PID    int64
	start  int64
	host   *files.Host
	driver net.Conn
	lines  *bufio.Reader
}

// Start starts one of the host's programs, such as usr/sbin/qm, with the given stdin, stdout and
// stderr. If that fails, it returns nil: the program has not run, and the caller must start it
// directly. Each failure reason is logged once.
func (s *Server) Start(program string, args []string, std [3]*os.File) *Command {
	c, err := s.start(program, args, std)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !slices.Contains(s.loggedFailures, err.Error()) {
			s.loggedFailures = append(s.loggedFailures, err.Error())
			s.log.Warn("Proxmox's programs are started one by one, which takes longer", "program", program, "reason", err)
		}
	}
	return c
}

func (s *Server) start(program string, args []string, std [3]*os.File) (*Command, error) {
	interpreter, err := s.readInterpreter(program)
	if err != nil {
		return nil, err
	}

	for tries := 1; ; tries++ {
		p, err := s.ensureRunning(interpreter)
		if p == nil {
			return nil, err
		}
		c, err := s.startCommand(program, args, std)
		if err == nil {
			return c, nil
		}

		switch retired := p.hasExitedNormally(); {
		case retired && tries == 1:
			continue // the Perl process had exited because it was idle
		case retired:
			err = errors.New("packages of Proxmox are changing")
		default:
			_ = p.cmd.Process.Kill()
			<-p.done
			if said := p.stderrText(); said != "" {
				err = errors.New(said)
			}
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		if s.closed {
			return nil, nil
		}
		s.failed = time.Now()
		return nil, err
	}
}

// readInterpreter returns the Perl path and options from a program's shebang line. It returns an error
// if the program does more than call its module, as a wrapper script would.
func (s *Server) readInterpreter(program string) (string, error) {
	f, err := os.Open(s.host.Path(program))
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 4096))
	if err != nil {
		return "", err
	}

	first, rest, _ := strings.Cut(string(text), "\n")
	interpreter, ok := strings.CutPrefix(first, "#!")
	var code []string
	for line := range strings.Lines(rest) {
		line = strings.TrimSpace(line)
		if line != "" && line != "use strict;" && line != "use warnings;" && !strings.HasPrefix(line, "#") {
			code = append(code, line)
		}
	}

	module := "PVE::CLI::" + filepath.Base(program)
	if !ok || !slices.Equal(code, []string{"use " + module + ";", module + "->run_cli_handler();"}) {
		return "", fmt.Errorf("/%s does not just call %s", program, module)
	}
	return strings.TrimSpace(interpreter), nil
}

// perl is a running server.pl.
type perl struct {
	interpreter string
	cmd         *exec.Cmd
	stderr      *os.File
	done        chan struct{} // closed when the process has exited
}

// ensureRunning returns the Perl process, and starts it if necessary. It returns nil after Close, and
// during the pause after a failure.
func (s *Server) ensureRunning(interpreter string) (*perl, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.perl != nil {
		select {
		case <-s.perl.done:
			s.perl = nil
		default:
		}
	}

	switch {
	case s.closed, time.Since(s.failed) < pauseAfterFailure:
		return nil, nil
	case s.perl != nil && s.perl.interpreter != interpreter:
		return nil, fmt.Errorf("one program is run by %q, another by %q", s.perl.interpreter, interpreter)
	case s.perl != nil:
		return s.perl, nil
	}

	p, err := s.launch(interpreter)
	if err != nil {
		s.failed = time.Now()
		return nil, err
	}
	s.perl = p
	return p, nil
}

func (s *Server) launch(interpreter string) (*perl, error) {
	if err := os.MkdirAll(s.folder, 0o700); err != nil {
		return nil, err
	}
	var listener *os.File
	if err := s.withSocketPath(func(name string) error {
		_ = os.Remove(name)
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: name, Net: "unix"})
		if err != nil {
			return err
		}
		defer l.Close()
		l.SetUnlinkOnClose(false)
		listener, err = l.File()
		return err
	}); err != nil {
		return nil, err
	}
	defer listener.Close()

	fd, err := unix.MemfdCreate("stderr", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}

	// Pass all options as one argument, as the kernel does for a shebang line.
	name, option, _ := strings.Cut(interpreter, " ")
	var argv []string
	option = strings.TrimSpace(option)
	if option != "" {
		argv = append(argv, option)
	}
	argv = append(argv, "-e", script, "--", fmt.Sprint(int(s.idle.Seconds())))
	for _, path := range watchedPaths {
		argv = append(argv, s.host.Path(path))
	}

	p := &perl{interpreter: interpreter, cmd: exec.Command(name, argv...), stderr: os.NewFile(uintptr(fd), "stderr"), done: make(chan struct{})}
	p.cmd.Env = append(slices.Clone(s.environment), hugePages)
	p.cmd.Dir = "/"
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	p.cmd.ExtraFiles = []*os.File{listener}
	p.cmd.Stderr = p.stderr
	// Nothing is written to this pipe. It stays open as long as the driver lives.
	if _, err := p.cmd.StdinPipe(); err != nil {
		return nil, err
	}

	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		_ = p.cmd.Wait()
		close(p.done)
	}()
	return p, nil
}

// withSocketPath passes the socket's path to call. A socket path is limited to 107 characters, so it refers
// to the folder by file descriptor.
func (s *Server) withSocketPath(call func(name string) error) error {
	dir, err := os.Open(s.folder)
	if err != nil {
		return err
	}
	defer dir.Close()
	return call(fmt.Sprintf("/proc/self/fd/%d/socket", dir.Fd()))
}

// hasExitedNormally reports whether the process exited normally, as it does when it is idle or Proxmox's
// packages change.
func (p *perl) hasExitedNormally() bool {
	select {
	case <-p.done:
		return p.cmd.ProcessState.ExitCode() == 0
	case <-time.After(time.Second):
		return false
	}
}

// stderrText returns what the process wrote to stderr.
func (p *perl) stderrText() string {
	text := make([]byte, 1000)
	n, _ := p.stderr.ReadAt(text, 0)
	return strings.TrimSpace(string(text[:n]))
}

// startCommand starts one command. After an error, the command has not run and never will.
func (s *Server) startCommand(program string, args []string, std [3]*os.File) (*Command, error) {
	c := &Command{host: s.host}
	if err := s.withSocketPath(func(name string) (err error) {
		c.driver, err = net.DialTimeout("unix", name, readyTimeout)
		return err
	}); err != nil {
		return nil, err
	}
	if err := c.sendRequest(append([]string{filepath.Base(program), s.host.Path(program), procPath(std[0]), procPath(std[1]), procPath(std[2])}, args...)); err != nil {
		_ = c.driver.Close()
		return nil, err
	}
	return c, nil
}

// procPath returns a /proc path through which another process can open f.
func procPath(f *os.File) string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.Fd()) }

func (c *Command) sendRequest(request []string) error {
	if err := c.driver.SetDeadline(time.Now().Add(readyTimeout)); err != nil {
		return err
	}
	for i, field := range request {
		request[i] = hex.EncodeToString([]byte(field))
	}
	if _, err := fmt.Fprintln(c.driver, strings.Join(request, " ")); err != nil {
		return err
	}

	c.lines = bufio.NewReader(c.driver)
	if _, err := fmt.Fscanf(c.lines, "ready %d\n", &c.PID); err != nil {
		return fmt.Errorf("no process for the command: %w", err)
	}
	c.start, _ = c.host.StartTime(c.PID)

	if err := c.driver.SetDeadline(time.Time{}); err != nil {
		return err
	}
	_, err := fmt.Fprintln(c.driver, "go")
	return err
}

// Wait waits for the command to exit. An error means that its exit status is unknown.
func (c *Command) Wait() (syscall.WaitStatus, error) {
	defer c.driver.Close()
	var status uint32
	if _, err := fmt.Fscanf(c.lines, "ended %d\n", &status); err == nil {
		return syscall.WaitStatus(status), nil
	}
	for c.host.IsProcessAlive(c.PID, c.start) {
		time.Sleep(100 * time.Millisecond)
	}
	return 0, errors.New("the process that waited for it was killed")
}

// Close kills the Perl process and prevents a new one. Running commands continue, and can still be
// waited for.
func (s *Server) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	if s.perl != nil {
		_ = s.perl.cmd.Process.Kill()
	}
}
