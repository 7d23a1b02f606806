package guest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/test/expect"
)

// etcd connects to etcd as the host agent does: through the guest's SSH, with the guest's certificates.
func (g *testGuest) etcd() *clientv3.Client {
	g.t.Helper()
	read := func(f string) []byte {
		return []byte(g.mustRun("sudo cat /var/lib/rancher/k3s/server/tls/etcd/" + f))
	}
	pair, err := tls.X509KeyPair(read("client.crt"), read("client.key"))
	if err != nil {
		g.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(read("server-ca.crt"))

	conn, err := g.dial()
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { conn.Close() })

	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"https://127.0.0.1:2379"}, TLS: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return conn.DialContext(ctx, "tcp", addr) })},
	})
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { c.Close() })
	return c
}

// etcdMembers returns name and kind of each etcd member, sorted; the suffix of a name
// is cut off.
func etcdMembers(t *testing.T, c *clientv3.Client) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	r, err := c.MemberList(ctx)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, m := range r.Members {
		name, _, _ := strings.CutLast(m.Name, "-")
		kind := "voter"
		if m.IsLearner {
			kind = "learner"
		}
		out = append(out, name+" "+kind)
	}
	slices.Sort(out)
	return out
}

// readyNodes returns the names of the nodes that are Ready.
func (g *testGuest) readyNodes() []string {
	g.t.Helper()
	out, code := g.run("sudo k3s kubectl get nodes -o json")
	if code != 0 {
		g.t.Fatalf("kubectl: %d %s", code, out)
	}

	var list struct {
		Kind  string
		Items []struct {
			Metadata struct{ Name string }
			Status   struct {
				Conditions []struct{ Type, Status string }
			}
		}
	}
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		g.t.Fatalf("decode the Nodes: %v\n%s", err, out)
	}

	names := []string{}
	for _, n := range list.Items {
		for _, c := range n.Status.Conditions {
			if c.Type == "Ready" && c.Status == "True" {
				names = append(names, n.Metadata.Name)
			}
		}
	}
	return names
}

func (g *testGuest) mustInstall(role, config string) *testGuest {
	g.t.Helper()
	if out, code := g.install(role, config); code != 0 {
		log, _ := g.run("sudo journalctl -u k3s -n 30 --no-pager")
		g.t.Fatalf("%s: install %s: exit %d\n%s\n%s", g.name, role, code, out, log)
	}
	return g
}

// joinServer installs a server while another one may join. etcd drops one of two changes of
// its members that come at once (raft's pending configuration change), and tells nobody:
// k3s then ends after 10 s, and has to be started again. The timeout of k3s and that of etcd expire together, so either may be logged.
func (g *testGuest) joinServer(config string) {
	g.t.Helper()
	if out, code := g.install("server", config); code != 0 {
		log := g.mustRun("sudo journalctl -u k3s --no-pager -o cat")
		if !regexp.MustCompile(`ETCD join failed: .*(context deadline exceeded|request timed out)`).MatchString(log) {
			g.t.Fatalf("%s: install server: exit %d\n%s\n%s", g.name, code, out, log)
		}
		g.mustRun("sudo systemctl restart k3s")
	}
}

func (g *testGuest) token() string {
	g.t.Helper()
	return strings.TrimSpace(g.mustRun("sudo cat /var/lib/rancher/k3s/server/node-token"))
}

func serverConfig(first *testGuest, token string) string {
	return "server: https://" + first.addr + ":6443\ntoken: " + token + "\n"
}

// boot starts several guests at once.
func boot(gs ...*testGuest) {
	var wg sync.WaitGroup
	for _, g := range gs {
		g.start()
	}
	for _, g := range gs {
		wg.Go(func() { g.waitForBoot() })
	}
	wg.Wait()
}

// comparableNodes reads Nodes as the product does, without what differs between any two clusters.
func comparableNodes(t *testing.T, list []byte) []k3s.Node {
	t.Helper()
	nodes, err := k3s.ParseNodes(list)
	if err != nil {
		t.Fatal(err)
	}

	for i := range nodes {
		n := &nodes[i]
		n.EtcdName = regexp.MustCompile(`[0-9a-f]{8}$`).ReplaceAllString(n.EtcdName, "RANDOM")
		n.Labels = slices.DeleteFunc(n.Labels, func(l string) bool { return l == "rack=a" || strings.Contains(l, "/arch=") })
		n.UID = ""
		n.Version = ""
		n.InternalIP = ""
		if n.Heartbeat.IsZero() {
			t.Errorf("%s has no heartbeat", n.Name)
		}
		if n.BootID == "" || n.MachineID == "" || n.SystemUUID == "" {
			t.Errorf("%s: boot ID %q, machine ID %q, system UUID %q, want all three", n.Name, n.BootID, n.MachineID, n.SystemUUID)
		}
		n.Heartbeat = time.Time{}
		n.BootID = ""
		n.MachineID = ""
		n.SystemUUID = ""
		n.Settings = "" // the recorded cluster had other flags
	}
	return nodes
}

func TestClusterOfThreeServersAndAWorker(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	s1 := l.newGuest(1, "k3s-1")
	s2 := l.newGuest(2, "k3s-2")
	s3 := l.newGuest(3, "k3s-3")
	a1 := l.newGuest(4, "k3s-4")
	boot(s1, s2, s3, a1)

	s1.mustInstall("server", "cluster-init: true\ntoken: sesame\nwrite-kubeconfig-mode: \"0644\"\n")
	token := s1.token()
	if !strings.HasPrefix(token, "K10") || !strings.HasSuffix(token, "::server:sesame") {
		t.Fatalf("token = %q, want K10...::server:sesame", token)
	}

	// Both servers at once: the second waits for the first one's promotion.
	var wg sync.WaitGroup
	for _, g := range []*testGuest{s2, s3} {
		wg.Go(func() { g.joinServer(serverConfig(s1, token)) })
	}
	wg.Go(func() { a1.mustInstall("agent", serverConfig(s1, token)) })
	wg.Wait()

	etcd := s1.etcd()
	if got, want := etcdMembers(t, etcd), []string{"k3s-1 voter", "k3s-2 voter", "k3s-3 voter"}; !slices.Equal(got, want) {
		t.Fatalf("members = %v, want %v", got, want)
	}
	if got := s2.readyNodes(); !slices.Equal(got, []string{"k3s-1", "k3s-2", "k3s-3", "k3s-4"}) {
		t.Fatalf("Ready Nodes = %v, want all four", got)
	}

	// Readable without root as the mode says; an agent has no kubeconfig.
	s1.mustRun("kubectl get nodes")
	a1.wantInOutput("sudo kubectl get nodes", 1, "was refused")

	t.Run("its Nodes are as those of real k3s", func(t *testing.T) {
		record, err := os.ReadFile("../../internal/k3s/testdata/records/nodes-3-servers-1-agent.json")
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(comparableNodes(t, record), comparableNodes(t, []byte(s1.mustRun("kubectl get nodes -o json")))); diff != "" {
			t.Errorf("-real +lab\n%s", diff)
		}
	})

	t.Run("the same install again changes nothing", func(t *testing.T) {
		out, code := s2.install("server", serverConfig(s1, token))
		if code != 0 {
			t.Fatalf("install: exit code %d, want 0:\n%s", code, out)
		}
		expect.Contains(t, out, "No change detected so skipping service start")
	})

	t.Run("a server's name can be used once", func(t *testing.T) {
		twin := l.newGuest(5, "k3s-2").start().waitForBoot()
		out, code := twin.install("server", serverConfig(s1, token))
		if code != 1 {
			t.Fatalf("install: exit code %d, want 1:\n%s", code, out)
		}
		expect.Contains(t, twin.mustRun("sudo journalctl -u k3s --no-pager -o cat"), "ETCD join failed: duplicate node name found")
		twin.kill()
	})

	t.Run("an agent's name is guarded by its password", func(t *testing.T) {
		twin := l.newGuest(6, "k3s-4").start().waitForBoot()
		twin.mustRun("echo server: https://" + s1.addr + ":6443 | sudo install -D /dev/stdin /etc/rancher/k3s/config.yaml; echo token: " + token + " | sudo tee -a /etc/rancher/k3s/config.yaml")
		twin.mustRun("sudo sh -c 'echo \"#!hl-lab-k3s " + testVersion + "\" > /usr/local/bin/k3s; chmod 755 /usr/local/bin/k3s'")

		// Like real k3s, it hangs until it is stopped.
		for limit := 1; ; limit *= 2 { // longer where a loaded machine needs it
			out, code := twin.run(fmt.Sprintf("timeout %d sudo k3s agent", limit))
			if code == 124 && strings.Contains(out, "Node password rejected, duplicate hostname") {
				break
			}
			if code != 124 || limit > 16 {
				t.Fatalf("k3s agent: exit code %d, want 124 after a rejected password:\n%s", code, out)
			}
		}
		twin.kill()
	})

	t.Run("a wrong token and another CA are told apart", func(t *testing.T) {
		g := l.newGuest(7, "k3s-7").start().waitForBoot()
		out, code := g.install("server", serverConfig(s1, strings.Replace(token, "sesame", "barley", 1)))
		log := g.mustRun("sudo journalctl -u k3s --no-pager -o cat")
		if code != 1 {
			t.Fatalf("install: exit code %d, want 1:\n%s\n%s", code, out, log)
		}
		expect.Contains(t, log, "not authorized")

		g.mustRun("sudo systemctl stop k3s")
		_, code = g.install("server", serverConfig(s1, "K10"+strings.Repeat("0", 64)+"::server:sesame"))
		log = g.mustRun("sudo journalctl -u k3s --no-pager -o cat -n 20; sudo systemctl stop k3s")
		if code != 0 && !strings.Contains(log, "token CA hash does not match the Cluster CA certificate hash") {
			t.Fatalf("install: exit code %d, want the journal to blame the CA hash:\n%s", code, log)
		}
		g.kill()
	})

	t.Run("a stopped server that is deleted is no member any more, and can come back", func(t *testing.T) {
		s3.mustRun("sudo systemctl stop k3s")
		eventually(t, "k3s-3 NotReady", func() bool { return !slices.Contains(s1.readyNodes(), "k3s-3") })
		s1.mustRun("kubectl drain k3s-3 --ignore-daemonsets --delete-emptydir-data --timeout=5s")
		expect.Contains(t, s1.mustRun("kubectl get node k3s-3"), "NotReady,SchedulingDisabled")

		s1.mustRun("sudo kubectl get secret -n kube-system k3s-3.node-password.k3s")
		s1.mustRun("kubectl delete node k3s-3 --timeout=15s")
		if got, want := etcdMembers(t, etcd), []string{"k3s-1 voter", "k3s-2 voter"}; !slices.Equal(got, want) {
			t.Fatalf("members = %v, want %v", got, want)
		}
		s1.wantInOutput("sudo kubectl get secret -n kube-system k3s-3.node-password.k3s", 1, "NotFound")

		s3.mustRun("sudo k3s-uninstall.sh")
		if out := s3.mustRun("ls /etc/rancher; ls /var/lib/rancher; ls /usr/local/bin"); strings.TrimSpace(out) != "node" {
			t.Errorf("left behind: %q", out)
		}
		s3.mustRun("sudo rm -f /etc/rancher/node/password") // a fresh disk
		s3.mustInstall("server", serverConfig(s2, token))
		if got, want := etcdMembers(t, etcd), []string{"k3s-1 voter", "k3s-2 voter", "k3s-3 voter"}; !slices.Equal(got, want) {
			t.Fatalf("members = %v, want %v", got, want)
		}
	})

	t.Run("a guest that lost its power comes back by itself", func(t *testing.T) {
		s2.kill()
		eventually(t, "k3s-2 NotReady", func() bool { return !slices.Contains(s1.readyNodes(), "k3s-2") })
		s2.start().waitForBoot()
		eventually(t, "k3s-2 Ready", func() bool { return slices.Contains(s1.readyNodes(), "k3s-2") })
		if got := len(etcdMembers(t, etcd)); got != 3 {
			t.Errorf("got %d members, want 3", got)
		}
	})

	t.Run("snapshots", func(t *testing.T) {
		s1.mustRun("sudo k3s etcd-snapshot save --name test")
		expect.Contains(t, s1.mustRun("sudo k3s etcd-snapshot ls"), "test-k3s-1-")
	})

	t.Run("without quorum nothing is deleted", func(t *testing.T) {
		s2.kill()
		s3.kill()
		out, code := s1.run("timeout 2 kubectl delete node k3s-4 --timeout=1s")
		if code == 0 {
			t.Fatalf("deleted without quorum: %s", out)
		}
		if out, code := s1.run("timeout 2 kubectl get --raw /readyz"); code == 0 {
			t.Errorf("readyz = %s, want a failure", out)
		}
	})
}

// No kubelet can renew its lease while etcd has no leader. That must not make its Node look unreachable afterwards.
func TestNodeStaysReadyAfterEtcdOutage(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.set.HeartbeatMs = 1000
	s1 := l.newGuest(1, "k3s-1")
	s2 := l.newGuest(2, "k3s-2")
	boot(s1, s2)
	s1.mustInstall("server", "cluster-init: true\n")
	s2.mustInstall("server", serverConfig(s1, s1.token()))

	s2.mustRun("sudo systemctl stop k3s")
	if out, code := s1.run("timeout 3 sudo k3s kubectl get nodes"); code == 0 { // longer than the grace period
		t.Fatalf("it answers without a quorum: %s", out)
	}

	s2.mustRun("sudo systemctl start --no-block k3s")
	var out string
	eventually(t, "the quorum", func() bool {
		var code int
		out, code = s1.run("sudo k3s kubectl get node k3s-1")
		return code == 0
	})
	expect.Contains(t, out, " Ready ")
}

// A server whose k3s still runs when it is removed stays up and answers nobody, and
// joins again as another member when it is restarted.
func TestRemovedServerRejoinsAfterRestart(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	s1 := l.newGuest(1, "k3s-1")
	s2 := l.newGuest(2, "k3s-2")
	boot(s1, s2)
	s1.mustInstall("server", "cluster-init: true\n")
	s2.mustInstall("server", serverConfig(s1, s1.token()))
	name := s2.mustRun("sudo cat /var/lib/rancher/k3s/server/db/etcd/name")

	s1.mustRun("sudo kubectl delete node k3s-2 --timeout=15s")
	eventually(t, "its complaint", func() bool {
		return strings.Contains(s2.mustRun("sudo journalctl -u k3s --no-pager -o cat"), "please restart k3s to rejoin the cluster")
	})
	out, code := s2.run("systemctl is-active k3s; sudo k3s kubectl get nodes --request-timeout=1s")
	if code == 0 {
		t.Errorf("the removed server answers, want a failure:\n%s", out)
	}
	if !strings.HasPrefix(out, "active") {
		t.Errorf("state of the unit = %q, want active", out)
	}

	s2.mustRun("sudo systemctl restart k3s")
	eventually(t, "another member", func() bool {
		out, code := s2.run("sudo cat /var/lib/rancher/k3s/server/db/etcd/name")
		return code == 0 && out != name && slices.Contains(s1.readyNodes(), "k3s-2")
	})
	s2.wantInOutput("sudo journalctl -u k3s --no-pager -o cat", 0, "tombstone")
}

// A learner whose guest has gone is dropped when it has made no progress for the
// time that k3s gives it.
func TestStalledLearnerIsRemoved(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.set.LearnerStallMs = 600
	s1 := l.newGuest(1, "k3s-1")
	boot(s1)
	s1.mustInstall("server", "cluster-init: true\n")
	c := s1.etcd()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if _, err := c.MemberAddAsLearner(ctx, []string{fmt.Sprintf("https://%s.250:2380", l.prefix)}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the learner's removal", func() bool { return len(etcdMembers(t, c)) == 1 })
}

func TestServerWithOtherCriticalSettingsIsRefused(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	s1 := l.newGuest(1, "k3s-1")
	s2 := l.newGuest(2, "k3s-2")
	boot(s1, s2)
	s1.mustInstall("server", "cluster-init: true\n")

	_, code := s2.install("server", serverConfig(s1, s1.token())+"flannel-backend: host-gw\n")
	log := s2.mustRun("sudo journalctl -u k3s --no-pager -o cat; sudo systemctl stop k3s")
	if code == 0 {
		t.Error("the install succeeded, want a failure")
	}
	expect.Contains(t, log, "critical configuration mismatched: flannel-backend", "critical configuration value mismatch between servers")
}
