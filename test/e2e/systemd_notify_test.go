//go:build e2e

package e2e

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/homeiac/homelab/test/expect"
)

// stopAgent ends an agent as systemctl stop does, and returns its process.
func (l *lab) stopAgent(host string) (pid int) {
	l.t.Helper()
	pid, ok := l.agentPID(host)
	if !ok {
		l.t.Fatalf("no agent of %s runs", host)
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		l.t.Fatal(err)
	}
	return pid
}

func (l *lab) awaitEnd(pid int) {
	l.t.Helper()
	l.eventually("the agent has ended", func() (bool, string) {
		stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
		return err != nil, string(stat)
	})
}

// The agent notifies systemd that it is ready, alive and stopping, in that order. Its exit code shows that it was stopped.
func agentNotifiesSystemd(l *lab) {
	t := l.t
	l.awaitEnd(l.stopAgent("pve1"))

	socket := l.path("notify")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()

	agent := exec.CommandContext(t.Context(), filepath.Join(bin, "hl-agent"), "--config", l.path("hosts", "pve1", "agent", "agent.yaml"))
	agent.Env = append(os.Environ(), "NOTIFY_SOCKET="+socket, "WATCHDOG_USEC=100000")
	var log strings.Builder
	agent.Stderr = &log
	startTied(t, agent)

	hears := func(want string) {
		t.Helper()
		_ = systemd.SetReadDeadline(time.Now().Add(hangTimeout))
		for {
			buf := make([]byte, 4096)
			n, err := systemd.Read(buf)
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasPrefix(string(buf[:n]), want) {
				return
			}
			if string(buf[:n]) != "WATCHDOG=1" {
				t.Fatalf("it hears %q, want %q", buf[:n], want)
			}
		}
	}

	hears("READY=1\nSTATUS=host pve1 ")
	hears("WATCHDOG=1")
	if err := agent.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	hears("STOPPING=1\n")
	if err := agent.Wait(); err != nil {
		t.Errorf("it ended with %v", err)
	}

	for _, line := range []string{`msg="agent starts" name=pve1`, "msg=stopping", `reason="terminated signal received"`, "msg=stopped"} {
		if !strings.Contains(log.String(), line) {
			t.Errorf("its log does not say %s:\n%s", line, log.String())
		}
	}

	// Without the agent's certificate, systemd must not keep restarting it.
	if err := os.Remove(l.path("pki", "pve1.pem")); err != nil {
		t.Fatal(err)
	}
	out := run(t, "hl-agent", "--config", l.path("hosts", "pve1", "agent", "agent.yaml"))
	out.wantExit(t, 78)
	expect.Contains(t, out.stderr, "hlctl hosts add")
}
