package agent

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/cluster/etcdtest"
	"github.com/homeiac/homelab/agent/guest/guesttest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

const (
	joinStep = homelabv1.Action_ACTION_JOIN
	initStep = homelabv1.Action_ACTION_INIT
	release  = "v1.35.0+k3s1"
	// The paths of the mark under which a guest joined, and of the cluster's CA on a worker.
	markerPath = "/var/lib/hl/joined-as"
	agentCA    = "/var/lib/rancher/k3s/agent/server-ca.crt"
	caText     = "-----BEGIN CERTIFICATE-----\nCA\n-----END CERTIFICATE-----\n"
)

// k3sGuest is a fake guest in which k3s can be installed. It simulates the files and units.
type k3sGuest struct {
	inside *guestState
	srv    *sshtest.Server
	pki    etcdtest.CA // of its etcd, nil when there is none

	mu              sync.Mutex
	files           map[string]string
	staged          []byte // the content of the next file
	unit            string // the state of the k3s unit, or "" if there is none
	worker          bool   // the unit is that of a worker
	version         string
	data            bool   // the guest has etcd data
	journal         string // of the unit
	node            string // the Node's Ready condition, "" when it is not registered
	nodeVers        string
	restarts        int      // of k3s since its Node reported
	crashes         bool     // k3s restarts between any two checks
	unansweredCalls int      // how many more API calls get no answer
	scripts         []string // the scripts that change something, in order
	// install simulates the install script. It returns the output of InstallScript's install section, and its exit code.
	install func(*k3sGuest) (output string, exit string)
}

var (
	renamePattern = regexp.MustCompile(`mv -f '.*' '(.*)'`)
	nodeIPPattern = regexp.MustCompile(`sed -i .*\|(node-ip: [^|]*)\|`)
)

func (g *k3sGuest) answer(c sshtest.Command) int {
	script, ok := guesttest.Script(c)
	if !ok {
		return g.inside.answer(c)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case script == k3s.ProbeScript:
		g.probe(c.Stdout)
	case script == k3s.EtcdFilesScript && g.unit == "active" && g.pki != nil:
		g.pki.PrintFiles(c.Stdout)
	case script == k3s.EtcdFilesScript:
		_, _ = io.WriteString(c.Stdout, "@@hl begin ca\ncat: no such file\n@@hl end ca 1\n")
	case strings.HasSuffix(script, ".hl-new'\n"):
		g.staged, _ = io.ReadAll(c.Stdin)
	case renamePattern.MatchString(script):
		data, _ := io.ReadAll(c.Stdin)
		file := renamePattern.FindStringSubmatch(script)[1]
		g.files[file] = string(g.staged) + string(data)
		g.staged = nil
		g.scripts = append(g.scripts, "write "+file)
	case script == "cat "+markerPath+" 2>/dev/null || :":
		_, _ = io.WriteString(c.Stdout, g.files[markerPath])
	case script == k3s.FilesScript, script == k3s.KeptInstallationScript, script == k3s.HasStartHooksScript(k3s.Server), script == k3s.HasStartHooksScript(k3s.Agent):
	case script == k3s.MarkRejoinedScript:
	case script == k3s.ManifestsScript:
		fmt.Fprintf(c.Stdout, "\n@@hl file %s\n%s", manifestPath, g.files[manifestPath])
	case script == k3s.UnprotectScript:
		g.scripts = append(g.scripts, "unprotect")
	case nodeIPPattern.MatchString(script):
		g.files[k3s.ConfigPath] = nodeIPPattern.FindStringSubmatch(script)[1]
		g.scripts = append(g.scripts, "address")
	case script == "test -s "+k3s.TokenPath:
		if g.files[k3s.TokenPath] == "" {
			return 1
		}
	case script == k3s.ReadFileScript(k3s.CACerts), script == k3s.ReadFileScript(agentCA):
		_, _ = io.WriteString(c.Stdout, caText)
	case strings.Contains(script, "section uninstall"):
		g.scripts = append(g.scripts, "clean")
		g.unit = ""
		g.version = ""
		g.data = false
		fmt.Fprint(c.Stdout, "@@hl begin uninstall\n\n@@hl end uninstall 0\n@@hl begin unit\nunknown\n@@hl end unit 4\n@@hl begin files\n")
		for _, f := range []string{k3s.EtcdMember, k3s.SQLite, k3s.AgentData, k3s.NodePass} {
			fmt.Fprintf(c.Stdout, "ls: cannot access '%s': No such file or directory\n", f)
		}
		fmt.Fprint(c.Stdout, "@@hl end files 2\n")
	case strings.Contains(script, "section stop"):
		g.scripts = append(g.scripts, "stop")
		g.unit = "inactive"
		fmt.Fprint(c.Stdout, "@@hl begin unit\ninactive\n@@hl end unit 3\n")
	case strings.Contains(script, "section install"):
		g.scripts = append(g.scripts, "install")
		if !strings.Contains(script, "set -- '"+release+"'") {
			return 99
		}
		output, exit := g.install(g)
		var s guesttest.Sections
		s.Add("install", output, exit)
		s.Add("unit", g.unit, "0")
		_, _ = c.Stdout.Write(s.Bytes())
	case script == k3s.ProcessScript(k3s.Server), script == k3s.ProcessScript(k3s.Agent):
		g.printStartTime(c.Stdout)
	case script == k3s.JournalScript(k3s.Server):
		_, _ = io.WriteString(c.Stdout, g.journal)
	case strings.Contains(script, "kubectl get nodes") && g.unansweredCalls > 0:
		g.unansweredCalls--
		return 124
	case strings.Contains(script, "kubectl get nodes"):
		if g.unit != "active" {
			_, _ = io.WriteString(c.Stderr, "The connection to the server 127.0.0.1:6443 was refused\n")
			return 1
		}
		_, _ = io.WriteString(c.Stdout, g.nodes())
	default:
		return g.inside.answer(c)
	}
	return 0
}

func (g *k3sGuest) nodes() string {
	if g.node == "" {
		return `{"kind":"List","items":[]}`
	}
	return fmt.Sprintf(`{"kind":"List","items":[{"kind":"Node","metadata":{"name":"k3s-1"},"status":{"conditions":[{"type":"Ready","status":%q,"reason":"KubeletNotReady","lastHeartbeatTime":"2020-01-01T12:00:30Z"}],"nodeInfo":{"bootID":"b1","kubeletVersion":%q}}}]}`, g.node, g.nodeVers)
}

// printStartTime prints when k3s started, by a clock that is years behind the host's.
func (g *k3sGuest) printStartTime(w io.Writer) {
	started := fmt.Sprintf("Wed 2020-01-01 12:%02d:00 UTC", g.restarts)
	if g.crashes {
		g.restarts++
	}
	var s guesttest.Sections
	s.Add("life", "ActiveState="+g.unit+"\nExecMainStartTimestamp="+started+"\nActiveEnterTimestamp="+started, "0")
	s.Add("boot-id", "b1", "0")
	s.Add("time", "1577883600", "0") // 13:00
	_, _ = w.Write(s.Bytes())
}

func (g *k3sGuest) probe(w io.Writer) {
	var b strings.Builder
	g.inside.probe(&b)
	text := b.String()
	if g.version != "" {
		text = strings.Replace(text, "sh: k3s: not found\n@@hl end version 127", "k3s version "+g.version+" (abc)\n@@hl end version 0", 1)
		text = strings.Replace(text, "ls: cannot access '"+k3s.BinaryPath+"': No such file or directory", k3s.BinaryPath, 1)
	}
	if g.data {
		text = strings.Replace(text, "ls: cannot access '"+k3s.EtcdMember+"': No such file or directory", k3s.EtcdMember, 1)
	}
	if g.unit != "" {
		role := "@@hl begin unit-server\n"
		if g.worker {
			role = "@@hl begin unit-agent\n"
		}
		text = strings.Replace(text, role+"inactive", role+g.unit, 1)
	}
	if config := g.files[k3s.ConfigPath]; config != "" {
		text += "@@hl begin config\n" + config + "\n@@hl end config 0\n"
	}
	_, _ = io.WriteString(w, text)
}

// successfulInstall is an install that succeeds.
func successfulInstall(g *k3sGuest) (string, string) {
	g.unit = "active"
	g.version = release
	g.data = true
	g.node = "True"
	g.nodeVers = release
	return "[INFO]  systemd: Starting k3s", "0"
}

// newK3sGuest returns a running guest k3s-1, which has a real etcd once k3s is active.
func newK3sGuest(t *testing.T, w *world) *k3sGuest {
	t.Helper()
	g := newBareGuest(t, w)
	g.pki = etcdtest.NewCA(t)
	g.srv.Lock()
	defer g.srv.Unlock()
	g.srv.Forward = map[string]string{"127.0.0.1": etcdtest.StartServer(t, g.pki)}
	return g
}

// newBareGuest returns a running guest without etcd.
func newBareGuest(t *testing.T, w *world) *k3sGuest {
	t.Helper()
	w.addRunningVM()
	g := &k3sGuest{inside: healthyGuestState(), files: map[string]string{}, install: successfulInstall}
	g.srv = w.startGuestSSH(g.answer)
	w.writeFile("../files/install.sh", "#!/bin/sh\n")
	w.writeFile("../files/k3s", "binary")
	return g
}

func (w *world) joinRequest(action homelabv1.Action) *agentv1.RunRequest {
	req := w.request(action)
	req.Want.JoinTimeout = durationpb.New(40e9)
	req.K3S = &homelabv1.K3SWant{
		Role: homelabv1.Role_ROLE_SERVER, Version: release, TlsSans: []string{"127.0.0.1", "k3s.homelab"},
		ConfigYaml: "disable: [servicelb]\n", Labels: []string{"gpu=nvidia"},
		Script: filepath.Join(w.cfg.FileRoots[0], "install.sh"), Binary: filepath.Join(w.cfg.FileRoots[0], "k3s"),
	}
	if action == initStep {
		req.K3S.ClusterInit = true
		return req
	}
	req.K3S.ServerUrl = "https://127.0.0.9:6443"
	req.Token = []byte("K10" + k3s.CAHash([]byte(caText)) + "::server:secret")
	return req
}

func TestInitWritesEverythingBeforeTheScriptAndIsDoneOnce(t *testing.T) {
	w := newWorld(t)
	g := newK3sGuest(t, w)
	s, err := w.runStep(w.joinRequest(initStep))
	if err != nil {
		t.Fatal(err)
	}

	want := []string{
		"write " + markerPath, "write " + k3s.BinaryPath, "write " + k3s.ConfigPath, "write " + k3s.TokenPath, "write " + k3s.ScriptPath, "install", "write " + markerPath,
	}
	if !slices.Equal(g.scripts, want) {
		t.Errorf("scripts = %v, want %v", g.scripts, want)
	}
	if got := s.result.GetLearned().GetCaHash(); got != k3s.CAHash([]byte(caText)) {
		t.Errorf("CA hash %q", got)
	}
	for _, line := range []string{"cluster-init: true", "node-name: k3s-1", "node-ip: 127.0.0.1", "- servicelb", "- k3s.homelab", "- gpu=nvidia", "token-file: " + k3s.TokenPath} {
		if !strings.Contains(g.files[k3s.ConfigPath], line) {
			t.Errorf("%q is not in config.yaml:\n%s", line, g.files[k3s.ConfigPath])
		}
	}

	token := strings.TrimSpace(g.files[k3s.TokenPath])
	if len(token) < 16 {
		t.Errorf("token = %q, want at least 16 characters", token)
	}
	if strings.Contains(token, "::") {
		t.Errorf("token = %q, want it without ::", token)
	}
	for _, e := range s.events {
		if strings.Contains(e.String(), token) {
			t.Error("the token is in an event")
		}
	}

	g.scripts = nil
	s, err = w.runStep(w.joinRequest(initStep))
	if err != nil {
		t.Fatalf("again: %v", err)
	}
	if s.result.GetChanged() {
		t.Error("again: changed = true, want false")
	}
	expect.None(t, "again: scripts", g.scripts)
	expect.None(t, "again: calls", s.calls())

	// Repeating an unfinished init keeps the token, because k3s's data depends on it.
	g.unit = "activating"
	_, err = w.runStep(w.joinRequest(initStep))
	if err != nil {
		t.Fatalf("an unfinished init: %v", err)
	}
	if got := strings.TrimSpace(g.files[k3s.TokenPath]); got != token {
		t.Errorf("an unfinished init: token = %v, want %v", got, token)
	}
}

func TestReturningNodeKeepsItsVersion(t *testing.T) {
	w := newWorld(t)
	g := newK3sGuest(t, w)
	if _, err := w.runStep(w.joinRequest(joinStep)); err != nil {
		t.Fatal(err)
	}

	g.scripts = nil
	req := w.joinRequest(joinStep)
	req.K3S.Version = "v1.35.1+k3s1"
	s, err := w.runStep(req)
	if err != nil {
		t.Fatalf("join: %v", err)
	}
	expect.None(t, "scripts", g.scripts)
	expect.Contains(t, s.result.GetText(), release)
}

func TestJoinPutsTheTokenIntoAFileOnly(t *testing.T) {
	w := newWorld(t)
	g := newK3sGuest(t, w)
	s, err := w.runStep(w.joinRequest(joinStep))
	if err != nil {
		t.Fatal(err)
	}

	if got := g.files[k3s.TokenPath]; got != string(w.joinRequest(joinStep).GetToken())+"\n" {
		t.Errorf("token file %q", got)
	}
	expect.Contains(t, g.files[k3s.ConfigPath], "server: https://127.0.0.9:6443")

	for _, e := range s.events {
		if strings.Contains(e.String(), "secret") {
			t.Errorf("the token is in an event: %v", e)
		}
	}
	err = filepath.WalkDir(filepath.Dir(w.root), func(path string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		if data, err := os.ReadFile(path); err == nil && strings.Contains(string(data), "::server:secret") {
			t.Errorf("the token is in %s", path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	expect.Contains(t, s.result.GetText(), ", etcd member")
	if got, want := s.result.GetLearned().GetAddresses(), []string{"127.0.0.1"}; !slices.Equal(got, want) {
		t.Errorf("addresses = %q, want %q", got, want)
	}
}

func TestJoinIsRefusedBeforeAnyChange(t *testing.T) {
	for _, tc := range []struct {
		name, want string
		kind       errdefs.Kind
		mutate     func(*k3sGuest, *agentv1.RunRequest)
	}{
		{
			name: "cloud-init still runs", want: "the guest has not finished booting: cloud-init is running",
			kind: errdefs.ErrRefused,
			mutate: func(g *k3sGuest, _ *agentv1.RunRequest) {
				g.inside.cloudInit = `{"status":"running"}`
			},
		},
		{
			name: "another machine", want: "its hostname is ubuntu and should be k3s-1",
			kind:   errdefs.ErrDenied,
			mutate: func(g *k3sGuest, _ *agentv1.RunRequest) { g.inside.hostname = "ubuntu" },
		},
		{
			name: "address outside of the subnet", want: "has not finished booting: on network lan the guest has 127.0.0.1",
			kind: errdefs.ErrRefused,
			mutate: func(_ *k3sGuest, r *agentv1.RunRequest) {
				n := r.Want.Hardware.Nics[0]
				n.Address = ""
				n.Subnet = "192.168.4.0/24"
				r.Want.KnownAddresses = []string{"127.0.0.1"}
			},
		},
		{
			name: "short token", want: "a short token names no CA", kind: errdefs.ErrRefused,
			mutate: func(_ *k3sGuest, r *agentv1.RunRequest) { r.Token = []byte("secret") },
		},
		{
			name: "another cluster's token", want: "the token belongs to another cluster",
			kind:   errdefs.ErrRefused,
			mutate: func(_ *k3sGuest, r *agentv1.RunRequest) { r.K3S.CaHash = strings.Repeat("0", 64) },
		},
		{
			name: "unpinned", want: "is not a k3s version", kind: errdefs.ErrInvalid,
			mutate: func(_ *k3sGuest, r *agentv1.RunRequest) { r.K3S.Version = "stable" },
		},
		{
			name: "an older k3s", want: "the guest still has k3s (v1.20.0+k3s1)", kind: errdefs.ErrRefused,
			mutate: func(g *k3sGuest, _ *agentv1.RunRequest) {
				g.version = "v1.20.0+k3s1"
				g.data = true
				g.unit = "failed"
			},
		},
		{
			name: "a member of another version", want: "the node runs k3s v1.34.0+k3s1 and should run v1.35.0+k3s1",
			kind: errdefs.ErrRefused,
			mutate: func(g *k3sGuest, _ *agentv1.RunRequest) {
				successfulInstall(g)
				g.nodeVers = "v1.34.0+k3s1"
			},
		},
		{
			name: "a member of another cluster", want: "the node belongs to another cluster",
			kind: errdefs.ErrRefused,
			mutate: func(g *k3sGuest, r *agentv1.RunRequest) {
				successfulInstall(g)
				r.K3S.CaHash = strings.Repeat("0", 64)
				r.Token = []byte("K10" + r.K3S.CaHash + "::server:secret")
			},
		},
		{
			name: "a script by http", want: "use https", kind: errdefs.ErrRefused,
			mutate: func(_ *k3sGuest, r *agentv1.RunRequest) { r.K3S.Script = "http://x/install.sh" },
		},
		{
			name: "a binary by http", want: "use https", kind: errdefs.ErrRefused,
			mutate: func(_ *k3sGuest, r *agentv1.RunRequest) { r.K3S.Binary = "http://x/k3s" },
		},
		{
			name: "a web page for a script", want: "is not a script", kind: errdefs.ErrRefused,
			mutate: func(_ *k3sGuest, r *agentv1.RunRequest) { r.K3S.Script = r.K3S.Binary },
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := newWorld(t)
			make := newBareGuest
			if strings.HasPrefix(tc.name, "a member") {
				make = newK3sGuest
			}
			g := make(t, w)
			req := w.joinRequest(joinStep)
			tc.mutate(g, req)

			s, err := w.runStep(req)
			expect.ErrorText(t, "join", err, tc.want)
			if errdefs.KindOf(err) != tc.kind {
				t.Errorf("join: got %v of kind %q, want kind %q", err, errdefs.KindOf(err), tc.kind)
			}
			expect.None(t, "afterwards: scripts", g.scripts)
			expect.None(t, "afterwards: calls", s.calls())
		})
	}
}

func TestFailedJoinStopsUnitAndReportsCause(t *testing.T) {
	w := newWorld(t)
	g := newK3sGuest(t, w)
	for _, tc := range []struct {
		journal, exit, reason string
		kind                  error // errdefs.ErrUnavailable is retried
	}{
		{
			journal: "token CA hash does not match the Cluster CA certificate hash: a != b", exit: "124",
			reason: "the token belongs to a different cluster", kind: context.DeadlineExceeded,
		},
		{
			journal: "token CA hash does not match the Cluster CA certificate hash: a != b", exit: "1",
			reason: "the token belongs to a different cluster", kind: errdefs.ErrRefused,
		},
		{
			journal: "Error: failed to get CA certs: dial tcp: connection refused", exit: "1",
			reason: "the server used for joining does not respond", kind: errdefs.ErrUnavailable,
		},
	} {
		g.install = func(g *k3sGuest) (string, string) {
			g.unit = "activating"
			g.version = release
			return "level=fatal msg=\"" + tc.journal + "\"", tc.exit
		}

		_, err := w.runStep(w.joinRequest(joinStep))
		expect.ErrorOf(t, fmt.Sprintf("%s, exit %s", tc.journal, tc.exit), err, tc.kind, tc.reason, "k3s was stopped")
		if g.unit != "inactive" {
			t.Errorf("unit = %q, want inactive", g.unit)
		}
		if got := g.scripts[len(g.scripts)-1]; got != "stop" {
			t.Errorf("last script = %q, want stop", got)
		}
	}

	// The next run finds its own unfinished join and does it again.
	g.install = successfulInstall
	s, err := w.runStep(w.joinRequest(joinStep))
	if err != nil {
		t.Fatalf("again: %v", err)
	}
	if !s.result.GetChanged() {
		t.Error("again: changed = false, want true")
	}
}

func TestJoinStartsCleanAfterLearnerWasRemoved(t *testing.T) {
	w := newWorld(t)
	g := newK3sGuest(t, w)
	g.files[markerPath] = w.want().GetIdentity().GetMark() + " server\n"
	g.unit = "inactive"
	g.version = release
	g.data = true
	g.install = func(g *k3sGuest) (string, string) {
		if g.data {
			g.unit = "failed"
			return "the member has been permanently removed from the cluster", "1"
		}
		return successfulInstall(g)
	}

	req := w.joinRequest(joinStep)
	req.Want.JoinTimeout = durationpb.New(120e9)
	s, err := w.runStep(req)
	if err != nil {
		t.Fatalf("join: %v", err)
	}
	if !s.result.GetChanged() {
		t.Fatal("changed = false, want true")
	}

	var order []string
	for _, x := range g.scripts {
		if !strings.HasPrefix(x, "write") {
			order = append(order, x)
		}
	}
	if want := []string{"install", "clean", "install"}; !slices.Equal(order, want) {
		t.Errorf("order = %q, want %q", order, want)
	}
}

func TestVotingServerIsLeftRunning(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	g := newK3sGuest(t, w)
	g.install = func(g *k3sGuest) (string, string) {
		successfulInstall(g)
		g.node = "False"
		return "", "0"
	}

	req := w.joinRequest(joinStep)
	req.Want.JoinTimeout = durationpb.New(expiringTimeout)
	_, err := w.runStep(req)
	expect.ErrorText(t, "join", err, "the node is not Ready: KubeletNotReady", "k3s is left running, because this server counts towards the etcd quorum")
	if g.unit != "active" {
		t.Errorf("unit = %q, want active", g.unit)
	}
	if slices.Contains(g.scripts, "stop") {
		t.Errorf("scripts = %q, want it without stop", g.scripts)
	}
}

// A server that does not start may have the only copy of the cluster's data, whatever its log says.
func TestJoinNeverCleansFormerNode(t *testing.T) {
	mark := newWorld(t).want().GetIdentity().GetMark()
	for name, tc := range map[string]struct{ word, says string }{
		"a member, removed by its log": {mark + " server member", "the member has been permanently removed from the cluster"},
		"an etcd that ended":           {mark + " server", "etcdserver: server stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			g := newBareGuest(t, w)
			g.data = true
			g.version = release
			g.unit = "failed"
			g.files[markerPath] = tc.word + "\n"
			g.install = func(g *k3sGuest) (string, string) {
				g.unit = "activating"
				return tc.says, "1"
			}

			_, err := w.runStep(w.joinRequest(joinStep))
			if err == nil {
				t.Error("join: got no error, want one")
			}
			if slices.Contains(g.scripts, "clean") {
				t.Errorf("scripts = %q, want it without clean", g.scripts)
			}
			if !g.data {
				t.Error("data = false, want true")
			}
			if got := strings.TrimSpace(g.files[markerPath]); got != tc.word {
				t.Errorf("the word is %q", got)
			}
		})
	}
}

// k3s was upgraded while the disk was retained.
func TestWorkerOnOldDiskGetsClusterVersion(t *testing.T) {
	w := newWorld(t)
	g := newBareGuest(t, w)
	successfulInstall(g)
	g.worker = true
	g.data = false
	g.version = "v1.34.0+k3s1"
	g.nodeVers = "v1.34.0+k3s1"
	g.files[markerPath] = "the mark of an earlier VM agent member\n"

	req := w.joinRequest(joinStep)
	req.K3S.Role, req.K3S.CaHash = homelabv1.Role_ROLE_AGENT, k3s.CAHash([]byte(caText))
	_, err := w.runStep(req)
	if err != nil {
		t.Fatalf("join: %v", err)
	}
	if !slices.Contains(g.scripts, "install") {
		t.Errorf("scripts = %q, want it to contain install", g.scripts)
	}
	if slices.Contains(g.scripts, "clean") {
		t.Errorf("scripts = %q, want it without clean", g.scripts)
	}
	if g.nodeVers != release {
		t.Errorf("version of its Node = %v, want %v", g.nodeVers, release)
	}
}
