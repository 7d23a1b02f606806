package agent

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

// nodeRef returns the cluster's entries for guest n, as k3s-1 reports them.
func (l *lab) nodeRef(n int) *homelabv1.MemberRef {
	l.t.Helper()
	k := l.probeGuest(1).GetK3S()
	name := l.guest(n).GetNodeName()
	ref := &homelabv1.MemberRef{Node: name, Addresses: []string{strings.TrimSuffix(l.guest(n).GetHardware().GetNics()[0].GetAddress(), "/24")}, Needed: 1}
	for _, node := range k.GetNodes().GetNodes() {
		if node.GetName() == name {
			ref.NodeUid = node.GetUid()
		}
	}
	for _, m := range k.GetEtcd().GetMembers() {
		if strings.HasPrefix(m.GetName(), name+"-") {
			ref.EtcdId = m.GetId()
			ref.EtcdName = m.GetName()
		}
	}

	if ref.GetNodeUid() == "" {
		l.t.Fatalf("want a Node %v in %v", name, k)
	}
	if ref.GetEtcdId() == "" {
		l.t.Fatalf("want an etcd member of %v in %v", name, k)
	}
	return ref
}

// aboutGuest turns a step of host pve1 into one about guest n, through k3s-1.
func (l *lab) aboutGuest(n int, ref *homelabv1.MemberRef) func(*agentv1.RunRequest) {
	return func(r *agentv1.RunRequest) {
		r.Through, r.Want = l.guest(1), l.guest(n)
		r.Step.Guest = r.Want.GetIdentity().GetGuest()
		r.Step.Through = "k3s-1"
		r.Member = ref
	}
}

// The test uses three simulated servers. One VM is destroyed and recreated, and one guest loses its k3s.
func TestServerIsReplacedAndAnotherRejoins(t *testing.T) {
	t.Parallel()
	l := newLab(t, 3)
	for n := 1; n <= 3; n++ {
		for _, a := range []homelabv1.Action{fetchStep, createStep, startStep, bootStep} {
			l.mustRun(n, a)
		}
	}
	l.mustRun(1, initStep)
	through := l.joinThroughFirstServer()
	for n := 2; n <= 3; n++ {
		l.mustRun(n, joinStep, through)
	}

	voters := func() int {
		n := 0
		for _, m := range l.probeGuest(1).GetK3S().GetEtcd().GetMembers() {
			if !m.GetLearner() && fact.IsYes(m.GetHealthy()) {
				n++
			}
		}
		return n
	}

	if names := l.probeGuest(1).GetK3S().GetServingNames(); !slices.Contains(names, l.subnet+".101") {
		t.Errorf("serving names %q", names)
	}
	config := l.probeGuest(1).GetK3S().GetConfigYaml()
	expect.Contains(t, config, "cluster-init: true")
	if strings.Contains(config, "token") {
		t.Errorf("config = %q, want it without token", config)
	}

	// The VM of k3s-3 is recreated.
	snap := l.mustRun(1, snapshotStep, l.aboutGuest(3, nil)).result.GetLearned().GetSnapshot()
	if snap.GetBytes() == 0 {
		t.Error("bytes = 0, want more")
	}
	if got := snap.GetK3SVersion(); got != release {
		t.Errorf("k3s version = %v, want %v", got, release)
	}

	ref := l.nodeRef(3)
	ref.Needed = 2
	l.mustRun(1, drainStep, l.aboutGuest(3, ref))
	s, err := l.runStep(1, leaveStep, l.aboutGuest(3, ref))
	expect.ErrorText(t, "a member that runs", err, "is still running")
	expect.None(t, "a member that runs: calls", s.calls())
	s = l.mustRun(3, stopStep)
	expect.Contains(t, s.result.GetText(), "shut down")
	l.mustRun(1, leaveStep, l.aboutGuest(3, ref))

	next := func(r *agentv1.RunRequest) {
		r.Want.Identity.Generation = 2
		r.Want.Identity.Mark = strings.Replace(r.Want.Identity.GetMark(), ":1:", ":2:", 1)
	}
	l.mustRun(3, destroyStep)
	for _, a := range []homelabv1.Action{createStep, startStep, bootStep} {
		l.mustRun(3, a, next)
	}
	l.mustRun(3, joinStep, through, next)
	if got := voters(); got != 3 {
		t.Fatalf("%d voters after the replacement", got)
	}
	again := l.nodeRef(3)
	if got, want := again.GetNodeUid(), ref.GetNodeUid(); got == want {
		t.Errorf("the new VM: Node uid = %v, want other than %v", got, want)
	}
	if got, want := again.GetEtcdId(), ref.GetEtcdId(); got == want {
		t.Errorf("the new VM: etcd id = %v, want other than %v", got, want)
	}

	l.mustRun(3, homelabv1.Action_ACTION_SOAK, next, func(r *agentv1.RunRequest) {
		r.Soak = durationpb.New(500 * time.Millisecond)
		r.K3S = &homelabv1.K3SWant{Role: homelabv1.Role_ROLE_SERVER, Version: release}
	})

	// k3s-2 loses its k3s and joins again.
	ref = l.nodeRef(2)
	for range 2 {
		l.mustRun(2, homelabv1.Action_ACTION_HALT)
		l.mustRun(1, leaveStep, l.aboutGuest(2, ref))
		l.mustRun(2, homelabv1.Action_ACTION_CLEAN)
	}
	k := l.probeGuest(2).GetK3S()
	if got := k.GetServerData(); !fact.IsNo(got) {
		t.Errorf("after the clean: server data = %v, want no", got)
	}
	if got := k.GetServerActive(); !fact.IsNo(got) {
		t.Errorf("after the clean: server active = %v, want no", got)
	}
	if got := k.GetVersion(); got != "" {
		t.Errorf("after the clean: version = %q, want none", got)
	}
	l.mustRun(2, joinStep, through)
	if got := voters(); got != 3 {
		t.Errorf("%d voters in the end", got)
	}
}
