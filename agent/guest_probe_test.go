package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/agent/guest/guesttest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

// On an overloaded guest, one of the checks may never finish.
func TestSlowCheckDoesNotHideOtherChecks(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addRunningVM()
	in := healthyGuestState()
	hangs := make(chan struct{})
	w.startGuestSSH(func(c sshtest.Command) int {
		if script, _ := guesttest.Script(c); script == k3s.SystemScript {
			<-hangs
		}
		return in.answer(c)
	})
	defer close(hangs)

	ctx, cancel := context.WithTimeout(t.Context(), expiringTimeout)
	defer cancel()
	o, err := w.svc.Observe(ctx, &agentv1.ObserveRequest{Looks: []*agentv1.LookRequest{{Want: w.want()}}})
	if err != nil {
		t.Fatalf("Observe: %v", err)
	}
	if got := o.GetObservation().GetLooks(); len(got) != 1 {
		t.Fatalf("looks = %v, want 1", got)
	}

	l := o.GetObservation().GetLooks()[0]
	if got := l.GetK3S().GetLooked(); !fact.IsYes(got) {
		t.Errorf("k3s looked = %v, want yes", got)
	}
	if got := l.GetK3S().GetServerData(); !fact.IsNo(got) {
		t.Errorf("k3s server data = %v, want no", got)
	}
	if got := l.GetBooted(); !fact.IsUnknown(got) {
		t.Errorf("booted = %v, want unknown", got)
	}
	expect.Contains(t, l.GetBooted().GetReason(), "no response within")
}

// A login costs a slow guest seconds. Like each sudo, it writes to the guest's journal.
func TestNextProbeNeedsNoLoginOrSudo(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	srv := w.startGuestSSH(healthyGuestState().answer)
	var channels atomic.Int32
	srv.Lock()
	run := srv.Run
	srv.Run = func(c sshtest.Command) int {
		channels.Add(1)
		return run(c)
	}
	srv.Unlock()

	logins := func() int {
		l := w.observe(false).GetLooks()[0]
		if got := l.GetSsh(); !fact.IsYes(got) {
			t.Errorf("SSH = %v, want yes", got)
		}
		if got := l.GetBooted(); !fact.IsYes(got) {
			t.Errorf("booted = %v, want yes", got)
		}
		srv.Lock()
		defer srv.Unlock()
		return len(srv.Logins)
	}

	first := logins()
	again := logins()
	if first == 0 {
		t.Error("logins = 0, want more")
	}
	if again != first {
		t.Errorf("logins after the second look = %v, want %v", again, first)
	}

	for range 5 {
		logins()
	}
	if n := channels.Load(); n > 2 { // the second one if a check had to wait
		t.Errorf("%d channels for 7 looks", n)
	}

	srv.CloseConnections()
	if again := logins(); again == first {
		t.Error("a lost connection is used")
	}
}

func TestCloudInitResultIsReadOnce(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	in := healthyGuestState()
	var mu sync.Mutex
	var ran []string
	w.startGuestSSH(func(c sshtest.Command) int {
		script, _ := guesttest.Script(c)
		mu.Lock()
		ran = append(ran, script)
		mu.Unlock()
		return in.answer(c)
	})

	for range 3 {
		l := w.observe(false).GetLooks()[0]
		if got := l.GetBooted(); !fact.IsYes(got) {
			t.Errorf("booted = %v, want yes", got)
		}
		if got := l.GetCloudInit(); !fact.IsYes(got) {
			t.Errorf("cloud init = %v, want yes", got)
		}
	}

	mu.Lock()
	defer mu.Unlock()
	reads := slices.DeleteFunc(ran, func(s string) bool { return !strings.Contains(s, "cloud-init") })
	if len(reads) != 1 {
		t.Errorf("read %d times", len(reads))
	}
}

// The boot step switches as soon as the SSH login succeeds.
func TestBootSwitchesFromGuestAgentToSSH(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	w.setGuestAgent(true)
	in := healthyGuestState()
	srv := w.startGuestSSH(func(c sshtest.Command) int { return in.answer(c) })
	srv.Lock()
	mine := srv.Authorized
	srv.Authorized = nil
	srv.Unlock()

	w.answerExec(func(req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
		var s guesttest.Sections
		if script := req.GetArgv()[2]; isCheck(script) {
			busy := *in
			busy.cloudInit = `{"status":"running"}`
			busy.probe(&s)
			srv.Lock()
			srv.Authorized = mine // cloud-init installs the keys
			srv.Unlock()
		}
		return &driverv1.ExecResponse{Stdout: s.Bytes()}, nil
	})

	s := w.mustRun(bootStep)
	if want := "booted, reached over SSH"; s.result.GetText() != want {
		t.Errorf("text = %q, want %q", s.result.GetText(), want)
	}
}

// The boot fails only if the VM is known not to run.
func TestBootToleratesMissedQEMUAnswer(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	w.setFault(memorytest.QEMUHangs)
	in := healthyGuestState()
	w.startGuestSSH(func(c sshtest.Command) int { return in.answer(c) })
	w.mustRun(bootStep)
}

// Otherwise the controller would reset a guest that a step still waits for.
func TestBootTimeoutIsReportedToController(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	w.svc.guests.SSHPort = 1 // nothing answers there
	want := w.want()
	want.BootTimeout = nil
	want.CloudInitTimeout = nil
	extra := func() time.Duration {
		t.Helper()
		o, err := w.svc.Observe(t.Context(), &agentv1.ObserveRequest{Looks: []*agentv1.LookRequest{{Want: want}}})
		if err != nil {
			t.Fatalf("Observe: %v", err)
		}
		if got := o.GetObservation().GetLooks(); len(got) != 1 {
			t.Fatalf("looks = %v, want 1", got)
		}
		return o.GetObservation().GetLooks()[0].GetExtraBootTime().AsDuration()
	}

	if got := extra(); got != 0 {
		t.Errorf("extra = %v, want 0", got)
	}

	w.writeFile("etc/pve/.rrd", fmt.Sprintf("pve-node-9.0/pve1:7932::%d:0.43:2:0.97:0:16000000000:8000000000\n", time.Now().Unix()))
	if got := extra(); got == 0 {
		t.Error("on a busy host no longer than usual")
	}
}
