//go:build e2e

package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/test/expect"
)

// The main job as the README describes it, with five hosts, followed by the usual commands on the new cluster.
func TestFirstApplyCreatesAUsableCluster(t *testing.T) {
	runInParallel(t)
	l := newLab(t, options{hosts: 5})
	l.spec = l.writeEditedSpec(l.spec, withoutScheduledSnapshots)
	apiPortIsWatched(l)

	before := len(l.calls())
	p, exit := l.plan(l.spec)
	expect.Equal(t, "exit code", exit, 2)
	if len(p.Steps) == 0 {
		t.Error("the plan has no steps, want at least one")
	}
	if n := len(l.calls()); n != before {
		t.Errorf("plan called %d programs", n-before)
	}

	watch := l.watchProcesses()
	a := l.mustApply(l.spec, 0)
	lines := watch()
	if a.summary.Failed+a.summary.Skipped+a.summary.Refused != 0 {
		t.Errorf("not everything was done\n%s", a)
	}
	l.mustBeHealthy(guestNames(5)...)
	l.mustBeClean("k3s-1", "k3s-2", "k3s-3")

	l.stage("the second apply calls nothing", func(l *lab) {
		l.mustChangeNothing(l.spec)
		if _, exit := l.plan(l.spec); exit != 0 {
			l.t.Errorf("plan of a finished fleet: exit %d", exit)
		}
	})
	l.stage("mutatingCalls is what calls.jsonl holds", func(l *lab) { mutatingCallsAgree(l, a) })
	l.stage("the join token is in no log, argument, environment or file", func(l *lab) { tokenIsNowhere(l, lines, a) })
	l.stage("one create makes a guest", oneCreateEach)
	l.stage("the members are known", nodesAreKnown)
	l.stage("exec keeps arguments and exit codes", execWorks)
	l.stage("logs of guests and of k3s", logsAreShown)
	l.stage("kubeconfig is for the outside", kubeconfigWorks)
	l.stage("runs are remembered", runsAreRemembered)
	l.stage("the real ssh logs in", realSSHLogsIn)
	l.stage("the example Spec validates", exampleValidates)
	l.stage("dry runs change nothing", dryRunsChangeNothing)

	// The tests above break nothing. Add such a test there, and not with a lab of its own.
	l.stage("a stopped guest is recreated", stoppedWorkerIsRecreated)
	l.stage("an added host gets its guest", addedHostGetsItsGuest)
	l.stage("the real kubectl works", realKubectlWorks)
}

// withoutScheduledSnapshots is for tests that count runs.
func withoutScheduledSnapshots(d doc) { at(d, "k3s")["snapshots"] = doc{"every": 0} }

// mutatingCallsAgree compares what the agents counted with what the simulated
// programs wrote down, and with the files that were made.
func mutatingCallsAgree(l *lab, a runResult) {
	counted := map[string]int{}
	all := 0
	for _, e := range a.events {
		if e.Call != nil && e.Call.Mutating {
			counted[e.Call.Program]++
			all++
		}
	}
	if all != a.summary.MutatingCalls {
		l.t.Errorf("the events hold %d mutating calls, the summary says %d", all, a.summary.MutatingCalls)
	}

	logged := map[string]int{}
	for _, c := range l.calls() {
		if c.isMutating() && !c.byHand() {
			logged[filepath.Base(c.Argv[0])]++
		}
	}
	for _, program := range []string{"qm", "pvesm", "pvesh"} {
		if counted[program] != logged[program] {
			l.t.Errorf("%s: %d mutating calls were counted, calls.jsonl has %d", program, counted[program], logged[program])
		}
	}

	for program, pattern := range map[string]string{
		"snippet": "hosts/*/root/var/lib/vz/snippets/*.yaml",
		"image":   "hosts/*/root/var/lib/vz/template/homelab/*.raw",
	} {
		files, err := filepath.Glob(l.path(pattern))
		if err != nil {
			l.t.Fatal(err)
		}
		expect.Equal(l.t, "counted writes", counted[program], len(files))
		expect.Equal(l.t, "files", len(files), 5)
	}

	// Each guest takes its configuration, the binary, the script and the run of
	// it; all but the first the token as well.
	if want := 5*4 + 4; counted["guest"] < want {
		l.t.Errorf("only %d changing guest scripts were counted, there are at least %d", counted["guest"], want)
	}
}

// oneCreateEach wants the guest to come from one qm create, resized and started.
func oneCreateEach(l *lab) {
	verbs := map[string][]string{}
	for _, c := range l.calls() {
		if !c.byHand() && c.isMutating() {
			if filepath.Base(c.Argv[0]) == "qm" {
				verbs[c.Host] = append(verbs[c.Host], c.Argv[1])
			}
			for _, v := range c.Environment {
				if name, _, _ := strings.Cut(v, "="); !slices.Contains([]string{"PATH", "LANG", "HOME", "TERM"}, name) {
					l.t.Errorf("%q was called with %s in its environment", c.Argv, v)
				}
			}
		}
	}
	for i := range 5 {
		host := fmt.Sprintf("pve%d", i+1)
		if got := verbs[host]; !slices.Equal(got, []string{"create", "disk", "start", "set", "set"}) {
			l.t.Errorf("%s: qm was called for %q; one create, one resize and one start make a guest, and two calls eject its cloud-init drive", host, got)
		}
	}
}

func nodesAreKnown(l *lab) {
	var servers, agents []string
	for _, m := range l.k3sNodes() {
		switch {
		case m.Role == "server" && m.Voter && !m.Learner && m.Healthy && m.ID != "" && strings.HasPrefix(m.Name, m.Guest+"-"):
			servers = append(servers, m.Guest)
		case m.Role == "agent" && !m.Voter && m.Healthy:
			agents = append(agents, m.Guest)
		default:
			l.t.Errorf("odd member %+v", m)
		}
	}

	slices.Sort(servers)
	slices.Sort(agents)
	if want := guestNames(3); !slices.Equal(servers, want) {
		l.t.Errorf("servers = %v, want %v", servers, want)
	}
	if want := []string{"k3s-4", "k3s-5"}; !slices.Equal(agents, want) {
		l.t.Errorf("agents = %v, want %v", agents, want)
	}

	r := l.hlctl("k3s", "status")
	r.wantExit(l.t, 0)
	r.wantStdout(l.t, "3 servers (1 can fail)")

	nodes := l.hlctl("exec", "k3s-1", "--", "sudo", "k3s", "kubectl", "get", "nodes", "-o", "name")
	for _, name := range guestNames(5) {
		if !strings.Contains(nodes.stdout, "node/"+name+"\n") {
			l.t.Errorf("kubectl in k3s-1 does not show %s\n%s", name, nodes)
		}
	}
}

func execWorks(l *lab) {
	odd := []string{"a b", "it's", `"quoted"`, "$HOME", "*", "", "-n", "two\nlines", `back\slash`, "tab\there", "ü"}
	r := l.hlctl(append([]string{"exec", "k3s-4", "--", "printf", "<%s>"}, odd...)...)
	want := "<" + strings.Join(odd, "><") + ">"
	r.wantExit(l.t, 0)
	if r.stdout != want {
		l.t.Errorf("stdout = %q, want %q\n%s", r.stdout, want, r)
	}

	for _, code := range []int{0, 1, 7, 100} {
		r := l.hlctl("exec", "k3s-1", "--", "sh", "-c", fmt.Sprintf("echo out; echo err >&2; exit %d", code))
		r.wantExit(l.t, code)
		expect.Equal(l.t, "stdout", r.stdout, "out\n")
		expect.Equal(l.t, "stderr", r.stderr, "err\n")
	}

	if r := l.hlctl("exec", "k3s-1", "--", "no-such-command"); r.exit != 127 {
		l.t.Errorf("an unknown command is 127\n%s", r)
	}
	r = l.hlctl("exec", "k3s-99", "--", "true")
	r.wantExit(l.t, 255)
	if r.stderr == "" {
		l.t.Errorf("stderr is empty, want a value\n%s", r)
	}
	if r := l.hlctl("exec", "k3s-2", "--", "hostname"); r.stdout != "k3s-2\n" {
		l.t.Errorf("another guest answered\n%s", r)
	}
}

func logsAreShown(l *lab) {
	r := l.hlctl("k3s", "logs", "-n", "1")
	for _, name := range guestNames(5) {
		r.wantExit(l.t, 0)
		expect.Contains(l.t, "\n"+r.stdout, "\n"+name+"  ")
	}
	r = l.hlctl("guests", "logs", "k3s-4", "--unit", "k3s-agent", "--since", "1h")
	r.wantExit(l.t, 0)
	r.wantStdout(l.t, "systemd[1]: Started k3s-agent")
}

func kubeconfigWorks(l *lab) {
	r := l.hlctl("k3s", "kubeconfig")
	r.wantExit(l.t, 0)
	r.wantStdout(l.t, "server: https://"+l.net+".")
	expect.Absent(l.t, r.stdout, "127.0.0.1")

	var config struct {
		Clusters []struct {
			Cluster struct {
				Server string `yaml:"server"`
				CA     string `yaml:"certificate-authority-data"`
			} `yaml:"cluster"`
		} `yaml:"clusters"`
		Users []struct {
			User struct {
				Cert string `yaml:"client-certificate-data"`
				Key  string `yaml:"client-key-data"`
			} `yaml:"user"`
		} `yaml:"users"`
	}
	if err := yaml.Unmarshal([]byte(r.stdout), &config); err != nil {
		l.t.Fatalf("yaml.Unmarshal: %v\n%s", err, r)
	}
	if len(config.Clusters) != 1 {
		l.t.Fatalf("config.Clusters = %v, want one\n%s", config.Clusters, r)
	}
	if len(config.Users) != 1 {
		l.t.Fatalf("config.Users = %v, want one\n%s", config.Users, r)
	}

	plain := func(s string) []byte {
		b, err := base64.StdEncoding.DecodeString(s)
		if err != nil {
			l.t.Error(err)
		}
		return b
	}
	pair, err := tls.X509KeyPair(plain(config.Users[0].User.Cert), plain(config.Users[0].User.Key))
	if err != nil {
		l.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(plain(config.Clusters[0].Cluster.CA))
	client := &http.Client{Timeout: hangTimeout, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12},
	}}
	defer client.CloseIdleConnections()

	resp, err := client.Get(config.Clusters[0].Cluster.Server + "/api/v1/nodes")
	if err != nil {
		l.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		l.t.Fatalf("io.ReadAll: %v", err)
	}
	expect.Equal(l.t, "resp.StatusCode", resp.StatusCode, http.StatusOK)
	expect.Contains(l.t, string(body), "k3s-5")
}

// apiPortIsWatched checks that a connection to a host's API port is detected. Every lab relies on that in its final check.
func apiPortIsWatched(l *lab) {
	visits := l.path("hosts/pve1/api-connections")
	l.fault("api-cert", "pve1", "expired")
	conn, err := tls.Dial("tcp", l.net+".1:8006", &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		l.t.Fatal(err)
	}
	if end := conn.ConnectionState().PeerCertificates[0].NotAfter; end.After(time.Now()) {
		l.t.Errorf("the API port's certificate is good until %s", end)
	}
	_ = conn.Close()
	l.eventually("the visit is counted", func() (bool, string) {
		_, err := os.Stat(visits)
		return err == nil, fmt.Sprint(err)
	})
	if err := os.Remove(visits); err != nil {
		l.t.Fatal(err)
	}
}

func runsAreRemembered(l *lab) {
	type runDoc struct {
		Run     int64       `json:"run"`
		State   string      `json:"state"`
		Summary *summaryDoc `json:"summary"`
	}
	runs := decode[[]runDoc](l, 0, l.hlctl("runs", "-o", "json"))
	if len(runs) != 2 {
		l.t.Fatalf("runs = %v, want 2 of them", runs)
	}
	if runs[0].Run <= runs[1].Run {
		l.t.Fatalf("runs[0].Run = %v, want more than %v", runs[0].Run, runs[1].Run)
	}
	if runs[0].State != "done" {
		l.t.Fatalf("runs[0].State = %q, want done", runs[0].State)
	}
	if runs[1].State != "done" {
		l.t.Fatalf("runs[1].State = %q, want done", runs[1].State)
	}
	if runs[1].Summary == nil {
		l.t.Fatal("runs[1].Summary is missing")
	}
	if runs[1].Summary.MutatingCalls == 0 {
		l.t.Error("runs[1].Summary.MutatingCalls = 0, want at least 1")
	}
	expect.Equal(l.t, "runs[0].Summary.MutatingCalls", runs[0].Summary.MutatingCalls, 0)

	r := l.hlctl("runs", "show", fmt.Sprint(runs[1].Run))
	r.wantExit(l.t, 0)
	r.wantStdout(l.t, "qm create 203")
}

func stoppedWorkerIsRecreated(l *lab) {
	before := l.identityOf("k3s-5")
	l.fault("guest-stop", "k3s-5")
	g := l.guests()["k3s-5"]
	if g.Power == nil {
		l.t.Fatal("Power is missing")
	}
	expect.Equal(l.t, "Power", *g.Power, "stopped")

	p, exit := l.plan(l.spec)
	expect.Equal(l.t, "exit code", exit, 2)
	if !slices.ContainsFunc(p.Steps, func(s stepDoc) bool { return s.ID == "destroy/pve5/k3s-5" }) {
		l.t.Errorf("plan = %+v, want it to destroy k3s-5", p)
	}

	a := l.mustApply(l.spec, 0)
	for _, s := range a.steps() {
		if !strings.HasSuffix(s, "/k3s-5") {
			l.t.Errorf("step %s was carried out", s)
		}
	}

	l.mustBeHealthy(guestNames(5)...)
	before.mustBeRecreated(l, "k3s-5", false)
	l.mustChangeNothing(l.spec)
}

func addedHostGetsItsGuest(l *lab) {
	t := l.t
	before := map[string]string{}
	for _, c := range l.confs() {
		before[c.name] = c.text
	}

	first := l.read("homelab.yaml")
	l.up("--hosts", "6")
	if l.read("homelab.yaml") != first {
		t.Error("the first Spec was changed")
	}
	l.awaitState("pve6", "online")

	calls := len(l.calls())
	a := l.mustApply(l.path("homelab-6.yaml"), 0)
	for _, s := range a.steps() {
		if !strings.Contains(s, "/pve6/") {
			t.Errorf("step %s was carried out", s)
		}
	}
	for _, c := range l.calls()[calls:] {
		if c.Host != "pve6" {
			t.Errorf("%s was called: %q", c.Host, c.Argv)
		}
	}
	for _, c := range l.confs() {
		if old, ok := before[c.name]; ok && old != c.text {
			t.Errorf("%s was changed", c.name)
		}
	}

	l.mustBeHealthy(guestNames(6)...)
	l.mustBeClean(guestNames(3)...)
	l.mustChangeNothing(l.path("homelab-6.yaml"))
}
