//go:build e2e

package e2e

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// bin is the folder of the programs under test.
var bin string

// reaper receives the folders of labs, one on each line. It stops the leftover labs after the test process has exited,
// because a timeout or Ctrl-C runs no cleanup.
var reaper io.Writer

// reaperVar makes the test binary act as the reaper. Its value is bin.
const reaperVar = "HOMELAB_E2E_UNDERTAKER"

func TestMain(m *testing.M) {
	if dir := os.Getenv(reaperVar); dir != "" {
		stopLeftoverLabs(dir, os.Args[1])
		return
	}
	// These tests wait more than they compute. -parallel overrides this.
	if err := flag.Set("test.parallel", strconv.Itoa(3*runtime.GOMAXPROCS(0))); err != nil {
		panic(err)
	}
	flag.Parse()
	if err := prepare(); err != nil {
		fmt.Fprintln(os.Stderr, "e2e:", err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// runInParallel runs a test beside others.
func runInParallel(t *testing.T) { t.Parallel() }

// sweepsAll returns true in the release check, which tries every case where CI tries a sample.
func sweepsAll() bool { return os.Getenv("SWEEP") == "all" }

// sample returns n evenly spaced cases of one behaviour, or all of them in the release check. Two cases are the first and the last.
func sample[T any](all []T, n int) (some []T) {
	if sweepsAll() || len(all) <= n {
		return all
	}
	if n == 1 {
		return []T{all[len(all)/2]}
	}

	for i := range n {
		some = append(some, all[i*(len(all)-1)/(n-1)])
	}
	return some
}

// skipForMissing skips a test that needs what is not on this machine. In CI, that is a failure.
func skipForMissing(t *testing.T, what string) {
	t.Helper()
	t.Skipf("there is no %s on this machine; make test-deps installs it", what)
}

// prepare finds the programs, creates one temporary folder for the tests and the programs, and starts the reaper.
func prepare() error {
	dir := os.Getenv("HOMELAB_BIN")
	if dir == "" {
		dir = "../../bin"
	}
	var err error
	if bin, err = filepath.Abs(dir); err != nil {
		return err
	}
	for _, p := range []string{"hlctl", "hl-agent", "hl-controller", "hl-lab"} {
		if _, err := os.Stat(filepath.Join(bin, p)); err != nil {
			return fmt.Errorf("%w; make build makes it", err)
		}
	}

	self, err := os.Executable()
	if err != nil {
		return err
	}
	tmp, err := os.MkdirTemp("", "hl")
	if err != nil {
		return err
	}
	// The programs of several labs share a few cores, so further threads would only cost time.
	if err := errors.Join(os.Setenv("TMPDIR", tmp), os.Setenv("GOMAXPROCS", "1")); err != nil {
		return err
	}

	cmd := exec.Command(self, tmp)
	cmd.Env = append(os.Environ(), reaperVar+"="+bin)
	// The reaper has its own session, so that Ctrl-C does not reach it. It does not share our output, or go test would wait for it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	reaper = in
	return cmd.Start()
}

// stopLeftoverLabs waits until the tests have exited. It then stops the labs that are still registered, and removes the
// temporary folder. A line with "-" before the folder unregisters a lab.
func stopLeftoverLabs(bin, tmp string) {
	left := map[string]bool{}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		if dir, done := strings.CutPrefix(lines.Text(), "-"); done {
			delete(left, dir)
		} else {
			left[dir] = true
		}
	}
	for dir := range left {
		removeControlGroups(nil, dir)
		_ = exec.Command(filepath.Join(bin, "hl-lab"), "down", "--dir", dir).Run() // there is nobody left to tell
	}
	if os.Getenv("HOMELAB_E2E_KEEP") == "" {
		removeAll(tmp)
	}
}

// removeAll removes a lab's folder; guests make folders that cannot be written.
func removeAll(dir string) {
	_ = filepath.WalkDir(dir, func(path string, d os.DirEntry, _ error) error {
		if d != nil && d.IsDir() {
			return os.Chmod(path, 0o700)
		}
		return nil
	})
	_ = os.RemoveAll(dir)
}
