package agent

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/driver/proxmox"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/sys/loopback/loopbacktest"
	hllab "github.com/homeiac/homelab/lab"
	"github.com/homeiac/homelab/lab/disk"
	labk3s "github.com/homeiac/homelab/lab/guest/k3s"
	"github.com/homeiac/homelab/lab/labtest"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
	"github.com/homeiac/homelab/test/expect"
)

// TestMain makes this binary the lab's programs too: a host's usr/sbin/qm is a
// link to it.
func TestMain(m *testing.M) {
	if code, ok := hllab.Simulate(os.Args); ok {
		labtest.Exit(code)
	}
	flag.Parse()
	// The parallel tests mostly wait, so run four at once even on two cores.
	if err := flag.Set("test.parallel", "4"); err != nil {
		panic(err)
	}
	labtest.Run(m)
}

// lab is a few simulated hosts, each with an agent's service and its real driver.
type lab struct {
	t      *testing.T
	dir    string
	subnet string // 127.X.Y
	agents []*Service
	run    int64
}

func newLab(t *testing.T, hosts int) *lab {
	t.Helper()
	dir, err := os.MkdirTemp("", "hl") //nolint:usetesting // a short path: sockets lie below it
	if err != nil {
		t.Fatal(err)
	}
	l := &lab{t: t, dir: dir, subnet: loopbacktest.Network(t), run: 1}
	l.writeSettings(nil)
	l.write("files/install.sh", labk3s.InstallScript)
	l.write("files/k3s", labk3s.StandInBinary(release))
	if err := disk.MakeGuestImage(filepath.Join(dir, "files", "lab.img"), 8<<20); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		l.killGuests()
		_ = os.RemoveAll(dir)
	})
	for i := range hosts {
		l.addHost(fmt.Sprintf("pve%d", i+1))
	}
	return l
}

func (l *lab) write(name string, data []byte) {
	l.t.Helper()
	path := filepath.Join(l.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		l.t.Fatal(err)
	}
	if err := os.WriteFile(path, data, 0o755); err != nil {
		l.t.Fatal(err)
	}
}

// writeSettings writes lab.json. k3s never promotes a learner there: the agent must.
func (l *lab) writeSettings(changes map[string]any) {
	l.t.Helper()
	all := map[string]any{
		"subnet": l.subnet + ".0/24", "sshPort": 2222, "learnerTickMs": time.Hour.Milliseconds(),
		"bootMs": 100, "cloudInitMs": 200, "k3sStartMs": 100,
	}
	maps.Copy(all, changes)

	data, err := json.Marshal(all)
	if err != nil {
		l.t.Fatal(err)
	}
	l.write("lab.json", data)
}

func (l *lab) addHost(name string) {
	t := l.t
	t.Helper()
	err := pve.NewHost(node.Config{
		Name: name, LabDir: l.dir, QMCost: "none",
		Binary:   os.Getenv("HOMELAB_SIMULATOR"), // see make test-race; by default, this binary
		Storages: []node.StorageConfig{{Name: "local", Type: "dir", Path: "/var/lib/vz", TotalBytes: 100 << 30}},
		Bridges:  []node.BridgeConfig{{Name: "vmbr0", Ports: []string{"eno1"}}},
	})
	if err != nil {
		t.Fatal(err)
	}

	dir := filepath.Join(l.dir, "hosts", name)
	h, err := pve.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := h.WriteStat(time.Now()); err != nil {
		t.Fatal(err)
	}

	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		log = slog.New(slog.NewTextHandler(t.Output(), nil))
	}
	d := proxmox.New(proxmox.Config{Root: h.Path(), Proc: "/proc", State: filepath.Join(dir, "driver"), Log: log})
	svc, err := NewService(Config{
		Name: name, State: filepath.Join(dir, "agent"), Root: h.Path(), SSHPort: 2222,
		FileRoots: []string{filepath.Join(l.dir, "files")}, PauseFile: filepath.Join(h.Path(), "etc/homelab/pause"),
	}, "home", d, log)
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan struct{})
	go func() { defer close(over); _ = svc.RunSteps(ctx) }()
	t.Cleanup(func() { cancel(); <-over })
	l.agents = append(l.agents, svc)
}

func (l *lab) killGuests() {
	pids, _ := filepath.Glob(filepath.Join(l.dir, "hosts/*/root/run/qemu-server/*.pid"))
	for _, file := range pids {
		data, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		if pid, err := strconv.Atoi(strings.TrimSpace(string(data))); err == nil && pid > 1 {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

// guest returns guest k3s-N on host pveN. It has the default timeouts, which suffice on a busy machine.
func (l *lab) guest(n int) *homelabv1.GuestWant {
	name := fmt.Sprintf("k3s-%d", n)
	return &homelabv1.GuestWant{
		Identity: &homelabv1.Identity{
			Fleet: "home", Guest: name, Generation: 1, Vmid: int32(200 + n),
			Uuid: fmt.Sprintf("11111111-2222-4333-8444-%012d", n), Mark: fmt.Sprintf("hl1:home:%s:1:00112233445566778899aabbccddeeff", name),
		},
		Hardware: &homelabv1.Hardware{
			Name: name, Cpus: 1, MemoryBytes: 2 << 30, SystemDisk: &homelabv1.Disk{Slot: "scsi0", Storage: "local", SizeBytes: 1 << 30},
			Nics: []*homelabv1.Nic{{
				Bridge: "vmbr0", Mac: fmt.Sprintf("BC:24:11:00:00:%02X", n), Network: "lan",
				Address: fmt.Sprintf("%s.%d/24", l.subnet, 100+n), Subnet: l.subnet + ".0/24",
			}},
		},
		Image:         &homelabv1.ImageSource{Name: "lab", Url: "file:" + filepath.Join(l.dir, "files", "lab.img")},
		ImagesStorage: "local", SnippetsStorage: "local", User: "ubuntu", NodeName: name, K3S: true,
	}
}

// mustRun runs a step for guest n on host n. The step must succeed.
func (l *lab) mustRun(n int, action homelabv1.Action, modifiers ...func(*agentv1.RunRequest)) *stream {
	l.t.Helper()
	s, err := l.runStep(n, action, modifiers...)
	if err != nil {
		for _, e := range s.events {
			l.t.Log(e.GetPhase(), e.GetText(), e.GetCall())
		}
		l.t.Fatalf("%s on pve%d: %v", action, n, err)
	}
	return s
}

func (l *lab) runStep(n int, action homelabv1.Action, modifiers ...func(*agentv1.RunRequest)) (*stream, error) {
	want := l.guest(n)
	host := fmt.Sprintf("pve%d", n)
	req := &agentv1.RunRequest{
		Fence: &homelabv1.Fence{Fleet: "home", Epoch: 1, Run: l.run}, Want: want,
		Step: &homelabv1.Step{Id: action.String() + "/" + host, Action: action, Host: host, Guest: want.GetIdentity().GetGuest(), Vmid: want.GetIdentity().GetVmid()},
	}
	if action == fetchStep {
		req.Want = nil
		req.Image = want.GetImage()
		req.ImagesStorage = "local"
		req.Wan = true
	}
	if action == initStep || action == joinStep {
		req.K3S = &homelabv1.K3SWant{
			Role: homelabv1.Role_ROLE_SERVER, Version: release, ClusterInit: action == initStep,
			TlsSans: []string{l.subnet + ".101", l.subnet + ".102"},
			Script:  filepath.Join(l.dir, "files/install.sh"), Binary: filepath.Join(l.dir, "files/k3s"),
		}
	}
	for _, f := range modifiers {
		f(req)
	}

	listLoss(l.t.Context(), l.agents[n-1].driver, req)
	s := &stream{ctx: l.t.Context()}
	return s, l.agents[n-1].Run(req, s)
}

// joinThroughFirstServer returns a modifier that makes a guest join through k3s-1.
func (l *lab) joinThroughFirstServer() func(*agentv1.RunRequest) {
	l.t.Helper()
	secret, err := l.agents[0].Credentials(l.t.Context(), &agentv1.CredentialsRequest{Want: l.guest(1), Kind: agentv1.CredentialsKind_CREDENTIALS_KIND_TOKEN})
	if err != nil {
		l.t.Fatal(err)
	}
	token, err := k3s.ParseToken(k3s.NewSecret(string(secret.GetSecret())))
	if err != nil {
		l.t.Fatal(err)
	}
	return func(r *agentv1.RunRequest) {
		r.Token = secret.GetSecret()
		r.K3S.CaHash = token.CAHash
		r.K3S.ServerUrl = "https://" + l.subnet + ".101:6443"
	}
}

// joinCA returns the hash of the CA in the token that a join gets.
func joinCA(through func(*agentv1.RunRequest)) string {
	req := &agentv1.RunRequest{K3S: &homelabv1.K3SWant{}}
	through(req)
	return req.GetK3S().GetCaHash()
}

// probeGuest probes guest n and the cluster.
func (l *lab) probeGuest(n int) *homelabv1.GuestLook {
	l.t.Helper()
	r, err := l.agents[n-1].Observe(l.t.Context(), &agentv1.ObserveRequest{Looks: []*agentv1.LookRequest{{Want: l.guest(n), Cluster: true}}})
	if err != nil {
		l.t.Fatalf("look into k3s-%d: %v", n, err)
	}
	if got := r.GetObservation().GetLooks(); len(got) != 1 {
		l.t.Fatalf("look into k3s-%d: looks = %v, want 1", n, got)
	}
	return r.GetObservation().GetLooks()[0]
}

// forward forwards connections from one address to another until the test ends.
func (l *lab) forward(from, to string) string {
	l.t.Helper()
	listener, err := net.Listen("tcp", from)
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { _ = listener.Close() })

	go func() {
		for {
			a, err := listener.Accept()
			if err != nil {
				return
			}
			b, err := net.Dial("tcp", to)
			if err != nil {
				_ = a.Close()
				continue
			}
			pass := func(to, from net.Conn) { _, _ = io.Copy(to, from); _ = to.Close() }
			go pass(a, b)
			go pass(b, a)
		}
	}()
	return from
}

// TestClusterIsBuiltFromScratch walks the main path on three simulated hosts: the
// driver and the guests' SSH, k3s and etcd are those of the lab.
func TestClusterIsBuiltFromScratch(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	for n := 1; n <= 3; n++ {
		for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
			l.mustRun(n, a)
		}
		if b := l.probeGuest(n).GetBooted(); !fact.IsYes(b) {
			t.Fatalf("k3s-%d: booted = %v, want yes", n, b)
		}
	}

	l.mustRun(1, initStep)
	through := l.joinThroughFirstServer()
	asAgent := func(r *agentv1.RunRequest) { r.K3S.Role = homelabv1.Role_ROLE_AGENT }

	// The host's k3s is of no use to a guest of another architecture.
	l.agents[1].cluster.Arch = k3s.ARM64
	if s := l.mustRun(2, joinStep, through, l.fetchRelease(2)); !slices.ContainsFunc(s.events, func(e *homelabv1.Event) bool {
		return strings.HasPrefix(e.GetText(), "k3s-2 downloads k3s directly") && strings.Contains(e.GetText(), "architecture")
	}) {
		t.Errorf("events %v", s.events)
	}

	// Without SSH, it goes through the guest agent.
	l.agents[2].cluster.Arch = k3s.AMD64
	l.runInGuest(3, "systemctl stop ssh")
	s := l.mustRun(3, joinStep, through, asAgent, l.fetchRelease(3))
	expect.Contains(t, s.result.GetText(), "copied from its host")
	if ssh := l.probeGuest(3).GetSsh(); fact.IsYes(ssh) {
		t.Errorf("SSH still works: %v", ssh)
	}
	l.runInGuest(3, "systemctl start ssh")

	guestProbe := l.probeGuest(1)
	nodes := guestProbe.GetK3S().GetNodes()
	etcd := guestProbe.GetK3S().GetEtcd()
	if got := nodes.GetKnown(); !fact.IsYes(got) {
		t.Errorf("nodes known = %v, want yes", got)
	}
	expect.Equal(t, "CA of the cluster", nodes.GetCluster().GetCaHash(), joinCA(through))
	if got := nodes.GetNodes(); len(got) != 3 {
		t.Errorf("nodes nodes = %v, want 3 of them", got)
	}
	if slices.ContainsFunc(nodes.GetNodes(), func(n *homelabv1.Node) bool { return !fact.IsYes(n.GetReady()) }) {
		t.Errorf("nodes = %v, want all Ready", nodes)
	}
	if got := etcd.GetKnown(); !fact.IsYes(got) {
		t.Errorf("etcd known = %v, want yes", got)
	}
	if got := etcd.GetMembers(); len(got) != 2 {
		t.Errorf("etcd members = %v, want 2 of them", got)
	}
	if slices.ContainsFunc(etcd.GetMembers(), func(m *homelabv1.EtcdMember) bool { return m.GetLearner() || !fact.IsYes(m.GetHealthy()) }) {
		t.Errorf("etcd = %v, want only healthy voters", etcd)
	}

	// Repeating the steps changes nothing.
	l.run++
	for n := 1; n <= 3; n++ {
		steps := []*stream{l.mustRun(n, fetchStep), l.mustRun(n, createStep), l.mustRun(n, startStep), l.mustRun(n, bootStep)}
		switch n {
		case 1:
			steps = append(steps, l.mustRun(n, initStep))
		case 2:
			steps = append(steps, l.mustRun(n, joinStep, through))
		default:
			steps = append(steps, l.mustRun(n, joinStep, through, asAgent))
		}
		for _, s := range steps {
			if len(s.calls()) != 0 {
				t.Errorf("host %d again: %v", n, s.calls())
			}
		}
	}
}

// The server stays a learner until its join times out, because it joins through an address where k3s answers and etcd does not.
func TestJoinWithoutPromotionIsRolledBackAndRetried(t *testing.T) {
	t.Parallel()
	l := newLab(t, 2)
	for n := 1; n <= 2; n++ {
		for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
			l.mustRun(n, a)
		}
	}

	balancer := l.forward(l.subnet+".150:6443", l.subnet+".101:6443")
	l.mustRun(1, initStep, func(r *agentv1.RunRequest) { r.K3S.TlsSans = []string{l.subnet + ".150"} })
	through := l.joinThroughFirstServer()
	s, err := l.runStep(2, joinStep, through, func(r *agentv1.RunRequest) {
		r.K3S.ServerUrl = "https://" + balancer
		r.Want.JoinTimeout = durationpb.New(6 * time.Second)
	})
	expect.ErrorText(t, "join", err, "k3s was stopped")
	if !slices.ContainsFunc(s.events, func(e *homelabv1.Event) bool { return e.GetText() == "waiting for promotion from etcd learner" }) {
		t.Errorf("events %v", s.events)
	}

	stopped := l.probeGuest(2).GetK3S()
	if fact.IsYes(stopped.GetServerActive()) {
		t.Error("the unit still runs")
	}
	if name := stopped.GetEtcd().GetSelfName(); !k3s.IsEtcdMemberOf(name, "k3s-2") {
		t.Errorf("the stopped server has the data of the etcd member %q, want its own", name)
	}
	members := l.probeGuest(1).GetK3S().GetEtcd().GetMembers()
	if len(members) != 2 {
		t.Fatalf("members = %v, want 2 of them", members)
	}

	back := func(r *agentv1.RunRequest) {
		r.Step.Id = "takeback/pve1/k3s-2"
		r.Step.Guest = "k3s-2"
		r.K3S = &homelabv1.K3SWant{Role: homelabv1.Role_ROLE_SERVER, ServerUrl: "https://" + l.subnet + ".102:6443"}
	}
	if s := l.mustRun(1, rollbackStep, back); !s.result.GetChanged() {
		t.Errorf("nothing was taken back: %v", s.result)
	}
	members = l.probeGuest(1).GetK3S().GetEtcd().GetMembers()
	if len(members) != 1 {
		t.Fatalf("members = %v, want 1", members)
	}
	if got := members[0].GetHealthy(); !fact.IsYes(got) {
		t.Fatalf("members[0] healthy = %v, want yes", got)
	}

	// The first server is a voter, so the step waits for it and does not reinstall it.
	if _, err := l.agents[0].driver.Stop(t.Context(), &driverv1.StopRequest{Identity: l.guest(1).GetIdentity(), Force: true}, func(*homelabv1.Event) {}); err != nil {
		t.Fatal(err)
	}
	l.mustRun(1, startStep)
	id := l.mustRun(1, bootStep).result.GetLearned().GetMachineId()
	for !fact.IsYes(l.probeGuest(1).GetK3S().GetServerActive()) {
		if t.Context().Err() != nil {
			t.Fatal("k3s did not start with its guest")
		}
	}

	// The machine-id shows that the guest has booted before. cloud-init still waits for k3s.
	if s := l.mustRun(1, initStep, func(r *agentv1.RunRequest) { r.Want.MachineId = id }); len(s.calls()) != 0 {
		t.Errorf("a member with a vote: %v", s.calls())
	}

	l.run++
	l.mustRun(2, joinStep, through)
	members = l.probeGuest(1).GetK3S().GetEtcd().GetMembers()
	if len(members) != 2 {
		t.Fatalf("in the end: members = %v, want 2 of them", members)
	}
	if members[0].GetLearner() {
		t.Error("in the end: members[0] learner = true, want false")
	}
	if members[1].GetLearner() {
		t.Error("in the end: members[1] learner = true, want false")
	}
}
