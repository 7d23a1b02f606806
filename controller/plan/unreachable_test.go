package plan_test

import (
	"testing"
	"time"

	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/plan/plantest"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/test/expect"
)

// seenWith returns what is seen in w, after change has edited the answer of each server.
func seenWith(w *plantest.World, change func(*homelabv1.K3SLook)) assess.Observed {
	seen := w.Observed()
	for _, h := range seen.Hosts {
		for _, l := range h.Probes {
			if l.GetK3S().GetNodes() != nil {
				change(l.GetK3S())
			}
		}
	}
	return seen
}

func makeAPIUnreachable(k *homelabv1.K3SLook) {
	k.Nodes = &homelabv1.NodesView{Known: fact.Unknown("timeout")}
}

func makeEtcdUnreachable(k *homelabv1.K3SLook) {
	k.Etcd = &homelabv1.EtcdView{Known: fact.Unknown("timeout")}
}

func TestServerIsNotDrainedOrStoppedWithoutAnAnswer(t *testing.T) {
	w := threeServers(t)
	for _, op := range []*assess.Operation{{Kind: assess.OpDrain, Host: "pve1"}, {Kind: assess.OpRestart, Guest: "k3s-1"}, {Kind: assess.OpRecreate, Guest: "k3s-1"}} {
		want := w.Desired()
		want.Operation = op
		checked := 0
		for _, s := range plan.Make(want, w.Observed(), w.Now).GetSteps() {
			if s.GetAction() != homelabv1.Action_ACTION_DRAIN && s.GetAction() != homelabv1.Action_ACTION_STOP {
				continue
			}
			checked++
			for what, seen := range map[string]assess.Observed{"the API": seenWith(w, makeAPIUnreachable), "etcd": seenWith(w, makeEtcdUnreachable)} {
				if got := plan.RecheckStep(want, seen, s, w.Now); !fact.IsUnknown(got) {
					t.Errorf("%s, %s without %s: %v", op.Kind, s.GetId(), what, got)
				}
			}
		}
		if checked != 2 {
			t.Errorf("%s: %d steps", op.Kind, checked)
		}
	}
}

func TestMissingVoteRefusesOnlyIfItsServerIsKnownToBeDown(t *testing.T) {
	w := threeServers(t)
	keeps := func(seen assess.Observed) *homelabv1.Fact {
		return plan.KeepsQuorum(assess.Of(w.Desired(), seen, w.Now), "k3s-1")
	}
	if got := keeps(seenWith(w, makeEtcdUnreachable)); !fact.IsUnknown(got) {
		t.Errorf("all are silent: %v", got)
	}
	seen := seenWith(w, func(k *homelabv1.K3SLook) { k.Etcd.Members[2].Healthy = fact.No("timeout") })
	makeEtcdUnreachable(seen.Hosts["pve3"].Probes["k3s-3"].GetK3S())
	if got := keeps(seen); !fact.IsUnknown(got) {
		t.Errorf("one is silent: %v", got)
	}
	stopVM(w, "pve3", 203)
	if got := keeps(w.Observed()); !fact.IsNo(got) {
		t.Errorf("one is stopped: %v", got)
	}
}

func TestWorkerSkipsDrainOnlyIfClusterIsKnownToBeDown(t *testing.T) {
	w := twoServers()
	w.Apply(w.Plan(), alwaysSucceed)
	stops := func(seen assess.Observed, withoutQuorum bool) bool {
		want := w.Desired()
		want.Operation = &assess.Operation{Kind: assess.OpDrain, Host: "pve3", WithoutQuorum: withoutQuorum}
		return len(plan.Make(want, seen, w.Now).GetSteps()) > 0
	}

	expect.Equal(t, "stops with a silent API", stops(seenWith(w, makeAPIUnreachable), false), false)
	expect.Equal(t, "stops with a silent API and --without-quorum", stops(seenWith(w, makeAPIUnreachable), true), true)

	for _, off := range []bool{false, true} {
		for _, host := range []string{"pve1", "pve2"} {
			w.Hosts[host].Off = off
			w.Hosts[host].AgentGone = !off
		}
		if stops(w.Observed(), false) != off {
			t.Errorf("the servers' hosts are off: %t; it stops: %t", off, !off)
		}
	}
}

func TestWindowStartsNoUpdateWhileCordonsAreUnknown(t *testing.T) {
	w := threeServers(t)
	if got := plan.RecheckWindowUpdate(w.Desired(), seenWith(w, makeAPIUnreachable), "k3s-1", w.Now); !fact.IsUnknown(got) {
		t.Errorf("RecheckWindowUpdate = %v, want unknown", got)
	}
}

func TestDiskIsNotDestroyedWhileVolumesAreUnknown(t *testing.T) {
	w := threeServers(t)
	w.History = nil
	seen := seenWith(w, func(k *homelabv1.K3SLook) { k.Nodes.VolumesKnown = fact.Unknown("timeout") })
	if got := plan.RecheckLoss(w.Desired(), seen, &homelabv1.Step{Guest: "k3s-1"}, nil, w.Now); !fact.IsUnknown(got) {
		t.Errorf("RecheckLoss = %v, want unknown", got)
	}
}

func TestUnreachableKubeletIsAwaitedOnlyBriefly(t *testing.T) {
	w := threeServers(t)
	for _, awaited := range []bool{true, true, false} {
		seen := seenWith(w, func(k *homelabv1.K3SLook) {
			k.Nodes.Nodes[1].Ready = &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Cause: homelabv1.Cause_CAUSE_KUBELET_SILENT}
		})
		st := assess.Of(w.Desired(), seen, w.Now)
		if why := st.WhyAnyUnreachable(); (why != "") != awaited {
			t.Errorf("at %s: %q", w.Now, why)
		}
		w.History = st.UpdatedHistories()
		w.Now = w.Now.Add(30 * time.Second)
	}
}
