package daemon

import (
	"log/slog"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// Supervisor sends notifications to the service manager: systemd, for a unit of Type=notify.
// Without a service manager (in a terminal or in the lab), its methods do nothing.
type Supervisor struct {
	send     func(state string)
	interval time.Duration // half the watchdog timeout; 0 without a watchdog
}

// SystemdSupervisor finds the service manager from the environment (NOTIFY_SOCKET, WATCHDOG_USEC).
func SystemdSupervisor(log *slog.Logger) *Supervisor {
	watchdogTimeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("watchdog", "error", err)
	}
	return NewSupervisor(watchdogTimeout, func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			log.Warn("service manager", "error", err)
		}
	})
}

// NewSupervisor returns a Supervisor that passes sd_notify(3) messages to send. A watchdogTimeout of 0 disables the watchdog.
func NewSupervisor(watchdogTimeout time.Duration, send func(state string)) *Supervisor {
	return &Supervisor{send: send, interval: watchdogTimeout / 2}
}

// Ready tells systemd that the daemon has started. systemctl status shows status.
func (s *Supervisor) Ready(status string) {
	s.notify(daemon.SdNotifyReady + "\nSTATUS=" + status)
}

// Stopping tells systemd that the daemon is stopping. status says what it still waits for.
func (s *Supervisor) Stopping(status string) {
	s.notify(daemon.SdNotifyStopping + "\nSTATUS=" + status)
}

// FeedWatchdog tells the watchdog that the daemon's main loop still runs.
func (s *Supervisor) FeedWatchdog() { s.notify(daemon.SdNotifyWatchdog) }

// WatchdogTicks returns a channel that ticks when FeedWatchdog is due, until stop is called. It
// never ticks without a watchdog. Use it in the daemon's main loop: a separate goroutine would keep
// reporting that a stuck daemon is fine.
func (s *Supervisor) WatchdogTicks() (beat <-chan time.Time, stop func()) {
	if s == nil || s.interval <= 0 {
		return nil, func() {}
	}
	t := time.NewTicker(s.interval)
	return t.C, t.Stop
}

func (s *Supervisor) notify(state string) {
	if s != nil {
		s.send(state)
	}
}
