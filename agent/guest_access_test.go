package agent

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/homeiac/homelab/agent/cluster"
	"github.com/homeiac/homelab/agent/guest/guesttest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

// startImpostor starts an SSH server with another host key at the guest's address. The real guest answers through the QEMU
// guest agent. No command may run on the impostor.
func startImpostor(t *testing.T, w *world, in *guestState) {
	t.Helper()
	w.addRunningVM()
	w.setGuestAgent(true)
	if _, err := w.svc.guests.Keys.MakeHostKey("home", "k3s-1", 1); err != nil {
		t.Fatal(err)
	}

	srv := sshtest.Start(t)
	srv.Lock()
	srv.User, srv.Authorized = "ubuntu", []ssh.PublicKey{w.svc.guests.Keys.Agent().PublicKey()}
	srv.Run = func(c sshtest.Command) int { t.Errorf("ran on the wrong machine: %s", c.Line); return 0 }
	srv.Unlock()
	w.svc.guests.SSHPort = srv.Port()
	w.svc.cluster.WrongHostKeyGrace = 50 * time.Millisecond

	w.answerExec(func(req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
		if got, want := req.GetIdentity().GetUuid(), w.want().GetIdentity().GetUuid(); got != want {
			t.Errorf("identity uuid = %v, want %v", got, want)
		}
		argv := req.GetArgv()
		var out, errs strings.Builder
		exit := 0
		switch {
		case argv[0] == "/bin/rm":
		case strings.Contains(argv[2], "mktemp"):
			_, _ = io.WriteString(&out, "/run/hl.12345678\n")
		case argv[2] == k3s.ReadFileScript(k3s.ServerToken):
			_, _ = io.WriteString(&out, fullToken+"\n")
		case strings.Contains(argv[2], "base64"):
			_, _ = io.WriteString(&out, "aGVsbG8K\n")
		case strings.HasPrefix(argv[2], `exec "$@"`):
			exit = 42
		case argv[2] == ":":
		default:
			exit = in.answer(sshtest.Command{Line: "sudo -n sh -c '" + strings.ReplaceAll(argv[2], "'", `'\''`) + "'", Stdout: &out, Stderr: &errs})
		}
		return &driverv1.ExecResponse{Stdout: []byte(out.String()), Stderr: []byte(errs.String()), Exit: int32(exit)}, nil
	})
}

func TestGuestAgentIsUsedWhenAnotherMachineAnswersSSH(t *testing.T) {
	w := newWorld(t)
	in := healthyGuestState()
	startImpostor(t, w, in)

	s := w.mustRun(bootStep)
	expect.Contains(t, s.result.GetText(), "guest agent only", "host key")

	r, err := w.svc.Credentials(t.Context(), &agentv1.CredentialsRequest{Want: w.want(), Kind: agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN})
	if err != nil {
		t.Fatalf("token: %v", err)
	}
	if got, want := string(r.GetSecret()), fullToken+"\n"; got != want {
		t.Errorf("token: secret = %q, want %q", got, want)
	}

	out := &execStream{ctx: t.Context()}
	err = w.svc.Exec(&agentv1.ExecRequest{Want: w.want(), Argv: []string{"hello"}}, out)
	if err != nil {
		t.Fatalf("exec: %v", err)
	}
	if out.exit != 42 {
		t.Errorf("exec: exit code = %v, want 42", out.exit)
	}
	if got, want := out.out.String(), "hello\n"; got != want {
		t.Errorf("exec: output = %q, want %q", got, want)
	}

	// etcd is reachable only over SSH, and the error says so.
	req := w.request(snapshotStep)
	req.Through = w.want()
	req.Want = nil
	req.Step.Guest = ""
	_, err = w.runStep(req)
	expect.ErrorOf(t, "snapshot", err, errdefs.ErrUnavailable, "etcd can only be reached over SSH", "another machine answers there")

	// The guest's identity is also checked through the QEMU guest agent.
	in.machineID = "ffff"
	want := w.want()
	want.MachineId = "0123456789abcdef"
	if err := w.svc.Exec(&agentv1.ExecRequest{Want: want, Argv: []string{"hello"}}, out); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("another machine-id: %v", err)
	}

	// Without the QEMU guest agent, the guest is unreachable.
	w.setGuestAgent(false)
	if _, err := w.runStep(w.request(bootStep)); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("its agent mute: %v", err)
	}
}

func TestProbeReportsWhySSHFailed(t *testing.T) {
	w := newWorld(t)
	in := healthyGuestState()
	startImpostor(t, w, in)
	guestProbe := func(want *homelabv1.GuestWant) *homelabv1.GuestLook {
		t.Helper()
		o, err := w.svc.Observe(t.Context(), &agentv1.ObserveRequest{Looks: []*agentv1.LookRequest{{Want: want}}})
		if err != nil {
			t.Fatalf("Observe: %v", err)
		}
		if got := o.GetObservation().GetLooks(); len(got) != 1 {
			t.Fatalf("looks = %v, want 1", got)
		}
		return o.GetObservation().GetLooks()[0]
	}

	l := guestProbe(w.want())
	if got, want := l.GetSshWhy(), "host key"; got != want {
		t.Errorf("another host key: SSH why = %q, want %q", got, want)
	}
	if got := l.GetSsh(); !fact.IsNo(got) {
		t.Errorf("another host key: SSH = %v, want no", got)
	}

	w.svc.guests.SSHPort = 1
	if l := guestProbe(w.want()); l.GetSshWhy() != "refused" {
		t.Errorf("refused: SSH why = %q, want refused", l.GetSshWhy())
	}

	w.startGuestSSH(func(c sshtest.Command) int { return in.answer(c) })
	l = guestProbe(w.want())
	if got := l.GetSshWhy(); got != "" {
		t.Errorf("well: SSH why = %q, want none", got)
	}
	if got := l.GetSsh(); !fact.IsYes(got) {
		t.Errorf("well: SSH = %v, want yes", got)
	}

	clone := w.want()
	clone.MachineId = "ffff"
	l = guestProbe(clone)
	if got := l.GetSshWhy(); got != "machine" {
		t.Errorf("another machine-id: SSH why = %q, want machine", got)
	}
	if got := l.GetSsh(); !fact.IsNo(got) {
		t.Errorf("another machine-id: SSH = %v, want no", got)
	}

	in.hostname = "ubuntu"
	l = guestProbe(w.want())
	if got := l.GetSshWhy(); got != "machine" {
		t.Errorf("another hostname: SSH why = %q, want machine", got)
	}
	expect.Contains(t, l.GetBooted().GetReason(), "its hostname is ubuntu")

	in.cloudInit = `{"status":"running"}`
	w.svc.cluster.Inspector = &cluster.Inspector{Guests: w.svc.guests, Now: time.Now} // forget that cloud-init has finished
	if l := guestProbe(w.want()); l.GetSshWhy() != "" {
		t.Errorf("cloud-init has not set it yet: %q", l.GetSshWhy())
	}
}

// In this test, etcd's certificate and port stand in for those of the API.
func TestProbeOfServerReportsCertificateAndConfig(t *testing.T) {
	w := newWorld(t)
	c := newCluster(t, w, 1)
	srv := w.startGuestSSH(func(cmd sshtest.Command) int {
		if script, _ := guesttest.Script(cmd); script == k3s.WithVolumeFolders(k3s.K3sScript, nil) {
			fmt.Fprint(cmd.Stdout, "@@hl begin config\ntls-san:\n- vip\ntoken: hunter2\n@@hl end config 0\n")
			return 0
		}
		return c.answer(cmd)
	})
	srv.Lock()
	srv.Forward = map[string]string{"127.0.0.1": c.etcd[0].Client}
	srv.Unlock()

	k := w.observe(true).GetLooks()[0].GetK3S()
	if want := []string{"127.0.0.1", "127.79.0.1", "127.79.0.2", "127.79.0.3", "server"}; !slices.Equal(k.GetServingNames(), want) {
		t.Errorf("serving names = %v, want %v", k.GetServingNames(), want)
	}
	if got, want := k.GetConfigYaml(), "tls-san:\n    - vip\n"; got != want {
		t.Errorf("config yaml = %q, want %q", got, want)
	}

	k = w.observe(false).GetLooks()[0].GetK3S()
	if len(k.GetServingNames()) != 0 {
		t.Errorf("names without the cluster: %q", k.GetServingNames())
	}
}
