package daemon

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDaemonKnowsItsStartReason(t *testing.T) {
	was := record{Version: "1.0", Boot: "a", Up: time.Hour, Ended: "terminated signal received"}
	is := record{Version: "1.0", Boot: "a", Up: 2 * time.Hour}
	with := func(r record, change func(*record)) record { change(&r); return r }
	killed := with(was, func(r *record) { r.Ended = "" })

	for _, c := range []struct {
		name    string
		was     *record
		is      record
		because []string
	}{
		{name: "nothing was there", was: nil, is: is, because: []string{"first start"}},
		{name: "it was restarted", was: &was, is: is, because: []string{"was stopped: terminated signal received"}},
		{name: "it was killed", was: &killed, is: is, because: []string{"ended unexpectedly"}},
		{
			name: "it was upgraded", was: &was, is: with(is, func(r *record) { r.Version = "1.1" }),
			because: []string{"version 1.1 replaces 1.0", "terminated"},
		},
		{
			name: "the machine was booted", was: &was, is: with(is, func(r *record) { r.Boot = "b" }),
			because: []string{"the machine booted", "terminated"},
		},
		{
			name: "the machine lost its power", was: &killed, is: with(is, func(r *record) { r.Boot = "b" }),
			because: []string{"the machine booted", "ended unexpectedly"},
		},
		{
			name: "the boot's name is not to be seen", was: &was, is: record{Version: "1.0", Up: time.Minute},
			because: []string{"the machine booted"},
		},
	} {
		got := startReason(c.was, c.is)
		for _, want := range c.because {
			if !strings.Contains(got, want) {
				t.Errorf("%s: reason = %q, want %q in it", c.name, got, want)
			}
		}
	}
}

func TestStartReasonNamesHowTheLastProcessEnded(t *testing.T) {
	dir := t.TempDir()
	log := slog.New(slog.DiscardHandler)
	wantReason := func(l *Lifecycle, want string) {
		t.Helper()
		if !strings.Contains(l.StartReason, want) {
			t.Errorf("reason = %q, want %q in it", l.StartReason, want)
		}
	}

	wantReason(RecordStart(dir, log), "first start")

	second := RecordStart(dir, log) // the first process recorded no exit
	wantReason(second, "ended unexpectedly")

	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("terminated signal received"))
	second.RecordExit(ctx, nil)
	third := RecordStart(dir, log)
	wantReason(third, "terminated signal received")

	third.RecordExit(t.Context(), errors.New("the disk is full"))
	wantReason(RecordStart(dir, log), "the disk is full")

	// A file that cannot be read or written does not stop the daemon.
	if err := os.WriteFile(filepath.Join(dir, lifecycleFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := RecordStart(dir, log).StartReason; got != "unknown" {
		t.Errorf("reason after a damaged file = %q, want unknown", got)
	}
	RecordStart(filepath.Join(dir, "gone"), log).RecordExit(t.Context(), nil)
}
