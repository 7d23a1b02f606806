package programs

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/driver/proxmox/files"
)

func TestOutputsThatNobodyWaitsForAreRemoved(t *testing.T) {
	r := New(files.New(t.TempDir(), "/proc"), t.TempDir(), slog.New(slog.DiscardHandler))
	gone := exec.Command("true")
	if err := gone.Run(); err != nil {
		t.Fatal(err)
	}
	kept := fmt.Sprintf("1-%d-1.out", os.Getpid())
	for _, name := range []string{kept, fmt.Sprintf("1-%d-1.out", gone.Process.Pid), fmt.Sprintf("1-%d-1.in", gone.Process.Pid)} {
		if err := os.MkdirAll(r.calls, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(r.calls, name), []byte("secret"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	r.sweepCalls()
	left, err := os.ReadDir(r.calls)
	if err != nil {
		t.Fatalf("ReadDir: %v", err)
	}
	if len(left) != 1 {
		t.Fatalf("left = %v, want 1", left)
	}
	if got := left[0].Name(); got != kept {
		t.Errorf("left[0] name = %v, want %v", got, kept)
	}
}

func TestStdinIsNeverWrittenToDisk(t *testing.T) {
	f, err := newMemoryFile([]byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	text, err := io.ReadAll(f)
	if err != nil {
		t.Fatalf("ReadAll: %v", err)
	}
	if string(text) != "secret" {
		t.Errorf("text = %q, want secret", string(text))
	}
	where, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
	if err != nil {
		t.Fatalf("Readlink: %v", err)
	}
	if !strings.HasPrefix(where, "/memfd:") {
		t.Errorf("where = %q, want the prefix /memfd:", where)
	}
}
