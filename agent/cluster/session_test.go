package cluster

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/homeiac/homelab/agent/guest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// This machine's own shell runs the scripts.
func TestFileOfAnySizeGoesThroughGuestAgent(t *testing.T) {
	most := 0
	run := func(req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
		most = max(most, len(req.GetStdin()))
		cmd := exec.Command(req.GetArgv()[0], req.GetArgv()[1:]...)
		cmd.Stdin = bytes.NewReader(req.GetStdin())
		out, err := cmd.Output()
		return &driverv1.ExecResponse{Stdout: out}, err
	}
	sh := guest.OpenAgent(oneVM{exec: run}, &homelabv1.Identity{})
	s := &session{sh: sh, e: func(*homelabv1.Event) {}}
	file := filepath.Join(t.TempDir(), "it's", "binary")

	for _, size := range []int{0, 10, guestAgentChunkBytes, guestAgentChunkBytes + 1, 2 * guestAgentChunkBytes, 3*guestAgentChunkBytes - 7} {
		want := bytes.Repeat([]byte("0123456\x00"), size/8+1)[:size]
		if err := s.writeFile(t.Context(), "binary", file, 0o755, bytes.NewReader(want)); err != nil {
			t.Fatalf("write %v bytes: %v", size, err)
		}
		got, err := os.ReadFile(file)
		st, _ := os.Stat(file)
		if err != nil {
			t.Fatalf("%d bytes: %v", size, err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("%d bytes: the file has %v other bytes, want those that were written", size, len(got))
		}
		if got := st.Mode().Perm(); got != 0o755 {
			t.Errorf("%d bytes: mode = %#o, want %#o", size, got, 0o755)
		}
		if left, _ := os.ReadDir(filepath.Dir(file)); len(left) != 1 {
			t.Errorf("%d bytes: left %v", size, left)
		}
	}

	if most > guestAgentChunkBytes {
		t.Errorf("%d bytes at once", most)
	}
}
