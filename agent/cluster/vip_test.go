package cluster

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/link/sshexec/sshtest"
)

func TestVirtualIPMustBeAnsweredByThisCluster(t *testing.T) {
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "our CA") }))
	defer api.Close()
	s, want, srv := newGuest(t, func(sshtest.Command) int { return 127 })
	srv.Lock()
	srv.Forward = map[string]string{"127.0.0.1": api.Listener.Addr().String()}
	srv.Unlock()
	sh, err := s.Guests.Open(t.Context(), want)
	if err != nil {
		t.Fatal(err)
	}
	defer sh.Close()
	ask := func(vip, ca string) *homelabv1.Fact {
		return vipFact(t.Context(), sh, &agentv1.LookRequest{Vip: vip, CaHash: k3s.CAHash([]byte(ca))}, slowCheckTimeout)
	}

	if f := ask("127.0.0.1", "our CA"); !fact.IsYes(f) {
		t.Errorf("our cluster: %v", f)
	}
	if f := ask("127.0.0.1", "another CA"); !fact.IsNo(f) {
		t.Errorf("another cluster: %v", f)
	}

	api.Close()
	f := ask("127.0.0.1", "our CA")
	if !fact.IsNo(f) {
		t.Errorf("a closed port: ask = %v, want no", f)
	}
	if got, want := f.GetReason(), "the connection failed"; got != want {
		t.Errorf("a closed port: reason = %q, want %q", got, want)
	}
	if f := ask("", "our CA"); f != nil {
		t.Errorf("without a shared address: %v", f)
	}
}

func TestVIPOwnerCanOnlyProveAFailure(t *testing.T) {
	has := k3s.Reading[[]k3s.Address]{Known: true, Value: []k3s.Address{{Prefix: netip.MustParsePrefix("192.0.2.50/32")}}}
	for _, c := range []struct {
		vip     string
		answers *homelabv1.Fact
		want    homelabv1.Truth
		hasVIP  bool
	}{
		{vip: "192.0.2.50", answers: fact.Yes(""), want: homelabv1.Truth_TRUTH_UNKNOWN, hasVIP: true},
		{vip: "192.0.2.50", answers: fact.No("no answer"), want: homelabv1.Truth_TRUTH_NO, hasVIP: true},
		{vip: "192.0.2.51", answers: fact.Yes(""), want: homelabv1.Truth_TRUTH_YES, hasVIP: false},
	} {
		var l homelabv1.K3SLook
		fillVIP(&l, c.vip, c.answers, has)
		if got := l.GetVipAnswers(); got.GetTruth() != c.want {
			t.Errorf("%s, %v: vip answers = %v, want %v", c.vip, c.answers, got, c.want)
		}
		if got := l.GetHoldsVip(); got != c.hasVIP {
			t.Errorf("%s, %v: holds vip = %v, want %v", c.vip, c.answers, got, c.hasVIP)
		}
	}
}

func TestRemovingAReleasedVIPKeepsTheRoleOfTheUsersKubeVIP(t *testing.T) {
	manifest := k3s.Extras{VIP: netip.MustParseAddr("192.0.2.50"), UpstreamVIPNames: true}.VIPFile()
	for owner, want := range map[string]int{"hl-kube-vip": 0, "vip": 3} {
		var protected atomic.Int64
		s, server, _ := newGuest(t, func(c sshtest.Command) int {
			switch {
			case strings.Contains(c.Line, "daemonsets"):
				fmt.Fprintf(c.Stdout, `{"kind": "DaemonSetList", "items": [{"metadata": {"name": "ds", "annotations": {"objectset.rio.cattle.io/owner-name": %q}},
					"spec": {"template": {"spec": {"containers": [{"image": %q}]}}}}]}`, owner, k3s.VIPImage)
			case strings.Contains(c.Line, "prune=false"):
				names, _ := io.ReadAll(c.Stdin)
				protected.Add(int64(strings.Count(string(names), "\n")))
			default:
				fmt.Fprintf(c.Stdout, "\n@@hl file %s\n%s", manifest.Path, manifest.Text)
			}
			return 0
		})
		req := &agentv1.RunRequest{Step: &homelabv1.Step{}, Want: server, K3S: &homelabv1.K3SWant{Role: homelabv1.Role_ROLE_SERVER}}
		for _, id := range k3s.ManifestsOf([]k3s.File{manifest}).Diff(nil).Gone {
			req.Step.Deletes = append(req.Step.Deletes, string(id))
		}
		u := s.newUnit(req, func(*homelabv1.Event) {}, "updating")
		if err := u.connect(t.Context()); err != nil {
			t.Fatal(err)
		}

		err := prepareManifests(t.Context(), u, req)
		u.close()
		got := int(protected.Load())
		if err != nil {
			t.Fatalf("with a DaemonSet of %s: %v", owner, err)
		}
		if got != want {
			t.Errorf("with a DaemonSet of %s: protected = %v, want %v", owner, got, want)
		}
	}
}
