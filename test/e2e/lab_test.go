//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/sys/wait"
)

// options of a lab; zero values are those of most tests.
type options struct {
	hosts       int // 3
	controllers int // 1
	// standalone hosts are no PVE cluster.
	standalone bool
	// real makes the simulated programs take their time.
	real bool
	// tick is how often learners are promoted, 500 ms.
	tick time.Duration
	// cloudInit is how long a guest's cloud-init takes; the lab's own time when 0.
	cloudInit time.Duration
	// more are further flags of hl-lab up.
	more []string
}

// lab is a running lab in a folder of its own.
type lab struct {
	t   *testing.T
	dir string
	// config is hlctl's configuration, spec the Spec that hl-lab wrote.
	config, spec string
	net          string // 127.X.Y
	// enter comes before hlctl where the lab has a network of its own, and a home.
	enter []string
	home  string
	// runTimeout is how long a run may take, if that is longer than commandTimeout.
	runTimeout time.Duration
	// killed has the processes that the test has killed since the last hl-lab up.
	killed []int
}

// newLab starts a lab that stops with the test. No process may then be left, and nothing may have connected to a host's API port.
func newLab(t *testing.T, o options) *lab {
	t.Helper()
	l := emptyLab(t)

	if o.hosts == 0 {
		o.hosts = 3
	}
	if o.controllers == 0 {
		o.controllers = 1
	}
	if o.tick == 0 {
		o.tick = 500 * time.Millisecond
	}

	args := []string{"--hosts", strconv.Itoa(o.hosts), "--controllers", strconv.Itoa(o.controllers), "--learner-tick", o.tick.String()}
	if o.standalone {
		args = append(args, "--pve", "standalone")
	}
	if o.real {
		args = append(args, "--qm-cost", "real")
	}
	if o.cloudInit != 0 {
		args = append(args, "--cloud-init-time", o.cloudInit.String())
	}

	l.up(append(args, o.more...)...)
	l.net = l.readConfig().Net
	return l
}

// emptyLab returns a lab with an empty folder, which is not started yet.
func emptyLab(t *testing.T) *lab {
	t.Helper()
	dir, err := os.MkdirTemp("", "hl") //nolint:usetesting // the sockets in it need a short path
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprintln(reaper, dir)
	l := &lab{t: t, dir: dir, config: filepath.Join(dir, "hlctl.yaml"), spec: filepath.Join(dir, "homelab.yaml")}
	t.Cleanup(l.stopAndCheck)
	return l
}

// up runs hl-lab up --detach.
func (l *lab) up(args ...string) {
	l.t.Helper()
	l.awaitKilled()
	r := run(l.t, "hl-lab", append([]string{"up", "--dir", l.dir, "--detach"}, args...)...)
	r.mustExit(l.t, 0)
	if got := strings.TrimSpace(r.stdout); got != "ready" {
		l.t.Fatalf("stdout = %q, want ready\n%s", got, r)
	}
}

// in returns the lab for a subtest.
func (l *lab) in(t *testing.T) *lab {
	return &lab{t: t, dir: l.dir, config: l.config, spec: l.spec, net: l.net, enter: l.enter, home: l.home, runTimeout: l.runTimeout}
}

// stage runs a subtest. Later stages build on it, so its failure ends the test.
func (l *lab) stage(name string, test func(*lab)) {
	l.t.Helper()
	if !l.t.Run(name, func(t *testing.T) { test(l.in(t)) }) {
		l.t.FailNow()
	}
}

// stopAndCheck takes the lab down.
func (l *lab) stopAndCheck() {
	l.t.Log("ending a lab") // test/report.sh counts these lines
	if l.t.Failed() {
		l.explainFailure()
	}

	down := inOwnSession(exec.Command(filepath.Join(bin, "hl-lab"), "down", "--dir", l.dir))
	if out, err := down.CombinedOutput(); err != nil {
		l.t.Errorf("hl-lab down: %v: %s", err, out)
	}
	for _, p := range l.processes() {
		l.t.Errorf("hl-lab down left process %d running: %q", p.pid, p.argv)
		_ = syscall.Kill(p.pid, syscall.SIGKILL)
	}

	visits, err := filepath.Glob(l.path("hosts", "*", "api-connections"))
	if err != nil {
		l.t.Error(err)
	}
	for _, file := range visits {
		text, _ := os.ReadFile(file)
		l.t.Errorf("somebody came to port 8006: %s: %s", file, text)
	}

	fmt.Fprintln(reaper, "-"+l.dir)
	if l.t.Failed() && os.Getenv("HOMELAB_E2E_KEEP") != "" {
		l.t.Logf("the lab is kept in %s", l.dir)
		return
	}
	removeAll(l.dir)
}

func (l *lab) path(elem ...string) string { return filepath.Join(append([]string{l.dir}, elem...)...) }

func (l *lab) host(name string, elem ...string) string {
	return l.path(append([]string{"hosts", name, "root"}, elem...)...)
}

// result is the output and exit code of a program.
type result struct {
	argv           []string
	stdout, stderr string
	exit           int
	took           time.Duration
}

func (r result) String() string {
	return fmt.Sprintf("%s: exit %d after %.1f s\nstdout: %s\nstderr: %s", strings.Join(r.argv, " "), r.exit, r.took.Seconds(), r.stdout, r.stderr)
}

// commandTimeout is how long one command of a test may take. It includes one wait for a machine that has stopped responding.
const commandTimeout = 100*time.Second + wait.UnreachableTimeout

// inOwnSession gives a program its share of the processors. Linux shares them among sessions, and each daemon of a lab has
// one, so all other programs of all tests would together get as much as one daemon.
func inOwnSession(cmd *exec.Cmd) *exec.Cmd {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// run runs one of our programs to its end.
func run(t *testing.T, program string, args ...string) result {
	t.Helper()
	return runIn(t, nil, program, args...)
}

// runIn is like run with a command before the program's.
func runIn(t *testing.T, enter []string, program string, args ...string) result {
	t.Helper()
	return runWithin(t, commandTimeout, enter, program, args...)
}

func runWithin(t *testing.T, limit time.Duration, enter []string, program string, args ...string) result {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	argv := append(append(slices.Clone(enter), filepath.Join(bin, program)), args...)
	cmd := inOwnSession(exec.CommandContext(ctx, argv[0], argv[1:]...))
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr

	began := time.Now()
	err := cmd.Run()
	r := result{append([]string{program}, args...), stdout.String(), stderr.String(), 0, time.Since(began)}

	var exit *exec.ExitError
	switch {
	case ctx.Err() != nil:
		t.Fatalf("%s did not end\n%s", program, r)
	case errors.As(err, &exit):
		r.exit = exit.ExitCode()
	case err != nil:
		t.Fatalf("run %s: %v", program, err)
	}
	return r
}

// hlctl runs hlctl against the lab.
func (l *lab) hlctl(args ...string) result {
	l.t.Helper()
	return runWithin(l.t, max(commandTimeout, l.runTimeout), l.networkPrefix(), "hlctl", append([]string{"--config", l.config}, args...)...)
}

// networkPrefix returns what comes before a program that is to be in the lab's network.
func (l *lab) networkPrefix() []string {
	if l.enter == nil {
		return nil
	}
	return append(slices.Clone(l.enter), "--net", "--", "env", "HOME="+l.home)
}

// qm runs qm on a host as an administrator. The command must succeed.
func (l *lab) qm(host string, args ...string) string {
	l.t.Helper()
	r := run(l.t, "hl-lab", append([]string{"qm", "--dir", l.dir, host}, args...)...)
	r.mustExit(l.t, 0)
	return r.stdout
}

// fault injects a fault, or switches it off.
func (l *lab) fault(kind, target string, values ...string) {
	l.t.Helper()
	run(l.t, "hl-lab", append([]string{"fault", "--dir", l.dir, kind, target}, values...)...).mustExit(l.t, 0)
}

// hangTimeout stops a wait that would never finish. It is not a speed requirement for the product.
const hangTimeout = 3 * time.Minute

// eventually polls until ok returns true, or fails the test with the last answer. Each poll starts a program,
// so the interval grows over time.
func (l *lab) eventually(what string, ok func() (bool, string)) {
	l.t.Helper()
	began := time.Now()
	for {
		is, why := ok()
		if is {
			return
		}
		if time.Since(began) > hangTimeout {
			l.t.Fatalf("not within %s: %s: %s", hangTimeout, what, why)
		}
		time.Sleep(min(100*time.Millisecond+time.Since(began)/10, time.Second))
	}
}

// process is a running process of the lab.
type process struct {
	pid  int
	argv []string
}

// processes returns those of our programs that name the lab's folder.
func (l *lab) processes() []process {
	entries, err := os.ReadDir("/proc")
	if err != nil {
		l.t.Fatal(err)
	}
	var list []process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		text, err := os.ReadFile(filepath.Join("/proc", e.Name(), "cmdline"))
		if err != nil || len(text) == 0 || !bytes.Contains(text, []byte(l.dir)) {
			continue
		}
		exe, err := os.Readlink(filepath.Join("/proc", e.Name(), "exe"))
		if err != nil || !strings.HasPrefix(exe, bin+"/") {
			continue
		}
		list = append(list, process{pid, strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")})
	}
	return list
}

// find returns the one process whose arguments match.
func (l *lab) find(what string, match func(argv string) bool) (int, bool) {
	var found []int
	for _, p := range l.processes() {
		if match(strings.Join(p.argv, " ")) {
			found = append(found, p.pid)
		}
	}
	if len(found) > 1 {
		l.t.Fatalf("%d processes are %s: %v", len(found), what, found)
	}
	if len(found) == 0 {
		return 0, false
	}
	return found[0], true
}

func (l *lab) agentPID(host string) (int, bool) {
	return l.find("the agent of "+host, func(argv string) bool {
		return strings.Contains(argv, "/hosts/"+host+"/agent/agent.yaml") && !strings.Contains(argv, " driver ")
	})
}

func (l *lab) driverPID(host string) (int, bool) {
	return l.find("the driver of "+host, func(argv string) bool {
		return strings.Contains(argv, " driver ") && strings.Contains(argv, "/hosts/"+host+"/")
	})
}

func (l *lab) controllerPID(name string) (int, bool) {
	return l.find(name, func(argv string) bool { return strings.Contains(argv, "/controllers/"+name+"/controller.yaml") })
}

// kill runs kill -9. It does not wait, so that several processes can die at the same moment.
func (l *lab) kill(pid int) {
	_ = syscall.Kill(pid, syscall.SIGKILL) // the process may have exited already
	l.killed = append(l.killed, pid)
}

// awaitKilled waits until the last thread of each killed process has exited. Until then, the process holds its ports.
func (l *lab) awaitKilled() {
	l.t.Helper()
	for _, pid := range l.killed {
		l.eventually(fmt.Sprintf("process %d has exited", pid), func() (bool, string) {
			status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
			return err != nil || (bytes.Contains(status, []byte("State:\tZ")) && bytes.Contains(status, []byte("Threads:\t1\n"))), string(status)
		})
	}
	l.killed = nil
}
