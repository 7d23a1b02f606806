package records

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/spec"
)

func TestNewNodeGetsOnlyWhatOthersHadSet(t *testing.T) {
	old := &homelabv1.Node{
		Uid: "old", Cordoned: true, LabelsByHand: []string{"nvidia.com/device-plugin.config"},
		Labels: []string{
			"kubernetes.io/hostname=a", "beta.kubernetes.io/os=linux", "node-role.kubernetes.io/etcd=true", "intel.feature.node.kubernetes.io/gpu=true", "nvidia.com/gpu.count=1",
			"from=spec", "nvidia.com/device-plugin.config=shared", "node-role.kubernetes.io/worker=", "svccontroller.k3s.cattle.io/enablelb=true",
		},
		Taints: []string{
			"node.kubernetes.io/unreachable:NoExecute", "node.kubernetes.io/out-of-service=x:NoExecute", "node.cilium.io/agent-not-ready:NoSchedule",
			"from=spec:NoSchedule", "gpu=old:NoSchedule", "only=cameras:NoSchedule",
		},
	}

	rec := Guest{NodeLabels: []string{"from=spec"}, NodeTaints: []string{"from=spec:NoSchedule"}}
	want := &NodeSettings{UID: "old", Cordoned: true, Labels: old.GetLabels()[6:], Taints: old.GetTaints()[5:]}
	k3sNode := &spec.K3sNode{}
	k3sNode.Taints = []string{"gpu=new:NoSchedule"}
	if diff := cmp.Diff(want, rec.NextNodeSettings(old, k3sNode)); diff != "" {
		t.Errorf("NextNodeSettings (-want +got):\n%s", diff)
	}

	if got := rec.NextNodeSettings(&homelabv1.Node{Cordoned: true, OwnCordon: true}, nil); got != nil {
		t.Errorf("the cordon of our drain comes back: %+v", got)
	}
}

func TestUnfinishedNodeDoesNotReplaceSavedSettings(t *testing.T) {
	rec := Guest{OldNode: &NodeSettings{UID: "old", Labels: []string{"zigbee=stick"}}}
	for _, node := range []*homelabv1.Node{nil, {Uid: "new"}} {
		if diff := cmp.Diff(rec.OldNode, rec.NextNodeSettings(node, nil)); diff != "" {
			t.Errorf("NextNodeSettings(%v) (-want +got):\n%s", node, diff)
		}
	}
	if got := rec.NextNodeSettings(&homelabv1.Node{Uid: "old"}, nil); got != nil {
		t.Errorf("the old Node was never deleted, and has lost its label since: %+v", got)
	}
}
