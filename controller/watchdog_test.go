package controller

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The other tests have no NOTIFY_SOCKET, so their controllers send no notifications to systemd.
func TestControllerNotifiesSystemdAndFeedsWatchdog(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "notify")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()

	t.Setenv("NOTIFY_SOCKET", socket)
	t.Setenv("WATCHDOG_USEC", "20000")
	f := newFleet(t, hostNames(1)...)
	f.startController()

	for _, want := range []string{"READY=1\nSTATUS=controller ", "WATCHDOG=1", "WATCHDOG=1"} {
		buf := make([]byte, 4096)
		_ = systemd.SetReadDeadline(time.Now().Add(20 * time.Second))
		n, err := systemd.Read(buf)
		if err != nil {
			t.Fatalf("systemd.Read: %v", err)
		}
		if !strings.HasPrefix(string(buf[:n]), want) {
			t.Fatalf("buf[:n] = %q, want it to begin with %q", string(buf[:n]), want)
		}
	}
}
