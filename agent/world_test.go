package agent

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/crypto/ssh"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/drivertest"
	"github.com/homeiac/homelab/agent/driver/memorytest"
	"github.com/homeiac/homelab/agent/guest/guesttest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
)

// world is an agent's service on a host of Proxmox in memory.
type world struct {
	t       *testing.T
	root    string
	cfg     Config
	site    *memorytest.Site
	host    *memorytest.Host
	driver  *recordingDriver
	svc     *Service
	stop    context.CancelFunc // stops the agent
	stopped chan struct{}
	run     int64
}

func newWorld(t *testing.T) *world {
	t.Helper()
	dir := t.TempDir()
	w := &world{t: t, site: memorytest.NewSite(dir), run: 1}
	w.change(func() {
		w.host = w.site.AddHost(memorytest.HostConfig{Name: "pve1", CPUs: 2, MemoryBytes: 16 << 30})
		w.host.PowerOn()
		w.driver = &recordingDriver{Full: w.host.NewDriver()}
		w.site.OnChange = w.driver.recordChange
	})
	t.Cleanup(func() { w.change(w.host.PowerOff) })

	w.root = w.host.Root
	w.cfg = Config{
		Name: "pve1", State: filepath.Join(dir, "state"), Root: w.root, SSHPort: 22,
		FileRoots: []string{filepath.Join(dir, "files")}, PauseFile: filepath.Join(dir, "pause"),
	}
	w.writeFile("../files/noble.img", string(imageFile()))

	w.launch()
	return w
}

// imageFile returns the content of a small disk image.
func imageFile() []byte {
	b := make([]byte, 4096)
	b[510] = 0x55
	b[511] = 0xaa
	return b
}

func (w *world) writeFile(name, text string) {
	w.t.Helper()
	path := filepath.Join(w.root, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		w.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		w.t.Fatal(err)
	}
}

// launch starts the agent, or restarts it after a kill.
func (w *world) launch() {
	w.t.Helper()
	svc, err := NewService(w.cfg, "home", w.driver, slog.New(slog.DiscardHandler))
	if err != nil {
		w.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan struct{})
	go func() {
		defer close(over)
		_ = svc.RunSteps(ctx)
	}()
	w.svc = svc
	w.stopped = over
	w.stop = func() { cancel(); <-over }
	w.t.Cleanup(w.stop)
}

// relaunch kills and restarts the agent. Only its files survive.
func (w *world) relaunch() {
	w.stop()
	w.launch()
}

// want returns the desired state of guest k3s-1, as VM 201.
func (w *world) want() *homelabv1.GuestWant {
	return &homelabv1.GuestWant{
		Identity: &homelabv1.Identity{
			Fleet: "home", Guest: "k3s-1", Generation: 1, Vmid: 201, Uuid: "11111111-2222-4333-8444-555555555555", Mark: "hl1:home:k3s-1:1:abcd",
		},
		Hardware: &homelabv1.Hardware{
			Name: "k3s-1", Cpus: 2, MemoryBytes: 4 << 30, SystemDisk: &homelabv1.Disk{Slot: "scsi0", Storage: "local", SizeBytes: 10 << 30},
			Nics: []*homelabv1.Nic{{Bridge: "vmbr0", Mac: "BC:24:11:00:00:01", Network: "lan", Address: "127.0.0.1/8"}},
		},
		Image:         &homelabv1.ImageSource{Name: "noble", Url: "file:" + filepath.Join(w.cfg.FileRoots[0], "noble.img")},
		ImagesStorage: "local", SnippetsStorage: "local", User: "ubuntu", AuthorizedKeys: []string{"ssh-ed25519 AAAA me"},
		NodeName: "k3s-1", K3S: true,
	}
}

// request returns a request for a step of the current run.
func (w *world) request(action homelabv1.Action) *agentv1.RunRequest {
	want := w.want()
	req := &agentv1.RunRequest{
		Fence: &homelabv1.Fence{Fleet: "home", Epoch: 1, Run: w.run},
		Step:  &homelabv1.Step{Id: fmt.Sprintf("%s/pve1/k3s-1", action), Action: action, Guest: "k3s-1", Host: "pve1", Vmid: 201},
		Want:  want,
	}
	if action == homelabv1.Action_ACTION_FETCH {
		req.Want = nil
		req.Image = want.Image
		req.ImagesStorage = "local"
		req.Step.Guest = ""
		req.Step.Vmid = 0
		req.Wan = true
	}
	return req
}

// stream collects what the service sends to one caller.
type stream struct {
	grpc.ServerStream
	ctx    context.Context
	events []*homelabv1.Event
	result *agentv1.StepResult
}

func (s *stream) Context() context.Context { return s.ctx }

func (s *stream) Send(m *agentv1.RunResponse) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	if e := m.GetEvent(); e != nil {
		s.events = append(s.events, e)
	} else {
		s.result = m.GetResult()
	}
	return nil
}

// calls returns the program calls that changed something.
func (s *stream) calls() []string {
	var out []string
	for _, e := range s.events {
		if c := e.GetCall(); c.GetMutating() {
			out = append(out, c.GetProgram()+" "+c.GetArgs()[0])
		}
	}
	return out
}

func (w *world) runStep(req *agentv1.RunRequest) (*stream, error) {
	w.t.Helper()
	listLoss(w.t.Context(), w.driver, req)
	s := &stream{ctx: w.t.Context()}
	return s, w.svc.Run(req, s)
}

// listLoss gives a step that destroys a VM a list of all that the VM has, unless the step has a list.
func listLoss(ctx context.Context, d driver.Driver, req *agentv1.RunRequest) {
	s := req.GetStep()
	if s == nil || s.GetLoss() != nil {
		return
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_SAVE, homelabv1.Action_ACTION_DESTROY:
		s.Loss = drivertest.LossOf(ctx, d, req.GetWant().GetIdentity().GetVmid())
	case homelabv1.Action_ACTION_FREE:
		s.Loss = drivertest.LossOf(ctx, d, req.GetHolder().GetVmid())
	case homelabv1.Action_ACTION_PRUNE:
		s.Loss = drivertest.LossOf(ctx, d, req.GetTemplate().GetVmid())
	default:
	}
}

// mustRun runs a step that must succeed.
func (w *world) mustRun(action homelabv1.Action) *stream {
	w.t.Helper()
	s, err := w.runStep(w.request(action))
	if err != nil {
		w.t.Fatalf("%s: step: %v", action, err)
	}
	return s
}

// startGuestSSH starts the SSH server of guest k3s-1 with the host key that the agent generated for it, and authorizes the agent.
func (w *world) startGuestSSH(run func(sshtest.Command) int) *sshtest.Server {
	w.t.Helper()
	key, err := w.svc.guests.Keys.MakeHostKey("home", "k3s-1", 1)
	if err != nil {
		w.t.Fatal(err)
	}
	s := sshtest.Start(w.t, guesttest.ParseKey(w.t, key.Private))
	s.Lock()
	defer s.Unlock()
	s.User, s.Authorized, s.Run = "ubuntu", []ssh.PublicKey{w.svc.guests.Keys.Agent().PublicKey()}, guesttest.WithCachedShells(run)
	w.svc.guests.SSHPort = s.Port()
	return s
}
