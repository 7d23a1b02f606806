package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/agent/guest"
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

// guestState is what the checks of a guest report. The default is a healthy guest without k3s.
// cloudInit is a summary of cloud-init's state: {"status":"done","errors":["x"]}.
type guestState struct {
	hostname, machineID, cloudInit, address string
}

func healthyGuestState() *guestState {
	return &guestState{hostname: "k3s-1", machineID: "0123456789abcdef", cloudInit: `{"status":"done"}`, address: "127.0.0.1"}
}

// probe prints the output of k3s.ProbeScript, which includes the output of each single check.
func (i *guestState) probe(w io.Writer) {
	var s guesttest.Sections
	s.Add("hostname", i.hostname, "0")
	s.Add("machine-id", i.machineID, "0")
	i.cloudInitFiles(&s)
	s.Add("addresses", fmt.Sprintf(`[{"ifname":"eth0","link_type":"ether","address":"bc:24:11:00:00:01","addr_info":[{"local":%q,"prefixlen":8,"scope":"global"}]}]`, i.address), "0")
	s.Add("version", "sh: k3s: not found", "127")
	s.Add("unit-agent", "inactive", "3")
	none := ""
	for _, f := range []string{k3s.BinaryPath, k3s.EtcdMember, k3s.SQLite, k3s.AgentData, k3s.NodePass, k3s.Server.UninstallPath(), k3s.Agent.UninstallPath()} {
		none += "ls: cannot access '" + f + "': No such file or directory\n"
	}
	s.Add("files", none, "2")
	s.Add("unit-server", "inactive", "3")
	_, _ = w.Write(s.Bytes())
}

// cloudInitFiles prints the content of cloud-init's files in the guest's state.
func (i *guestState) cloudInitFiles(s *guesttest.Sections) {
	var state struct {
		Status string
		Errors []string
	}
	if err := json.Unmarshal([]byte(i.cloudInit), &state); err != nil {
		panic(err)
	}
	stage := ""
	if state.Status == "running" {
		stage = "modules-final"
	}
	status, err := json.Marshal(map[string]any{"v1": map[string]any{"stage": stage, "modules-final": map[string]any{"start": 1, "errors": state.Errors}}})
	if err != nil {
		panic(err)
	}
	s.Add("cloud-init", string(status), "0")
	if state.Status == "running" {
		s.Add("cloud-init-result", "cat: /run/cloud-init/result.json: No such file or directory", "1")
	} else {
		s.Add("cloud-init-result", "{}", "0")
	}
	s.Add("cloud-init-files", "", "2")
}

// isCheck reports whether a script is one of those that probe a guest.
func isCheck(script string) bool {
	member := k3s.WithVolumeFolders(k3s.K3sScript, nil)
	other := k3s.WithVolumeFolders(k3s.K3sIfAnyScript, nil)
	return slices.Contains([]string{k3s.ProbeScript, k3s.K3sScript, member, other, k3s.SystemScript, k3s.IdentityScript, k3s.NodesCheckScript}, script)
}

// answer handles an SSH command. It supports the checks and little else.
func (i *guestState) answer(c sshtest.Command) int {
	script, ok := guesttest.Script(c)
	switch {
	case ok && isCheck(script):
		var s guesttest.Sections
		i.probe(&s)
		_, _ = c.Stdout.Write(s.RequestedBy(script))
	case ok && strings.HasPrefix(script, "cat /proc/sys/kernel/hostname"):
		fmt.Fprintf(c.Stdout, "%s\n%s\n", i.hostname, i.machineID)
	case ok && strings.HasPrefix(script, "tail "):
		_, _ = io.WriteString(c.Stdout, "E: Unable to locate package qemu-guest-agent\n")
	case ok && script == guest.LocalPath+"true", ok && script == k3s.HasStartHooksScript(""):
	case ok && script == k3s.AgentTokenScript:
	case ok && strings.Contains(script, "k3s crictl"): // it has no containers
	default:
		_, _ = io.WriteString(c.Stderr, "not found\n")
		return 127
	}
	return 0
}

func TestBootWaitsForGuestAndReportsLearnedFacts(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	in := healthyGuestState()
	var probes atomic.Int32
	w.startGuestSSH(func(c sshtest.Command) int {
		now := *in
		if probes.Add(1) < 3 {
			now.cloudInit = `{"status":"running"}`
		}
		return now.answer(c)
	})

	s := w.mustRun(bootStep)
	l := s.result.GetLearned()
	if got := l.GetMachineId(); got != in.machineID {
		t.Errorf("machine id = %v, want %v", got, in.machineID)
	}
	if got, want := l.GetAddresses(), []string{"127.0.0.1"}; !slices.Equal(got, want) {
		t.Errorf("addresses = %q, want %q", got, want)
	}
	if got := l.GetHostKeys(); len(got) != 1 {
		t.Errorf("host keys = %v, want 1", got)
	}
	if len(s.calls()) != 0 {
		t.Errorf("waiting changed something: %v", s.calls())
	}
	if !slices.ContainsFunc(s.events, func(e *homelabv1.Event) bool {
		return e.GetPhase() == "booting" && e.GetText() == "cloud-init is running" && e.GetLimit() != nil
	}) {
		t.Errorf("events %v", s.events)
	}
}

// expiringTimeout is a timeout that a test lets expire. On a busy machine, the work before the wait must still fit into it.
// Such tests are parallel, so that they wait together.
const expiringTimeout = 8 * time.Second

func TestBootFailsWithTheCause(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name, want string
		kind       errdefs.Kind
		mutate     func(*world, *guestState, *homelabv1.GuestWant)
	}{
		{
			name: "cloud-init failed",
			want: "cloud-init failed: x; correct the cause, then: hlctl apply\nE: Unable to locate package",
			kind: errdefs.ErrRefused,
			mutate: func(_ *world, i *guestState, _ *homelabv1.GuestWant) {
				i.cloudInit = `{"status":"error","errors":["x"]}`
			},
		},
		{
			name: "hostname", want: "its hostname is ubuntu and should be k3s-1", kind: errdefs.ErrRefused,
			mutate: func(_ *world, i *guestState, _ *homelabv1.GuestWant) { i.hostname = "ubuntu" },
		},
		{
			name: "address", want: "on network lan is 127.0.0.9, but the Spec says 127.0.0.1",
			kind:   errdefs.ErrRefused,
			mutate: func(_ *world, i *guestState, _ *homelabv1.GuestWant) { i.address = "127.0.0.9" },
		},
		{
			name: "another machine", want: "machine-id", kind: errdefs.ErrDenied,
			mutate: func(_ *world, _ *guestState, g *homelabv1.GuestWant) { g.MachineId = "ffff" },
		},
		{
			name: "stopped meanwhile", want: "VM 201 is stopped", kind: errdefs.ErrUnavailable,
			mutate: func(w *world, _ *guestState, _ *homelabv1.GuestWant) {
				w.setState(memorytest.Stopped)
			},
		},
		{
			name: "never reachable",
			want: "not reachable within " + expiringTimeout.String() + ": waiting for SSH at 127.0.0.1; to see its console: qm terminal 201",
			kind: "", mutate: func(w *world, _ *guestState, _ *homelabv1.GuestWant) { w.svc.guests.SSHPort = 1 },
		},
		{
			name: "never done", want: "did not finish booting within " + expiringTimeout.String() + ": cloud-init is running",
			kind:   "",
			mutate: func(_ *world, i *guestState, _ *homelabv1.GuestWant) { i.cloudInit = `{"status":"running"}` },
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.addRunningVM()
			in := healthyGuestState()
			w.startGuestSSH(func(c sshtest.Command) int { return in.answer(c) })
			req := w.request(bootStep)
			req.Want.BootTimeout = durationpb.New(expiringTimeout)
			req.Want.CloudInitTimeout = req.Want.BootTimeout
			tc.mutate(w, in, req.GetWant())

			_, err := w.runStep(req)
			expect.ErrorText(t, "boot", err, tc.want)
			if errdefs.KindOf(err) != tc.kind {
				t.Errorf("boot: got %v of kind %q, want kind %q", err, errdefs.KindOf(err), tc.kind)
			}
		})
	}
}

// After a power cut, k3s waits for the other servers and cloud-init waits for k3s, so the boot must not wait for cloud-init.
func TestLaterBootDoesNotWaitForCloudInit(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	in := healthyGuestState()
	in.cloudInit = `{"status":"running"}`
	w.startGuestSSH(func(c sshtest.Command) int { return in.answer(c) })
	req := w.request(bootStep)
	req.Want.MachineId = in.machineID
	req.Want.CloudInitTimeout = durationpb.New(expiringTimeout)
	if _, err := w.runStep(req); err != nil {
		t.Error(err)
	}

	o, err := w.svc.Observe(t.Context(), &agentv1.ObserveRequest{Looks: []*agentv1.LookRequest{{Want: req.GetWant()}}})
	if err != nil {
		t.Fatal(err)
	}
	l := o.GetObservation().GetLooks()[0]
	if got := l.GetBooted(); !fact.IsYes(got) {
		t.Errorf("booted = %v, want yes", got)
	}
	if got := l.GetCloudInit(); !fact.IsYes(got) {
		t.Errorf("cloud init = %v, want yes", got)
	}

	in.hostname = "ubuntu"
	if _, err := w.runStep(req); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("another hostname: %v", err)
	}
}

func TestBootUsesGuestAgentWhenSSHIsUnreachable(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	w.setGuestAgent(true)
	w.svc.guests.SSHPort = 1
	if _, err := w.svc.guests.Keys.MakeHostKey("home", "k3s-1", 1); err != nil {
		t.Fatal(err)
	}
	in := healthyGuestState()
	w.answerExec(func(req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
		var out strings.Builder
		if isCheck(req.GetArgv()[2]) {
			in.probe(&out)
		}
		return &driverv1.ExecResponse{Stdout: []byte(out.String())}, nil
	})
	s := w.mustRun(bootStep)
	expect.Contains(t, s.result.GetText(), "guest agent only (ssh at 127.0.0.1:1: refused")
}

// observe requests an observation with a probe of guest k3s-1.
func (w *world) observe(cluster bool) *homelabv1.Observation {
	w.t.Helper()
	r, err := w.svc.Observe(w.t.Context(), &agentv1.ObserveRequest{Looks: []*agentv1.LookRequest{{Want: w.want(), Cluster: cluster}}})
	if err != nil {
		w.t.Fatal(err)
	}
	return r.GetObservation()
}

func TestProbeReportsGuestState(t *testing.T) {
	w := newWorld(t)
	if probes := w.observe(true).GetLooks(); len(probes) != 0 {
		t.Errorf("looked into a guest that is not there: %v", probes)
	}

	w.addRunningVM()
	in := healthyGuestState()
	srv := w.startGuestSSH(func(c sshtest.Command) int { return in.answer(c) })
	guestProbe := func() *homelabv1.GuestLook {
		t.Helper()
		probes := w.observe(true).GetLooks()
		if len(probes) != 1 {
			t.Fatalf("looks = %v, want 1", probes)
		}
		return probes[0]
	}

	l := guestProbe()
	if got := l.GetSsh(); !fact.IsYes(got) {
		t.Errorf("SSH = %v, want yes", got)
	}
	if got := l.GetBooted(); !fact.IsYes(got) {
		t.Errorf("booted = %v, want yes", got)
	}
	if got := l.GetCloudInit(); !fact.IsYes(got) {
		t.Errorf("cloud init = %v, want yes", got)
	}
	if got := l.GetHostname(); got != "k3s-1" {
		t.Errorf("hostname = %q, want k3s-1", got)
	}
	if got, want := l.GetAddresses(), []string{"127.0.0.1/8"}; !slices.Equal(got, want) {
		t.Errorf("addresses = %q, want %q", got, want)
	}
	k := l.GetK3S()
	if got := k.GetServerData(); !fact.IsNo(got) {
		t.Errorf("server data = %v, want no", got)
	}
	if got := k.GetServerActive(); !fact.IsNo(got) {
		t.Errorf("server active = %v, want no", got)
	}
	if got := k.GetVersion(); got != "" {
		t.Errorf("version = %q, want none", got)
	}
	if got := k.GetLooked(); !fact.IsYes(got) {
		t.Errorf("looked = %v, want yes", got)
	}
	if got := l.GetK3S().GetNodes().GetKnown(); !fact.IsUnknown(got) {
		t.Errorf("no server runs, so its lists are unknown: nodes known = %v, want unknown", got)
	}
	if got := l.GetK3S().GetEtcd().GetKnown(); !fact.IsUnknown(got) {
		t.Errorf("no server runs, so its lists are unknown: etcd known = %v, want unknown", got)
	}

	in.hostname = "ubuntu"
	l = guestProbe()
	if got := l.GetBooted(); !fact.IsNo(got) {
		t.Errorf("booted = %v, want no", got)
	}

	srv.Stop()
	l = guestProbe()
	if got := l.GetSsh(); !fact.IsNo(got) {
		t.Errorf("mute: SSH = %v, want no", got)
	}
	if got := l.GetBooted(); !fact.IsUnknown(got) {
		t.Errorf("mute: booted = %v, want unknown", got)
	}
	if got := l.GetK3S().GetServerData(); !fact.IsUnknown(got) {
		t.Errorf("mute: k3s server data = %v, want unknown", got)
	}
	expect.Contains(t, l.GetSsh().GetReason(), "refused")

	// A foreign VM with that VMID is not probed.
	w.setUUID("other")
	if probes := w.observe(false).GetLooks(); len(probes) != 0 {
		t.Errorf("looked into somebody else's VM: %v", probes)
	}
}

func TestObserveReportsAgentState(t *testing.T) {
	w := newWorld(t)
	w.mustRun(fetchStep)
	if err := w.svc.intents.Write(&homelabv1.Intent{Identity: w.want().GetIdentity(), Step: "create/pve1/k3s-1"}); err != nil {
		t.Fatal(err)
	}
	vm := w.addRunningVM()
	w.setVM(201, "scsi0", "local:1")
	w.change(func() {
		w.site.SetNAS(memorytest.NASStalls)
		expect.NoError(t, "BackUpVM", w.host.BackUpVM(vm)) // its task keeps running
	})

	o := w.observe(false)
	if got := o.GetHost(); got != "pve1" {
		t.Errorf("host = %q, want pve1", got)
	}
	if got := o.GetImages(); len(got) != 1 {
		t.Errorf("images = %v, want 1", got)
	}
	if got := o.GetIntents(); len(got) != 1 {
		t.Errorf("intents = %v, want 1", got)
	}
	if got := o.GetFence().GetRun(); got != 1 {
		t.Errorf("fence run = %v, want 1", got)
	}
	if o.GetPaused() {
		t.Error("paused = true, want false")
	}
	if got := o.GetDriver(); !fact.IsYes(got) {
		t.Errorf("driver = %v, want yes", got)
	}
	if !fact.IsYes(o.GetIntents()[0].GetWorker()) {
		t.Errorf("a task that runs is a worker: %v", o.GetIntents()[0])
	}

	w.host.Unreadable = true
	o = w.observe(false)
	if got := o.GetVmsKnown(); !fact.IsUnknown(got) {
		t.Errorf("unseen: VMs known = %v, want unknown", got)
	}
	if got := o.GetIntents()[0].GetWorker(); !fact.IsUnknown(got) {
		t.Errorf("unseen: intents[0] worker = %v, want unknown", got)
	}

	if err := os.WriteFile(w.cfg.PauseFile, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if !w.observe(false).GetPaused() {
		t.Error("not paused")
	}
}

// execStream collects what an exec sends.
type execStream struct {
	grpc.ServerStream
	ctx      context.Context
	out, err strings.Builder
	exit     int32
}

func (s *execStream) Context() context.Context { return s.ctx }

func (s *execStream) Send(m *agentv1.ExecResponse) error {
	switch p := m.GetPart().(type) {
	case *agentv1.ExecResponse_Stdout:
		s.out.Write(p.Stdout)
	case *agentv1.ExecResponse_Stderr:
		s.err.Write(p.Stderr)
	case *agentv1.ExecResponse_Exit:
		s.exit = p.Exit
	}
	return nil
}

func TestExecKeepsStreamsAndExitCode(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	in := healthyGuestState()
	w.startGuestSSH(func(c sshtest.Command) int {
		if !strings.HasPrefix(c.Line, `sudo -n sh -c 'PATH=$PATH:/usr/local/sbin:/usr/local/bin; exec "$@"' sh 'wc' '-c'`) {
			return in.answer(c)
		}
		data, _ := io.ReadAll(c.Stdin)
		fmt.Fprintf(c.Stdout, "%d\n", len(data))
		_, _ = io.WriteString(c.Stderr, "done\n")
		return 42
	})

	s := &execStream{ctx: t.Context()}
	if err := w.svc.Exec(&agentv1.ExecRequest{Want: w.want(), Argv: []string{"wc", "-c"}, Stdin: []byte("hello")}, s); err != nil {
		t.Fatal(err)
	}
	if got, want := s.out.String(), "5\n"; got != want {
		t.Errorf("stdout = %q, want %q", got, want)
	}
	if got, want := s.err.String(), "done\n"; got != want {
		t.Errorf("stderr = %q, want %q", got, want)
	}
	if s.exit != 42 {
		t.Errorf("exit code = %v, want 42", s.exit)
	}

	want := w.want()
	want.NodeName = "k3s-9"
	if err := w.svc.Exec(&agentv1.ExecRequest{Want: want, Argv: []string{"id"}}, &execStream{ctx: t.Context()}); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("wrong machine: %v", err)
	}
}

func TestCredentialsComeFromTheRightServerOnly(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	in := healthyGuestState()
	w.startGuestSSH(func(c sshtest.Command) int {
		if script, ok := guesttest.Script(c); ok && script == k3s.ReadFileScript(k3s.ServerToken) {
			_, _ = io.WriteString(c.Stdout, "K10abc::server:x\n")
			return 0
		} else if ok && script == k3s.ReadFileScript(k3s.Kubeconfig) {
			_, _ = io.WriteString(c.Stderr, "cat: No such file or directory\n")
			return 1
		}
		return in.answer(c)
	})

	req := &agentv1.CredentialsRequest{Want: w.want(), Kind: agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN}
	r, err := w.svc.Credentials(t.Context(), req)
	if err != nil {
		t.Fatalf("Credentials: %v", err)
	}
	if got, want := string(r.GetSecret()), "K10abc::server:x\n"; got != want {
		t.Errorf("secret = %q, want %q", got, want)
	}
	if r.GetAt() == nil {
		t.Error("time is missing")
	}

	req.Kind = agentv1.CredentialsKind_CREDENTIALS_KIND_KUBECONFIG
	if _, err := w.svc.Credentials(t.Context(), req); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("missing file: %v", err)
	}

	req.Kind = 0
	if _, err := w.svc.Credentials(t.Context(), req); !errors.Is(err, errdefs.ErrInvalid) {
		t.Errorf("no kind: %v", err)
	}

	req.Kind = agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN
	req.Want.MachineId = "other"
	if _, err := w.svc.Credentials(t.Context(), req); !errors.Is(err, errdefs.ErrDenied) {
		t.Errorf("wrong machine: %v", err)
	}
}

func TestVerifyCommandsMustSucceed(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	in := healthyGuestState()
	w.startGuestSSH(func(c sshtest.Command) int { return in.answer(c) })

	req := w.request(homelabv1.Action_ACTION_VERIFY)
	req.Want.Verify = []string{"true"}
	s, err := w.runStep(req)
	if err != nil {
		t.Fatalf("verify: %v", err)
	}
	if got := s.calls(); len(got) != 0 {
		t.Fatalf("calls = %v, want none", got)
	}

	req.Want.Verify = []string{"true", "test -e /dev/dri/renderD128"}
	_, err = w.runStep(req)
	expect.ErrorOf(t, "verify", err, errdefs.ErrRefused, ".verify[1]: exit 127\n  $ test -e /dev/dri/renderD128\n  not found")
}

func TestVerifyCommandIsRetriedUntilTimeout(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	in := healthyGuestState()
	var attempts atomic.Int32
	w.startGuestSSH(func(c sshtest.Command) int {
		if strings.Contains(c.Line, "rebuilt") && attempts.Add(1) > 1 {
			return 0
		}
		return in.answer(c)
	})

	req := w.request(homelabv1.Action_ACTION_VERIFY)
	req.Want.Verify = []string{"rebuilt"}
	req.Want.VerifyTimeout = durationpb.New(time.Hour)
	_, err := w.runStep(req)
	if err != nil {
		t.Fatalf("verify: %v", err)
	}
	if got := attempts.Load(); got != 2 {
		t.Errorf("attempts = %v, want 2", got)
	}

	req.Want.Verify = []string{"never"}
	req.Want.VerifyTimeout = durationpb.New(time.Nanosecond)
	_, err = w.runStep(req)
	expect.ErrorOf(t, "verify", err, errdefs.ErrRefused, "(timeouts.verify)")
}

// A clone without k3s answers at the guest's address, with the guest's host key. The probe must not report that the guest has no k3s.
func TestProbeOfCloneReportsNothingAboutGuest(t *testing.T) {
	w := newWorld(t)
	w.addRunningVM()
	in := healthyGuestState()
	w.startGuestSSH(func(c sshtest.Command) int { return in.answer(c) })
	want := w.want()
	want.MachineId = "fedcba9876543210"

	o, err := w.svc.Observe(t.Context(), &agentv1.ObserveRequest{Looks: []*agentv1.LookRequest{{Want: want, Cluster: true}}})
	if err != nil {
		t.Fatalf("Observe: %v", err)
	}
	if got := o.GetObservation().GetLooks(); len(got) != 1 {
		t.Fatalf("looks = %v, want 1", got)
	}

	l := o.GetObservation().GetLooks()[0]
	if got := l.GetSsh(); !fact.IsNo(got) {
		t.Errorf("SSH = %v, want no", got)
	}
	if got := l.GetBooted(); !fact.IsNo(got) {
		t.Errorf("booted = %v, want no", got)
	}
	expect.Contains(t, l.GetBooted().GetReason(), "0123456789abcdef")
	k := l.GetK3S()
	for name, f := range map[string]*homelabv1.Fact{
		"looked": k.GetLooked(), "data": k.GetServerData(), "unit": k.GetServerActive(), "nodes": k.GetNodes().GetKnown(), "etcd": k.GetEtcd().GetKnown(),
	} {
		if !fact.IsUnknown(f) {
			t.Errorf("%s: fact = %v, want unknown", name, f)
		}
	}
}
