package daemon

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homeiac/homelab/internal/sys/durable"
	"github.com/homeiac/homelab/internal/sys/version"
)

// lifecycleFile records how the daemon's last process ended, so that the next process can log why it was
// started. It is in the state folder, and losing it does no harm.
const lifecycleFile = "life.json"

// Lifecycle records the start and exit of a daemon process.
type Lifecycle struct {
	// StartReason describes how the previous process ended, for the log.
	StartReason string

	file    string
	log     *slog.Logger
	current record
}

type record struct {
	Version string `json:"version"`
	// Boot is the kernel's boot id. It is empty if /proc hides it, as it does under the
	// controller's systemd unit.
	Boot string `json:"boot,omitempty"`
	// Up is the machine's uptime when the process started.
	Up time.Duration `json:"up"`
	// Ended is the exit reason. It is empty while the process runs, and after a crash.
	Ended string `json:"ended,omitempty"`
}

// RecordStart records a start in the state folder, and finds out why the process was started. If it
// cannot write the file, it logs that, and the daemon continues.
func RecordStart(state string, log *slog.Logger) *Lifecycle {
	l := &Lifecycle{file: filepath.Join(state, lifecycleFile), log: log, current: record{Version: version.String()}}
	if id, err := os.ReadFile("/proc/sys/kernel/random/boot_id"); err == nil {
		l.current.Boot = strings.TrimSpace(string(id))
	}
	var up unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &up); err == nil {
		l.current.Up = time.Duration(up.Nano())
	}

	var was *record
	if text, err := os.ReadFile(l.file); err == nil && json.Unmarshal(text, &was) != nil {
		log.Warn("damaged file replaced", "file", l.file)
		l.StartReason = "unknown"
	} else {
		l.StartReason = startReason(was, l.current)
	}

	l.write()
	return l
}

// RecordExit records why the process ends: err, or the cause of ctx.
func (l *Lifecycle) RecordExit(ctx context.Context, err error) {
	if err == nil {
		err = context.Cause(ctx)
	}
	l.current.Ended = "done"
	if err != nil {
		l.current.Ended = err.Error()
	}
	l.write()
}

func (l *Lifecycle) write() {
	text, err := json.Marshal(l.current)
	if err == nil {
		err = durable.Write(l.file, text)
	}
	if err != nil {
		l.log.Warn("the reason for this stop cannot be stored", "error", err)
	}
}

// startReason derives the reason for this start from the previous process's record.
func startReason(was *record, is record) string {
	if was == nil {
		return "first start with this state folder"
	}
	ended := "the previous process was stopped: " + was.Ended
	if was.Ended == "" {
		ended = "the previous process ended unexpectedly: it was killed, crashed, or lost power"
	}
	switch {
	case was.Boot != "" && is.Boot != "" && was.Boot != is.Boot, is.Up < was.Up:
		return "the machine booted; " + ended
	case was.Version != is.Version:
		return fmt.Sprintf("version %s replaces %s; %s", is.Version, was.Version, ended)
	}
	return ended
}
