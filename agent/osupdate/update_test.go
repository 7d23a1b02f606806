package osupdate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/guestos/packages"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/test/expect"
)

// section returns one section of a script's output.
func section(name, text string) string {
	return fmt.Sprintf("@@hl begin %s\n%s\n@@hl end %[1]s 0\n", name, text)
}

var (
	oneUpdate = section("apt", "Inst libc6 [2.36-9] (2.36-10 Debian:12.1/stable [amd64])")
	noUpdates = section("apt", "")
)

// endedJob returns the state of a finished installation. An interrupted one has no exit code.
func endedJob(exit string) string {
	return section("job", "install 1") + section("installed", "1") + section("settings", "") + section("exit", exit)
}

// fakeApt is the shell of a machine. It has the readings before and after a job, and that job's state.
type fakeApt struct {
	before, job, after string
	started            bool
	// Another program holds dpkg's lock until lockedUntil, and for lockedAfterJob after a job.
	lockedUntil    time.Time
	lockedAfterJob time.Duration
}

func (a *fakeApt) run(_ context.Context, input string) (guest.Result, error) {
	reads := strings.Contains(input, packages.ReadScript(true)) || strings.Contains(input, packages.ReadScript(false))
	awaits := strings.Contains(input, packages.AwaitScript())
	var out string
	switch {
	case reads && time.Now().Before(a.lockedUntil):
		out = oneUpdate + section("unfinished", "iU  libc6") + section("lockers", "apt (process 812)")
	case reads && a.started:
		out = a.after
	case reads:
		out = a.before
	case awaits && a.started:
		out = a.job
	case awaits:
		out = section("none", "")
	default:
		a.started = true
		a.lockedUntil = time.Now().Add(a.lockedAfterJob)
	}
	return guest.Result{Stdout: []byte(out + section("end", ""))}, nil
}

func (*fakeApt) close() {}

func (a *fakeApt) machine() *machine {
	return &machine{name: "web", key: "web", program: step.CallGuest, shell: a, stamp: func() string { return "" }, checkReady: func() error { return nil }}
}

func ignoreEvents(*homelabv1.Event) {}

func installOn(t *testing.T, m *machine) (*agentv1.StepResult, error) {
	t.Helper()
	return New("pve1", nil, nil, nil, time.Now).install(t.Context(), m, &homelabv1.Packages{}, ignoreEvents)
}

func TestInstallIsJudgedByPackagesNotExitCode(t *testing.T) {
	apt := &fakeApt{before: oneUpdate, job: endedJob("0"), after: noUpdates}
	result, err := installOn(t, apt.machine())
	if err != nil {
		t.Fatalf("all is set up: %v", err)
	}
	if got, want := result.GetText(), "installed 1 update"; got != want {
		t.Errorf("all is set up: text = %q, want %q", got, want)
	}

	apt = &fakeApt{before: oneUpdate, job: endedJob("0"), after: noUpdates + section("unfinished", "libc6")}
	_, err = installOn(t, apt.machine())
	expect.ErrorText(t, "libc6 is only unpacked", err, "not set up")
}

func TestInterruptedInstallIsNoSuccess(t *testing.T) {
	apt := &fakeApt{before: oneUpdate, job: endedJob(""), after: noUpdates}
	_, err := installOn(t, apt.machine())
	expect.ErrorText(t, "installOn", err, "was interrupted")
}

func TestInstallDoesNotStartOnUnreadyMachine(t *testing.T) {
	apt := &fakeApt{before: oneUpdate, job: endedJob("0"), after: noUpdates}
	shutsDown := errors.New("it is shutting down")
	m := apt.machine()
	m.checkReady = func() error { return shutsDown }
	_, err := installOn(t, m)
	if !errors.Is(err, shutsDown) {
		t.Errorf("installOn: got %v, want %v", err, shutsDown)
	}
	if apt.started {
		t.Error("apt started = true, want false")
	}
}

func TestInstallFailsIfNextKernelLacksModule(t *testing.T) {
	lacks := section("running", "6.8.0-1") + section("files", "1 1 /boot/vmlinuz-6.8.0-2") + section("dkms", "nvidia/550, 6.8.0-1, x86_64: installed")
	apt := &fakeApt{before: oneUpdate, job: endedJob("0"), after: noUpdates + lacks}
	_, err := installOn(t, apt.machine())
	expect.ErrorText(t, "installOn", err, "has not built nvidia")
}

func TestDownloadDoesNotStartAfterInterruptedDpkg(t *testing.T) {
	apt := &fakeApt{before: oneUpdate + section("unfinished", "/var/lib/dpkg/updates/0000"), job: endedJob("100")}
	if _, err := New("pve1", nil, nil, nil, time.Now).download(t.Context(), apt.machine(), nil, ignoreEvents); err != nil {
		t.Error(err)
	}
}

func TestInstallWaitsForLockAndReadsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		apt := &fakeApt{before: noUpdates, lockedUntil: time.Now().Add(5 * time.Minute)}
		result, err := installOn(t, apt.machine())
		if got, want := result.GetText(), "no updates are available"; got != want {
			t.Errorf("got %q and error %v, want %q", got, err, want)
		}
	})
}

func TestInstallFailsIfLockIsNeverReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		apt := &fakeApt{before: oneUpdate, lockedUntil: time.Now().Add(time.Hour)}
		_, err := installOn(t, apt.machine())
		expect.ErrorText(t, "installOn", err, "timed out", "apt (process 812) holds the dpkg lock on web")
		if apt.started {
			t.Error("apt started = true, want false")
		}
	})
}

func TestInstallWaitsForNextLockHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		apt := &fakeApt{before: oneUpdate, job: endedJob("0"), after: noUpdates, lockedAfterJob: time.Minute}
		if _, err := installOn(t, apt.machine()); err != nil {
			t.Error(err)
		}
	})
}

// stalledShell never answers.
type stalledShell struct{}

func (stalledShell) run(ctx context.Context, _ string) (guest.Result, error) {
	<-ctx.Done()
	return guest.Result{}, ctx.Err()
}

func (stalledShell) close() {}

func TestStalledMachineIsUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(fakeApt).machine()
		m.shell = stalledShell{}
		known := New("pve1", nil, nil, nil, time.Now).inspectPackages(t.Context(), m, true).GetKnown()
		if got, want := known.GetCause(), homelabv1.Cause_CAUSE_NO_ANSWER; got != want {
			t.Errorf("inspection: cause = %v, want %v", got, want)
		}

		began := time.Now()
		_, err := m.followJob(t.Context(), packages.Job{State: packages.Running}, ignoreEvents)
		if took := time.Since(began); !errdefs.IsUnknown(err) || took < wait.UnreachableTimeout {
			t.Errorf("follow: got %v after %v, want an unknown error after %v", err, took, wait.UnreachableTimeout)
		}
	})
}
