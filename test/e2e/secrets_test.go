//go:build e2e

package e2e

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// watchProcesses collects arguments and environments of all processes of the
// lab, until the returned function is called.
func (l *lab) watchProcesses() (stop func() []string) {
	end := make(chan struct{})
	done := make(chan struct{})
	seen := map[string]bool{}
	go func() {
		defer close(done)
		reads := map[string]int{}
		for {
			entries, _ := os.ReadDir("/proc")
			for _, e := range entries {
				// Only a new process changes its arguments, when it executes its program.
				if reads[e.Name()] == 10 {
					continue
				}
				reads[e.Name()]++

				dir := filepath.Join("/proc", e.Name())
				if exe, _ := os.Readlink(dir + "/exe"); !strings.HasPrefix(exe, bin+"/") {
					continue
				}
				for _, file := range []string{"/cmdline", "/environ"} {
					text, _ := os.ReadFile(dir + file)
					seen[string(text)] = true
				}
			}

			select {
			case <-end:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()

	return func() []string {
		close(end)
		<-done
		return slices.Collect(maps.Keys(seen))
	}
}

// mustNotExposeToken checks that no process and no output of the apply had the secret part of the join token, and returns that part.
func mustNotExposeToken(l *lab, processes []string, a runResult) string {
	l.t.Helper()
	text, err := readSparseFile(filepath.Join(l.guestFiles("k3s-1"), "var/lib/rancher/k3s/server/token"))
	if err != nil {
		l.t.Fatal(err)
	}
	_, secret, ok := strings.Cut(strings.TrimSpace(string(text)), "::server:")
	if !ok || len(secret) < 20 {
		l.t.Fatal("the token has no secret part that could be looked for")
	}

	if len(processes) < 20 {
		l.t.Errorf("only %d processes were seen", len(processes))
	}
	for _, p := range processes {
		if strings.Contains(p, secret) {
			l.t.Errorf("a process had the token: %q", strings.ReplaceAll(p, secret, "SECRET"))
		}
	}
	if strings.Contains(a.String()+a.allText(), secret) {
		l.t.Error("apply printed the token")
	}
	return secret
}

// tokenIsNowhere looks for the secret part of the join token in everything that
// the lab wrote and ran.
func tokenIsNowhere(l *lab, processes []string, a runResult) {
	secret := mustNotExposeToken(l, processes, a)
	for _, e := range a.events {
		if e.Call != nil && strings.Contains(strings.Join(e.Call.Args, " ")+e.Call.Error, secret) || strings.Contains(e.Text, secret) {
			l.t.Errorf("the event of step %s holds the token", e.Step)
		}
	}

	guests := 0
	l.walk(func(path string, info fs.FileInfo) {
		data, err := readSparseFile(path)
		if err != nil || !bytes.Contains(data, []byte(secret)) {
			return
		}
		_, inside, isGuest := strings.Cut(path, ".fs/")
		switch {
		case strings.Contains(path, "/agent/state/snapshots/") && info.Mode().Perm() == 0o600: // a restore needs it
		case !isGuest:
			l.t.Errorf("the token lies in %s", path)
		case strings.HasPrefix(inside, "var/lib/rancher/k3s/server/"):
			guests++ // k3s's own data, in a folder of root's
		case info.Mode().Perm() != 0o600:
			l.t.Errorf("the token lies in %s with mode %v", path, info.Mode())
		default:
			guests++
		}
	})

	if guests < 5 {
		l.t.Errorf("the token was found in %d files of guests; this looks at the wrong thing", guests)
	}
}
