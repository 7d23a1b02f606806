package agent

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/homeiac/homelab/agent/cluster/etcdtest"
	"github.com/homeiac/homelab/agent/guest/guesttest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

const (
	leaveStep    = homelabv1.Action_ACTION_LEAVE
	drainStep    = homelabv1.Action_ACTION_DRAIN
	snapshotStep = homelabv1.Action_ACTION_SNAPSHOT
	fullToken    = "K10aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa::server:hunter2"
)

// k3sCluster is a k3s cluster as the server k3s-1 in VM 201 shows it: its etcd is real,
// its API knows Nodes and Secrets.
type k3sCluster struct {
	inside *guestState
	pki    etcdtest.CA
	etcd   []*etcdtest.Node

	mu                sync.Mutex
	evicted           bool              // its only pod
	nodes             map[string]string // uid by name
	secrets           map[string]bool
	token             string
	ready, cordonedBy string                 // of every Node
	unreachable       bool                   // the API does not answer
	fails             func(line string) bool // commands that do not succeed
	ran               []string               // changing commands
}

var kubectlLine = regexp.MustCompile(`k3s kubectl (.*)`)

func (c *k3sCluster) answer(cmd sshtest.Command) int {
	script, _ := guesttest.Script(cmd)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case script == k3s.EtcdFilesScript:
		c.pki.PrintFiles(cmd.Stdout)
		return 0
	case script == k3s.ReadFileScript(k3s.ServerToken), script == k3s.AgentTokenScript:
		_, _ = io.WriteString(cmd.Stdout, c.token+"\n")
		return 0
	case script == k3s.VersionScript:
		_, _ = io.WriteString(cmd.Stdout, "k3s version "+release+" (abc)\ngo version go1.25.1\n")
		return 0
	case !strings.Contains(script, "k3s kubectl ") || script == k3s.ProbeScript:
		return c.inside.answer(cmd)
	case c.unreachable:
		_, _ = io.WriteString(cmd.Stderr, "The connection to the server 127.0.0.1:6443 was refused\n")
		return 1
	}

	line := strings.ReplaceAll(kubectlLine.FindStringSubmatch(script)[1], "'", "")
	words := strings.Fields(line)
	if words[0] != "get" && !strings.HasPrefix(line, "-n kube-system get") {
		c.ran = append(c.ran, line)
	}
	if c.fails != nil && c.fails(line) {
		_, _ = io.WriteString(cmd.Stderr, "error: timed out waiting for the condition\n")
		return 1
	}

	switch {
	case strings.HasPrefix(line, "get --raw "+string(k3s.AllPods)) && !c.evicted:
		_, _ = io.WriteString(cmd.Stdout, `{"kind":"PodList","items":[{"metadata":{"namespace":"home","name":"web"},"spec":{"nodeName":"k3s-2"}}]}`)
	case strings.HasPrefix(line, "get --raw "):
		_, _ = io.WriteString(cmd.Stdout, `{"kind":"List","items":[]}`)
	case strings.HasPrefix(line, "get nodes"):
		var items []string
		for name, uid := range c.nodes {
			items = append(items, fmt.Sprintf(`{"kind":"Node","metadata":{"name":%q,"uid":%q,"managedFields":[{"manager":%q,"fieldsV1":{"f:spec":{"f:unschedulable":{}}}}]},
				"spec":{"unschedulable":%t},"status":{"conditions":[{"type":"Ready","status":%q}]}}`, name, uid, c.cordonedBy, c.cordonedBy != "", c.ready))
		}
		_, _ = io.WriteString(cmd.Stdout, `{"kind":"List","items":[`+strings.Join(items, ",")+`]}`)
	case strings.HasPrefix(line, "-n kube-system get secret "):
		if c.secrets[words[4]] {
			_, _ = io.WriteString(cmd.Stdout, "secret/"+words[4]+"\n")
		}
	case strings.HasPrefix(line, "-n kube-system delete secret "):
		delete(c.secrets, words[4])
	case strings.HasPrefix(line, "delete node "):
		delete(c.nodes, words[2])
	case words[0] == "patch":
		c.cordonedBy = cmp.Or(c.cordonedBy, k3s.FieldManager)
	case words[0] == "uncordon":
		c.cordonedBy = ""
	case strings.Contains(line, "/eviction"):
		c.evicted = true
	default:
		return 127
	}
	return 0
}

// newCluster returns a cluster of n servers. The first is the world's guest k3s-1.
func newCluster(t *testing.T, w *world, n int) *k3sCluster {
	t.Helper()
	w.addRunningVM()
	c := &k3sCluster{inside: healthyGuestState(), pki: etcdtest.NewCA(t), nodes: map[string]string{}, secrets: map[string]bool{}, token: fullToken}
	hosts := []string{"127.79.0.1", "127.79.0.2", "127.79.0.3"}[:n]
	c.etcd = etcdtest.StartCluster(t, c.pki, hosts...)
	forward := map[string]string{"127.0.0.1": c.etcd[0].Client}
	for i, host := range hosts {
		forward[host] = c.etcd[i].Client
		name := fmt.Sprintf("k3s-%d", i+1)
		c.nodes[name] = "uid-" + name
		c.secrets[k3s.NodePasswordSecret(name)] = true
	}
	srv := w.startGuestSSH(c.answer)
	srv.Lock()
	defer srv.Unlock()
	srv.Forward = forward
	return c
}

func (c *k3sCluster) id(n int) string {
	return fmt.Sprintf("%x", uint64(c.etcd[n-1].Server.MemberID()))
}

// requestThroughServer returns a step for guest k3s-N, whose VM is on another host. The step runs through k3s-1.
func (w *world) requestThroughServer(action homelabv1.Action, n int, c *k3sCluster) *agentv1.RunRequest {
	req := w.request(action)
	req.Through = w.want()
	name := fmt.Sprintf("k3s-%d", n)
	req.Step.Guest = name
	req.Step.Id = fmt.Sprintf("%s/pve1/%s", action, name)
	req.Step.Through = "k3s-1"
	req.Step.Vmid = int32(200 + n)
	req.Want.Identity.Guest = name
	req.Want.Identity.Vmid = int32(200 + n)
	req.Want.NodeName = name
	req.Member = &homelabv1.MemberRef{
		Node: name, NodeUid: "uid-" + name, Addresses: []string{fmt.Sprintf("127.79.0.%d", n)}, Needed: 2,
		EtcdId: c.id(n), EtcdName: c.etcd[n-1].Name,
	}
	return req
}

// etcdMemberNames returns the names of etcd's members, as the first member lists them.
func (c *k3sCluster) etcdMemberNames() []string {
	var names []string
	for _, m := range c.etcd[0].Server.Cluster().Members() {
		names = append(names, m.Name)
	}
	slices.Sort(names)
	return names
}

func TestLeaveRemovesAllTracesOfServer(t *testing.T) {
	w := newWorld(t)
	c := newCluster(t, w, 3)
	all := c.etcdMemberNames()

	for want, modify := range map[string]func(*agentv1.RunRequest){
		"is still running and would rejoin":          func(*agentv1.RunRequest) {},
		"node k3s-3 is not the one in the plan":      func(r *agentv1.RunRequest) { r.Member.NodeUid = "uid-of-before" },
		"(uid uid-k3s-3, not none)":                  func(r *agentv1.RunRequest) { r.Member.NodeUid = "" },
		"has an etcd member that is not in the plan": func(r *agentv1.RunRequest) { r.Member.EtcdId = "" },
		"so it is not removed":                       func(r *agentv1.RunRequest) { r.Member.Addresses = []string{"127.79.0.9"} },
		"cannot remove itself from the cluster":      func(r *agentv1.RunRequest) { r.Member.Node = "k3s-1" },
		"the k3s API does not respond":               func(*agentv1.RunRequest) { c.unreachable = true },
	} {
		req := w.requestThroughServer(leaveStep, 3, c)
		modify(req)
		s, err := w.runStep(req)
		expect.ErrorText(t, "leave", err, want)
		expect.None(t, "calls", s.calls())
		c.unreachable = false
		if got := c.etcdMemberNames(); !slices.Equal(got, all) {
			t.Errorf("%s: members = %v, want %v", want, got, all)
		}
		if len(c.nodes) != 3 {
			t.Errorf("%s: nodes = %v, want 3 of them", want, c.nodes)
		}
		if len(c.secrets) != 3 {
			t.Errorf("%s: secrets = %v, want 3 of them", want, c.secrets)
		}
	}

	c.etcd[2].Stop()
	// The Node's finalizer hangs. The earlier removals are not rolled back.
	c.fails = func(line string) bool { return strings.HasPrefix(line, "delete node") }
	s, err := w.runStep(w.requestThroughServer(leaveStep, 3, c))
	expect.ErrorOf(t, "leave", err, errdefs.ErrUnavailable, "cannot confirm that Node object k3s-3 was deleted")
	if !slices.Equal(s.calls(), []string{"etcd remove-member"}) && !slices.Equal(s.calls(), []string{"etcd remove-member", "node delete"}) {
		t.Errorf("calls = %q, want the member's removal, and at most the Node's deletion after it", s.calls())
	}

	c.fails = nil
	s, err = w.runStep(w.requestThroughServer(leaveStep, 3, c))
	if err != nil {
		t.Fatalf("again: %v", err)
	}
	if got, want := s.calls(), []string{"node delete", "node delete-password"}; !slices.Equal(got, want) {
		t.Errorf("again: calls = %q, want %q", got, want)
	}
	got := c.etcdMemberNames()
	if want := all[:2]; !slices.Equal(got, want) {
		t.Errorf("afterwards: members = %v, want %v", got, want)
	}
	if c.nodes["k3s-3"] != "" {
		t.Errorf("afterwards: nodes[k3s-3] = %q, want none", c.nodes["k3s-3"])
	}
	if len(c.nodes) != 2 {
		t.Errorf("afterwards: nodes = %v, want 2 of them", c.nodes)
	}
	if len(c.secrets) != 2 {
		t.Errorf("afterwards: secrets = %v, want 2 of them", c.secrets)
	}

	s, err = w.runStep(w.requestThroughServer(leaveStep, 3, c))
	if err != nil {
		t.Fatalf("once more: %v", err)
	}
	if s.result.GetChanged() {
		t.Error("once more: changed = true, want false")
	}
	expect.None(t, "once more: calls", s.calls())

	// One of the two remaining servers fails. Without quorum, no server can leave.
	c.etcd[1].Stop()
	s, err = w.runStep(w.requestThroughServer(leaveStep, 2, c))
	if err == nil {
		t.Error("below quorum: got no error, want one")
	}
	expect.None(t, "below quorum: calls", s.calls())
	if c.nodes["k3s-2"] == "" {
		t.Error("below quorum: nodes[k3s-2] is missing")
	}
}

func TestDrainOfADeadNodeDoesNotBlock(t *testing.T) {
	w := newWorld(t)
	c := newCluster(t, w, 1)
	c.nodes["k3s-2"] = "uid-k3s-2"
	c.etcd = append(c.etcd, c.etcd[0]) // its etcd does not matter

	s, err := w.runStep(w.requestThroughServer(drainStep, 2, c))
	if err != nil {
		t.Fatalf("drain: %v", err)
	}
	if got, want := s.calls(), []string{"node cordon", "node evict"}; !slices.Equal(got, want) {
		t.Errorf("calls = %q, want %q", got, want)
	}
	if !s.result.GetChanged() {
		t.Error("changed = false, want true")
	}
	if got, want := s.result.GetText(), "drained node k3s-2"; got != want {
		t.Errorf("text = %q, want %q", got, want)
	}
	want := []string{`patch node k3s-2 --type=merge --field-manager=homelab -p {"spec":{"unschedulable":true}}`, "create --raw /api/v1/namespaces/home/pods/web/eviction -f - || exit"}
	if !slices.Equal(c.ran, want) {
		t.Errorf("ran = %v, want %v", c.ran, want)
	}

	c.evicted = false
	c.fails = func(line string) bool { return strings.Contains(line, "/eviction") }
	hasty := w.requestThroughServer(drainStep, 2, c)
	hasty.DrainTimeout = durationpb.New(time.Nanosecond)
	s, err = w.runStep(hasty)
	if err != nil {
		t.Fatalf("a dead kubelet: %v", err)
	}
	expect.Contains(t, s.result.GetText(), "not drained completely: not evicted: home/web (evict home/web: exit 1: error: timed out")

	delete(c.nodes, "k3s-2")
	s, err = w.runStep(w.requestThroughServer(drainStep, 2, c))
	if err != nil {
		t.Fatalf("no Node: %v", err)
	}
	if s.result.GetChanged() {
		t.Error("no Node: changed = true, want false")
	}
	expect.None(t, "no Node: calls", s.calls())

	c.nodes["k3s-2"] = "uid-other"
	s, err = w.runStep(w.requestThroughServer(drainStep, 2, c))
	if !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("another Node: got %v, want ErrRefused", err)
	}
	expect.None(t, "another Node: calls", s.calls())

	c.unreachable = true
	if _, err = w.runStep(w.requestThroughServer(drainStep, 2, c)); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("API silent: %v", err)
	}

	req := w.requestThroughServer(leaveStep, 1, c)
	_, err = w.runStep(req)
	expect.ErrorOf(t, "cannot remove itself", err, errdefs.ErrRefused, "cannot remove itself")
}

func TestLostQuorumIsReportedWithVoteCounts(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := newCluster(t, w, 3)
	etcd := func() *homelabv1.EtcdView { return w.observe(true).GetLooks()[0].GetK3S().GetEtcd() }

	c.etcd[1].Stop()
	v := etcd()
	// The failure is detected from the member's port, and not by a timeout.
	if !slices.ContainsFunc(v.GetMembers(), func(m *homelabv1.EtcdMember) bool {
		return fact.IsNo(m.GetHealthy()) && strings.Contains(m.GetHealthy().GetReason(), "connection refused") && !strings.Contains(m.GetHealthy().GetReason(), "rpc error")
	}) {
		t.Errorf("the one that is gone: %v", v)
	}
	healthy := slices.DeleteFunc(v.GetMembers(), func(m *homelabv1.EtcdMember) bool { return !fact.IsYes(m.GetHealthy()) })
	if got := v.GetKnown(); !fact.IsYes(got) {
		t.Errorf("with one of three gone: known = %v, want yes", got)
	}
	if len(healthy) != 2 {
		t.Errorf("with one of three gone: healthy = %v, want 2 of them", healthy)
	}

	c.etcd[2].Stop()
	v = etcd()
	if got := v.GetKnown(); !fact.IsNo(got) {
		t.Errorf("with two of three gone: known = %v, want no", got)
	}
	if got, want := v.GetKnown().GetReason(), "no quorum: 3 etcd members, 1 responding, 2 needed"; got != want {
		t.Errorf("with two of three gone: known reason = %q, want %q", got, want)
	}

	c.etcd[0].Stop()
	// The connection is refused, or was accepted just as etcd stopped.
	v = etcd()
	why := v.GetKnown().GetReason()
	if got := v.GetKnown(); !fact.IsUnknown(got) {
		t.Errorf("with all gone: known = %v, want unknown", got)
	}
	if !strings.Contains(why, "connection refused") && !strings.Contains(why, "members: authentication handshake failed") {
		t.Errorf("with all gone: reason = %q, want a refused connection or a failed handshake", why)
	}
}
