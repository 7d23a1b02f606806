package cluster

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/sys/wait"
)

// judgeLeave needs only values, and no etcd.
func TestJudgeLeave(t *testing.T) {
	member := func(id, name, host string, mutate ...func(*homelabv1.EtcdMember)) *homelabv1.EtcdMember {
		m := &homelabv1.EtcdMember{Id: id, Name: name, PeerUrls: []string{"https://" + host + ":2380"}, Healthy: fact.Yes("")}
		for _, f := range mutate {
			f(m)
		}
		return m
	}
	ill := func(m *homelabv1.EtcdMember) { m.Healthy = fact.No("it does not respond") }
	learner := func(m *homelabv1.EtcdMember) { m.Learner = true }
	one := member("1", "k3s-1-00000001", "10.0.0.1")
	two := member("2", "k3s-2-00000002", "10.0.0.2")
	ref := func(mutate ...func(*homelabv1.MemberRef)) *homelabv1.MemberRef {
		r := &homelabv1.MemberRef{Node: "k3s-3", EtcdId: "3", EtcdName: "k3s-3-00000003", Addresses: []string{"10.0.0.3"}, Needed: 2}
		for _, f := range mutate {
			f(r)
		}
		return r
	}
	unknown := func(r *homelabv1.MemberRef) {
		r.EtcdId = ""
		r.EtcdName = ""
	}

	for _, tc := range []struct {
		name    string
		members []*homelabv1.EtcdMember
		ref     *homelabv1.MemberRef
		goes    string // the id of the member to remove
		want    string // of the error or the reason
		kind    errdefs.Kind
	}{
		{
			name:    "a voter that is down",
			members: []*homelabv1.EtcdMember{one, two, member("3", "k3s-3-00000003", "10.0.0.3", ill)},
			ref:     ref(), goes: "3", want: "etcd keeps its quorum with 2 of 2 remaining servers", kind: "",
		},
		{
			name:    "a learner that never started",
			members: []*homelabv1.EtcdMember{one, two, member("3", "", "10.0.0.3", ill, learner)},
			ref:     ref(func(r *homelabv1.MemberRef) { r.EtcdName = "" }), goes: "3", want: "", kind: "",
		},
		{name: "gone already", members: []*homelabv1.EtcdMember{one, two}, ref: ref(), goes: "", want: "", kind: ""},
		{name: "an agent", members: []*homelabv1.EtcdMember{one, two}, ref: ref(unknown), goes: "", want: "", kind: ""},
		{
			name:    "it runs",
			members: []*homelabv1.EtcdMember{one, two, member("3", "k3s-3-00000003", "10.0.0.3")}, ref: ref(),
			goes: "", want: "is still running", kind: errdefs.ErrRefused,
		},
		{
			name:    "another one is down too",
			members: []*homelabv1.EtcdMember{one, member("2", "k3s-2-00000002", "10.0.0.2", ill), member("3", "k3s-3-00000003", "10.0.0.3", ill)},
			ref:     ref(), goes: "", want: "the quorum of 3 members is 2", kind: errdefs.ErrRefused,
		},
		{
			name:    "the id is another's",
			members: []*homelabv1.EtcdMember{one, two, member("3", "k3s-4-00000003", "10.0.0.3", ill)},
			ref:     ref(), goes: "", want: "not removed", kind: errdefs.ErrRefused,
		},
		{
			name:    "the id is at another address",
			members: []*homelabv1.EtcdMember{one, two, member("3", "k3s-3-00000003", "10.0.0.33", ill)},
			ref:     ref(), goes: "", want: "not removed", kind: errdefs.ErrRefused,
		},
		{
			name:    "it joined again since",
			members: []*homelabv1.EtcdMember{one, two, member("5", "k3s-3-00000005", "10.0.0.3", ill)},
			ref:     ref(), goes: "", want: "has an etcd member that is not in the plan", kind: errdefs.ErrRefused,
		},
		{
			name:    "an unknown learner at its address",
			members: []*homelabv1.EtcdMember{one, two, member("5", "", "10.0.0.3", ill, learner)},
			ref:     ref(unknown), goes: "", want: "has an etcd member that is not in the plan", kind: errdefs.ErrRefused,
		},
		{
			name:    "another's voter at an address it once had",
			members: []*homelabv1.EtcdMember{one, two, member("5", "k3s-5-00000005", "10.0.0.3")},
			ref:     ref(unknown), goes: "", want: "", kind: "",
		},
		{
			name:    "fewer than are needed",
			members: []*homelabv1.EtcdMember{one, member("3", "k3s-3-00000003", "10.0.0.3", ill, learner)},
			ref:     ref(), goes: "", want: "too few etcd members are healthy (1 healthy", kind: errdefs.ErrRefused,
		},
		{
			name:    "the one that is asked",
			members: []*homelabv1.EtcdMember{member("9", "k3s-3-00000003", "10.0.0.3", ill), one, two},
			ref:     ref(func(r *homelabv1.MemberRef) { r.EtcdId = "9" }), goes: "",
			want: "which cannot remove itself", kind: errdefs.ErrRefused,
		},
		{
			name:    "the only server",
			members: []*homelabv1.EtcdMember{member("3", "k3s-3-00000003", "10.0.0.3", ill)},
			ref:     ref(func(r *homelabv1.MemberRef) { r.Needed = 0 }), goes: "",
			want: "the only server cannot be removed", kind: errdefs.ErrRefused,
		},
	} {
		goes, reason, err := judgeLeave(&homelabv1.EtcdView{Known: fact.Yes(""), SelfId: "9", Members: tc.members}, tc.ref)
		text := reason
		if err != nil {
			text = err.Error()
		}
		if got := goes.GetId(); got != tc.goes {
			t.Errorf("%s: leaving member = %v, want %v", tc.name, got, tc.goes)
		}
		if errdefs.KindOf(err) != tc.kind {
			t.Errorf("%s: got %v of kind %q, want kind %q", tc.name, err, errdefs.KindOf(err), tc.kind)
		}
		if !strings.Contains(text, tc.want) {
			t.Errorf("%s: text = %q, want it to contain %q", tc.name, text, tc.want)
		}
	}

	if _, _, err := judgeLeave(&homelabv1.EtcdView{Known: fact.Unknown("no leader")}, ref()); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("etcd silent: %v", err)
	}
}

func TestCheckStop(t *testing.T) {
	member := func(name string, healthy bool) *homelabv1.EtcdMember {
		m := &homelabv1.EtcdMember{Id: name, Name: name + "-0a1b2c3d", PeerUrls: []string{"https://" + name + ":2380"}, Healthy: fact.No("")}
		if healthy {
			m.Healthy = fact.Yes("")
		}
		return m
	}
	ref := &homelabv1.MemberRef{Node: "b", EtcdId: "b", EtcdName: "b-0a1b2c3d", Addresses: []string{"b"}}
	view := func(list ...*homelabv1.EtcdMember) *homelabv1.EtcdView {
		return &homelabv1.EtcdView{Known: fact.Yes(""), Members: list}
	}
	learner := member("b", true)
	learner.Learner = true

	for name, tc := range map[string]struct {
		view *homelabv1.EtcdView
		want homelabv1.Truth
	}{
		"three healthy":              {view(member("a", true), member("b", true), member("c", true)), homelabv1.Truth_TRUTH_YES},
		"it is the one that is ill":  {view(member("a", true), member("b", false), member("c", true)), homelabv1.Truth_TRUTH_YES},
		"another one is ill":         {view(member("a", true), member("b", true), member("c", false)), homelabv1.Truth_TRUTH_NO},
		"one of two":                 {view(member("a", true), member("b", true)), homelabv1.Truth_TRUTH_NO},
		"a learner":                  {view(member("a", true), learner), homelabv1.Truth_TRUTH_YES},
		"no member":                  {view(member("a", true)), homelabv1.Truth_TRUTH_YES},
		"etcd does not respond":      {&homelabv1.EtcdView{Known: fact.Unknown("x")}, homelabv1.Truth_TRUTH_UNKNOWN},
		"no quorum":                  {&homelabv1.EtcdView{Known: fact.No("no quorum")}, homelabv1.Truth_TRUTH_UNKNOWN},
		"another member of its name": {view(member("a", true), &homelabv1.EtcdMember{Id: "x", Name: "b-ffffffff"}, member("c", true)), homelabv1.Truth_TRUTH_NO},
	} {
		got := checkStop(tc.view, ref)
		if got.GetTruth() != tc.want {
			t.Errorf("%s: mayStop = %v, want %v", name, got, tc.want)
		}
		if got.GetReason() == "" {
			t.Errorf("%s: reason is missing", name)
		}
	}
}

func TestOneOfTwoServersLeavesFirst(t *testing.T) {
	member := func(id string, healthy *homelabv1.Fact) *homelabv1.EtcdMember {
		return &homelabv1.EtcdMember{Id: id, Name: id + "-0a1b2c3d", Healthy: healthy}
	}
	a := member("a", fact.Yes(""))
	b := member("b", fact.Yes(""))
	c := member("c", fact.Yes(""))
	learner := member("b", fact.Yes(""))
	learner.Learner = true

	for name, tc := range map[string]struct {
		members []*homelabv1.EtcdMember
		goes    string
		kind    error
	}{
		"two healthy ones":     {[]*homelabv1.EtcdMember{a, b}, "a", nil},
		"it has left already":  {[]*homelabv1.EtcdMember{b}, "", nil},
		"the other one is ill": {[]*homelabv1.EtcdMember{a, member("b", fact.No("x"))}, "", errdefs.ErrRefused},
		"the other one learns": {[]*homelabv1.EtcdMember{a, learner}, "", errdefs.ErrRefused},
		"three by now":         {[]*homelabv1.EtcdMember{a, b, c}, "", errdefs.ErrRefused},
		"it is the only one":   {[]*homelabv1.EtcdMember{a}, "", errdefs.ErrRefused},
	} {
		self, _, err := judgeLeaveBeforeStop(&homelabv1.EtcdView{Known: fact.Yes(""), SelfId: "a", Members: tc.members})
		if err == nil && self.GetId() != tc.goes {
			t.Errorf("%s: member %q leaves, want %q", name, self.GetId(), tc.goes)
		}
		if !errors.Is(err, tc.kind) {
			t.Errorf("%s: got %v, want %v", name, err, tc.kind)
		}
	}

	if _, _, err := judgeLeaveBeforeStop(&homelabv1.EtcdView{Known: fact.Unknown("no leader")}); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("etcd silent: %v", err)
	}
}

// For 5 s after a server has started, etcd refuses a removal that needs that server's vote.
func TestRemovalWaitsUntilEtcdHasSettled(t *testing.T) {
	unhealthy := errdefs.Errorf(errdefs.ErrUnavailable, "etcd did not remove member k3s-3: %w", rpctypes.ErrUnhealthy)
	other := errors.New("etcdserver: no leader")
	for name, c := range map[string]struct {
		refusal      error
		lasts, waits time.Duration
		want         string
	}{
		"settles":       {refusal: unhealthy, lasts: 5 * time.Second, waits: 5 * time.Second, want: ""},
		"never settles": {refusal: unhealthy, lasts: time.Hour, waits: wait.UnreachableTimeout, want: unhealthy.Error()},
		"another error": {refusal: other, lasts: 5 * time.Second, waits: 0, want: other.Error()},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			got := ""
			err := retryWhileUnhealthy(t.Context(), func(*homelabv1.Event) {}, func() error {
				if time.Since(began) < c.lasts {
					return c.refusal
				}
				return nil
			})
			if err != nil {
				got = err.Error()
			}

			took := time.Since(began)
			if got != c.want {
				t.Errorf("%s: error = %v, want %v", name, got, c.want)
			}
			if took < c.waits || took > c.waits+2*time.Second {
				t.Errorf("%s: it took %v, want %v or up to 2s more", name, took, c.waits)
			}
		})
	}
}
