package daemon_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/daemon"
	"github.com/homeiac/homelab/internal/errdefs"
)

func TestDaemonCommandLine(t *testing.T) {
	errRun := errors.New("the address is taken")
	for _, c := range []struct {
		name, args, out, log string
		err                  error
	}{
		{name: "its usual file", args: "", out: "", log: "msg=runs file=/etc/homelab/x.yaml\n", err: nil},
		{name: "another file", args: "--config y.yaml", out: "", log: "msg=runs file=y.yaml\n", err: nil},
		{name: "every call", args: "-v --config y.yaml", out: "", log: "level=DEBUG msg=called\n", err: nil},
		{name: "it cannot run", args: "--config bad.yaml", out: "", log: "", err: errRun},
		{name: "its version", args: "version", out: "\n", log: "", err: nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			cmd := daemon.Command("hl-x", "An example", "/etc/homelab/x.yaml", func(_ context.Context, file string, log *slog.Logger) error {
				if file == "bad.yaml" {
					return errRun
				}
				log.Info("runs", "file", file)
				log.Debug("called")
				return nil
			})

			var out, log bytes.Buffer
			cmd.SetOut(&out)
			cmd.SetErr(&log)
			cmd.SetArgs(strings.Fields(c.args))

			if err := cmd.ExecuteContext(t.Context()); !errors.Is(err, c.err) {
				t.Errorf("Execute = %v, want %v", err, c.err)
			}
			if !strings.HasSuffix(out.String(), c.out) {
				t.Errorf("stdout = %q, want the suffix %q", out.String(), c.out)
			}
			if !strings.Contains(log.String(), c.log) {
				t.Errorf("log = %q, want %q in it", log.String(), c.log)
			}
			if strings.Contains(log.String(), "DEBUG") != strings.Contains(c.args, "-v") {
				t.Errorf("calls are logged only when asked for: %q", log.String())
			}
		})
	}
}

func runWithUnusableConfig(context.Context, string, *slog.Logger) error {
	return errdefs.Errorf(errdefs.ErrInvalid, "/etc/homelab/x.crt does not exist")
}

// runInSubprocess runs one test of this binary in a new process, with HL_X set, and returns the exit code.
func runInSubprocess(t *testing.T, name string) int {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run", "^"+name+"$")
	cmd.Env = append(os.Environ(), "HL_X=1")
	_ = cmd.Run()
	return cmd.ProcessState.ExitCode()
}
