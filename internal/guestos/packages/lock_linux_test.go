package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestScriptNamesOnlyTheLockHolder(t *testing.T) {
	for _, name := range []string{"lock", "lock-frontend"} {
		dir := t.TempDir()
		lockers := func() string {
			text := strings.ReplaceAll(joinScripts([]string{"system"}), "/var/lib/dpkg", dir) + "\nsection test lockers"
			out, _ := exec.CommandContext(t.Context(), "sh", "-c", text).Output()
			o, err := parseOutput(out, "test")
			if err != nil {
				t.Fatal(err)
			}
			return o.text("test")
		}

		f, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		if got := lockers(); got != "" {
			t.Errorf("%s is only open: got %q, want no process", name, got)
		}

		if err := syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK}); err != nil {
			t.Fatal(err)
		}
		if got, want := lockers(), fmt.Sprintf("(process %d)", os.Getpid()); !strings.HasSuffix(got, want) {
			t.Errorf("%s is locked: got %q, want %q", name, got, want)
		}
	}
}
