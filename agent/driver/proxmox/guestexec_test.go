package proxmox_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/drivertest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

func guestExec(ctx context.Context, d driver.Driver, timeout time.Duration, argv ...string) (*driverv1.ExecResponse, error) {
	return d.Exec(ctx, &driverv1.ExecRequest{Identity: drivertest.Identity(201), Argv: argv, Stdin: []byte("from stdin\n"), Deadline: durationpb.New(timeout)})
}

func TestExecKeepsArgumentsAndExitCode(t *testing.T) {
	h := newHost(t)
	h.writeBesideRoot("clean-201", "yes")
	d := startVM(t, h)
	out, err := guestExec(t.Context(), d, 20*time.Second, "/bin/sh", "-c", `printf '<%s>' "$@"; cat >&2; exit 3`, "sh", "a b", "$x;'\"", "--timeout", "é", "")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := string(out.GetStdout()), `<a b><$x;'"><--timeout><é><>`; got != want {
		t.Errorf("arguments %q, want %q", got, want)
	}
	if got, want := string(out.GetStderr()), "from stdin\n"; got != want {
		t.Errorf("stderr = %q, want %q", got, want)
	}
	if got := out.GetExit(); got != 3 {
		t.Errorf("exit code = %v, want 3", got)
	}
	if out.GetTruncated() {
		t.Error("truncated = true, want false")
	}
}

func TestExecMayOutlastQMWait(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	h.writeBesideRoot("clean-201", "yes")
	d := startVM(t, h)
	d.SetExecWait(time.Second)
	out, err := guestExec(t.Context(), d, 30*time.Second, "/bin/sh", "-c", "sleep 1.3; echo done; exit 7")
	if err != nil {
		t.Fatalf("guestExec: %v", err)
	}
	if got, want := string(out.GetStdout()), "done\n"; got != want {
		t.Errorf("stdout = %q, want %q", got, want)
	}
	if got := out.GetExit(); got != 7 {
		t.Errorf("exit code = %v, want 7", got)
	}
	if !h.hasRun("qm guest exec-status 201 1") {
		t.Errorf("calls %v", h.calls())
	}
}

func TestExecTimeoutSaysWhereCommandRuns(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	d := startVM(t, h)
	h.wrapProgram("qm", `if [ "$1" = guest ]; then echo '{"pid":152}'; exit 0; fi`)
	d.SetExecWait(time.Second)
	_, err := guestExec(t.Context(), d, 1500*time.Millisecond, "/bin/sleep", "1000")
	expect.ErrorOf(t, "guestExec", err, errdefs.ErrUnavailable, "process 152")

	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(200*time.Millisecond, cancel)
	_, err = guestExec(ctx, d, time.Hour, "/bin/sleep", "1000")
	expect.ErrorOf(t, "guestExec", err, context.Canceled, "process 152")
}

func TestExecRetriesUnreachableGuestAgent(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	d := startVM(t, h)
	h.wrapProgram("qm", `if [ "$2" = exec ]; then echo '{"pid":152}'; exit 0; fi
if [ "$2" = exec-status ] && [ ! -e $HOST/again ]; then touch $HOST/again; echo "QEMU guest agent is not running" >&2; exit 255; fi
if [ "$2" = exec-status ]; then printf '{"exited":1,"exitcode":0,"out-data":"\351\303\251"}'; exit 0; fi`)
	out, err := guestExec(t.Context(), d, 30*time.Second, "/bin/true")
	if err != nil {
		t.Fatalf("guestExec: %v", err)
	}
	if got, want := string(out.GetStdout()), "\xe9\xc3\xa9"; got != want {
		t.Errorf("stdout = %q, want %q", got, want)
	}
}

// The driver runs as a plugin, so that its answers are protobuf messages.
func TestOutputThatIsNotUTF8ComesThrough(t *testing.T) {
	h := newHost(t)
	startVM(t, h)
	h.wrapProgram("qm", `if [ "$1" = guest ]; then printf '{"exited":1,"exitcode":1,"out-data":"caf\351\\n","err-data":"\377\376","out-truncated":1}'; exit 0; fi`)
	out, err := guestExec(t.Context(), h.startPlugin(), 20*time.Second, "/bin/true")
	if err != nil {
		t.Fatalf("guestExec: %v", err)
	}
	if got, want := string(out.GetStdout()), "caf\xe9\n"; got != want {
		t.Errorf("stdout = %q, want %q", got, want)
	}
	if got, want := string(out.GetStderr()), "\xff\xfe"; got != want {
		t.Errorf("stderr = %q, want %q", got, want)
	}
	if got := out.GetExit(); got != 1 {
		t.Errorf("exit code = %v, want 1", got)
	}
	if !out.GetTruncated() {
		t.Error("truncated = false, want true")
	}
}
