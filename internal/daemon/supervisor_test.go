package daemon_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/homeiac/homelab/internal/daemon"
)

// fakeSystemd listens as the service manager does, and returns a function that reads the next notification.
func fakeSystemd(t *testing.T) (nextMessage func() string) {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "notify")
	c, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	t.Setenv("NOTIFY_SOCKET", socket)
	return func() string {
		t.Helper()
		buf := make([]byte, 4096)
		_ = c.SetReadDeadline(time.Now().Add(20 * time.Second))
		n, err := c.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		return string(buf[:n])
	}
}

func TestSystemdIsNotifiedOfReadinessLivenessAndStop(t *testing.T) {
	nextMessage := fakeSystemd(t)
	t.Setenv("WATCHDOG_USEC", "20000")
	s := daemon.SystemdSupervisor(slog.New(slog.DiscardHandler))
	s.Ready("host pve1")
	beat, stop := s.WatchdogTicks()
	defer stop()
	<-beat
	s.FeedWatchdog()
	s.Stopping("waits for qm")
	for _, want := range []string{"READY=1\nSTATUS=host pve1", "WATCHDOG=1", "STOPPING=1\nSTATUS=waits for qm"} {
		if got := nextMessage(); got != want {
			t.Errorf("it hears %q, want %q", got, want)
		}
	}
}

func TestWatchdogOfAnotherProcessIsNotFed(t *testing.T) {
	t.Setenv("WATCHDOG_USEC", "20000")
	t.Setenv("WATCHDOG_PID", "1")
	if beat, _ := daemon.SystemdSupervisor(slog.New(slog.DiscardHandler)).WatchdogTicks(); beat != nil {
		t.Error("it beats")
	}
}

func TestNotificationsAreSkippedWithoutSystemd(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", "")
	t.Setenv("WATCHDOG_USEC", "")
	for _, s := range []*daemon.Supervisor{nil, daemon.SystemdSupervisor(slog.New(slog.DiscardHandler))} {
		s.Ready("x")
		s.FeedWatchdog()
		s.Stopping("x")
		if beat, stop := s.WatchdogTicks(); beat != nil {
			t.Error("it beats")
		} else {
			stop()
		}
	}
}

func TestLogSaysWhyDaemonStopped(t *testing.T) {
	var log strings.Builder
	cmd := daemon.Command("hl-x", "An example", "x.yaml", func(ctx context.Context, _ string, _ *slog.Logger) error {
		<-ctx.Done()
		return nil
	})
	cmd.SetErr(&log)
	cmd.SetArgs([]string{})

	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("terminated signal received"))
	if err := cmd.ExecuteContext(ctx); err != nil {
		t.Fatal(err)
	}

	lines := strings.Split(strings.TrimSpace(log.String()), "\n")
	if len(lines) != 2 {
		t.Fatalf("log = %q, want 2 lines", lines)
	}
	for _, want := range []string{"msg=stopping", `reason="terminated signal received"`, "version="} {
		if !strings.Contains(lines[0], want) {
			t.Errorf("first line = %q, want %q in it", lines[0], want)
		}
	}
	if want := "msg=stopped"; !strings.Contains(lines[1], want) {
		t.Errorf("second line = %q, want %q in it", lines[1], want)
	}
}

// An unusable configuration does not fix itself, so systemd must not keep restarting the daemon.
func TestUnusableConfigurationHasItsOwnExitCode(t *testing.T) {
	if os.Getenv("HL_X") != "" {
		cmd := daemon.Command("hl-x", "An example", "x.yaml", runWithUnusableConfig)
		cmd.SetArgs([]string{})
		daemon.Main(cmd)
		return
	}
	exit := runInSubprocess(t, "TestUnusableConfigurationHasItsOwnExitCode")
	if exit != 78 {
		t.Errorf("exit code %d, want 78", exit)
	}
}
