package cluster

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/homeiac/homelab/agent/cluster/etcdtest"
	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/guest/guesttest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
	"github.com/homeiac/homelab/test/expect"
)

func TestEtcdIsReadAndLearnerRemovedThroughServer(t *testing.T) {
	p := etcdtest.NewCA(t)
	etcd := etcdtest.StartServer(t, p)
	s, want, srv := newGuest(t, func(c sshtest.Command) int {
		if script, _ := guesttest.Script(c); script != k3s.EtcdFilesScript {
			return 127
		}
		p.PrintFiles(c.Stdout)
		return 0
	})
	srv.Lock()
	srv.Forward = map[string]string{"127.0.0.1": etcd}
	srv.Unlock()

	sh, err := s.Guests.Open(t.Context(), want)
	if err != nil {
		t.Fatal(err)
	}
	defer sh.Close()

	v := readEtcdView(t.Context(), sh)
	if got := v.GetKnown(); !fact.IsYes(got) {
		t.Fatalf("known = %v, want yes", got)
	}
	if got := v.GetMembers(); len(got) != 1 {
		t.Fatalf("members = %v, want 1", got)
	}
	if got := v.GetMembers()[0].GetName(); got != "k3s-1-0a1b2c3d" {
		t.Fatalf("members[0] name = %q, want k3s-1-0a1b2c3d", got)
	}
	if got := v.GetMembers()[0].GetHealthy(); !fact.IsYes(got) {
		t.Fatalf("members[0] healthy = %v, want yes", got)
	}
	if got, want := v.GetSelfId(), v.GetMembers()[0].GetId(); got != want {
		t.Errorf("self id = %v, want %v", got, want)
	}
	if v.GetMembers()[0].GetLearner() {
		t.Error("members[0] learner = true, want false")
	}

	m, err := openEtcd(t.Context(), sh)
	if err != nil {
		t.Fatal(err)
	}
	defer m.close()
	voter, err := m.isVoter(t.Context())
	if err != nil {
		t.Fatalf("self: %v", err)
	}
	if !voter {
		t.Error("self: voter = false, want true")
	}

	for range 2 { // the second call has nothing to change
		if missing := m.updatePeerAddress(t.Context(), netip.MustParseAddr("127.77.0.7"), nil, func(*homelabv1.Event) {}); missing != "" {
			t.Errorf("missing = %q, want none", missing)
		}
	}
	if peers := readEtcdView(t.Context(), sh).GetMembers()[0].GetPeerUrls(); !slices.Equal(peers, []string{"https://127.77.0.7:2380"}) {
		t.Errorf("the server with a new address has %v", peers)
	}

	if _, err := m.client.MemberAddAsLearner(t.Context(), []string{"https://127.77.0.9:2380"}); err != nil {
		t.Fatal(err)
	}
	learner := slices.IndexFunc(m.localMembers(t.Context()), func(m *etcdserverpb.Member) bool { return m.IsLearner })
	if learner < 0 {
		t.Fatal("there is no learner")
	}
	err = m.promote(t.Context(), m.localMembers(t.Context())[learner].ID, "127.0.0.1", func(*homelabv1.Event) {})
	expect.ErrorText(t, "promote a learner that never started", err, "in sync with leader")

	v = readEtcdView(t.Context(), sh)
	if got := v.GetMembers(); len(got) != 2 {
		t.Errorf("with a learner that never started: members = %v, want 2 of them", got)
	}
	if !slices.ContainsFunc(v.GetMembers(), func(m *homelabv1.EtcdMember) bool {
		return m.GetLearner() && fact.IsNo(m.GetHealthy()) && m.GetName() == ""
	}) {
		t.Errorf("with a learner that never started: members = %v, want an unhealthy learner without a name", v.GetMembers())
	}

	req := &agentv1.RunRequest{
		Step: &homelabv1.Step{Id: "takeback/pve1/k3s-2", Guest: "k3s-2"}, Want: want,
		K3S: &homelabv1.K3SWant{Role: homelabv1.Role_ROLE_SERVER, ServerUrl: "https://127.77.0.8:6443"},
	}
	var calls []string
	emit := func(e *homelabv1.Event) {
		if c := e.GetCall(); c.GetMutating() {
			calls = append(calls, c.GetProgram()+" "+c.GetArgs()[0])
		}
	}

	r, err := s.RemoveLearner(t.Context(), req, emit)
	if err != nil {
		t.Fatalf("with another guest's learner: %v", err)
	}
	if r.GetChanged() {
		t.Error("with another guest's learner: changed = true, want false")
	}

	req.K3S.ServerUrl = "https://127.77.0.9:6443"
	r, err = s.RemoveLearner(t.Context(), req, emit)
	if err != nil {
		t.Fatalf("RemoveLearner: %v", err)
	}
	if !r.GetChanged() {
		t.Error("changed = false, want true")
	}
	if want := []string{"etcd remove-learner"}; !slices.Equal(calls, want) {
		t.Errorf("calls = %q, want %q", calls, want)
	}

	v = readEtcdView(t.Context(), sh)
	if got := v.GetMembers(); len(got) != 1 {
		t.Errorf("afterwards: members = %v, want 1", got)
	}
	r, err = s.RemoveLearner(t.Context(), req, emit)
	if err != nil {
		t.Fatalf("again: %v", err)
	}
	if r.GetChanged() {
		t.Error("again: changed = true, want false")
	}
}

func TestRemoveLearnersNeverRemovesVoter(t *testing.T) {
	peer := []string{"https://10.0.0.7:2380"}
	members := []*etcdserverpb.Member{
		{ID: 1, Name: "k3s-2-aa", PeerURLs: peer},
		{ID: 2, Name: "k3s-2-bb", PeerURLs: peer, IsLearner: true},
		{ID: 3, PeerURLs: peer, IsLearner: true},
		{ID: 4, Name: "k3s-3-cc", PeerURLs: []string{"https://10.0.0.77:2380"}, IsLearner: true},
	}
	var ids []uint64
	for _, m := range learnersAt(members, "10.0.0.7") {
		ids = append(ids, m.ID)
	}
	if want := []uint64{2, 3}; !slices.Equal(ids, want) {
		t.Errorf("ids = %v, want %v", ids, want)
	}
}

func TestEtcdIsUnknownWithoutSSH(t *testing.T) {
	v := readEtcdView(t.Context(), new(guest.Shell))
	if got := v.GetKnown(); !fact.IsUnknown(got) {
		t.Errorf("known = %v, want unknown", got)
	}
	if got := v.GetKnown().GetReason(); !strings.Contains(got, "SSH") {
		t.Errorf("known reason = %q, want it to contain SSH", got)
	}
}
