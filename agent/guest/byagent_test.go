package guest_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homeiac/homelab/agent/guest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// newLocalAgent returns a guest agent that runs its commands on this machine, with a temporary folder for /run. It truncates
// each output to 64 kB, or to 1 MiB with base64.
func newLocalAgent(t *testing.T) (*agent, string) {
	t.Helper()
	run := t.TempDir()
	return &agent{exec: func(req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
		argv := make([]string, 0, len(req.GetArgv()))
		for _, a := range req.GetArgv() {
			argv = append(argv, strings.ReplaceAll(a, "/run/hl.", run+"/hl."))
		}
		cmd := exec.Command(argv[0], argv[1:]...)
		var out, errs bytes.Buffer
		cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(req.GetStdin()), &out, &errs
		err := cmd.Run()
		var ee *exec.ExitError
		if err != nil && !errors.As(err, &ee) {
			return nil, err
		}
		r := &driverv1.ExecResponse{Stdout: bytes.ReplaceAll(out.Bytes(), []byte(run), []byte("/run")), Stderr: errs.Bytes(), Exit: int32(cmd.ProcessState.ExitCode())}
		if len(r.GetStdout()) > 1<<20 {
			r.Stdout = r.GetStdout()[:1<<20]
			r.Truncated = true
		}
		return r, nil
	}}, run
}

func TestLongOutputIsFetchedThroughTheGuestAgent(t *testing.T) {
	a, run := newLocalAgent(t)
	sh := guest.OpenAgent(a, nil)
	want := bytes.Repeat([]byte("0123456789abcde\x00"), 100_000) // 1.6 MB, not text
	file := filepath.Join(t.TempDir(), "data")
	if err := os.WriteFile(file, want, 0o600); err != nil {
		t.Fatal(err)
	}

	var out, errs bytes.Buffer
	exit, err := sh.RunCommand(t.Context(), []string{"sh", "-c", `cat "$1"; cat >&2; exit 7`, "x", file}, strings.NewReader("to stderr"), &out, &errs)
	if err != nil {
		t.Fatalf("Command: %v", err)
	}
	if exit != 7 {
		t.Errorf("exit code = %v, want 7", exit)
	}
	if !bytes.Equal(out.Bytes(), want) {
		t.Errorf("stdout has %v other bytes, want the %v of the file", out.Len(), len(want))
	}
	if got, want := errs.String(), "to stderr"; got != want {
		t.Errorf("stderr = %q, want %q", got, want)
	}
	for _, argv := range a.calls {
		if strings.Contains(strings.Join(argv, " "), "to stderr") {
			t.Errorf("standard input in argv: %q", argv)
		}
	}
	if left, _ := os.ReadDir(run); len(left) != 0 {
		t.Errorf("left in the guest: %v", left)
	}

	// For a plain script, such a long output is an error, and is not truncated.
	if _, err := sh.Run(t.Context(), "cat "+file, nil); !errors.Is(err, errdefs.ErrUnsupported) {
		t.Errorf("Run: got %v, want ErrUnsupported", err)
	}
}

func TestArgumentsAndExitCodesGoThroughTheGuestAgentAsTheyAre(t *testing.T) {
	a, _ := newLocalAgent(t)
	sh := guest.OpenAgent(a, nil)
	var out, errs bytes.Buffer
	exit, err := sh.RunCommand(t.Context(), []string{"printf", "%s|", "two words", "it's", "$HOME;rm *", ""}, nil, &out, &errs)
	if err != nil {
		t.Fatalf("Command: %v", err)
	}
	if exit != 0 {
		t.Errorf("exit code = %v, want 0", exit)
	}
	if got, want := out.String(), "two words|it's|$HOME;rm *||"; got != want {
		t.Errorf("output = %q, want %q", got, want)
	}

	out.Reset()
	exit, err = sh.RunCommand(t.Context(), []string{"/no/such/program"}, nil, &out, &errs)
	if err != nil {
		t.Fatalf("Command: %v", err)
	}
	if exit != 127 {
		t.Errorf("exit code = %v, want 127", exit)
	}
	if got, want := errs.String(), "/no/such/program"; !strings.Contains(got, want) {
		t.Errorf("stderr = %q, want it to contain %q", got, want)
	}
}
