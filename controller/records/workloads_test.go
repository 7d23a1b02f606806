package records

import (
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
)

func shopMoved(ready int, node string) []*homelabv1.Workload {
	return []*homelabv1.Workload{wt.Moved("shop", ready, node)}
}

func shopStates(r homelabv1.Recovery) []*homelabv1.WorkloadState {
	return []*homelabv1.WorkloadState{{Workload: wt.Moved("shop", 2), Recovery: r, Reason: "why"}}
}

func TestSecondDrainKeepsFirstCountAndOutdatesEarlierProbe(t *testing.T) {
	now := time.Unix(1e9, 0)
	first := Workloads{}.Add(shopMoved(2, "a"), now)
	second := first.Add(shopMoved(1, "b"), now.Add(time.Second))

	left := second.Observe(first, shopStates(workload.Recovered), now, NotOverdue)
	if len(left) != 1 {
		t.Fatalf("after an earlier look: %+v, want one workload", left)
	}
	if left[0].ReadyBefore != 2 {
		t.Errorf("ReadyBefore = %d, want 2", left[0].ReadyBefore)
	}
	if len(left[0].Nodes) != 2 {
		t.Errorf("Nodes = %v, want both", left[0].Nodes)
	}

	if got := second.Observe(second, shopStates(workload.Recovered), now, NotOverdue); len(got) != 0 {
		t.Errorf("after a later look: %+v, want no workload", got)
	}
}

func TestTimeOfAWorkloadRunsOnlyWhileItsNodeIsBack(t *testing.T) {
	now := time.Unix(1e9, 0)
	all := Workloads{}.Add(shopMoved(2, "a"), now)
	for i, probe := range []struct {
		after   time.Duration
		is      homelabv1.Recovery
		missing int
	}{
		{0, workload.Starting, 0},
		{time.Hour, workload.NeedsNode, 0},
		{time.Hour, workload.Failing, 0},
		{5 * time.Minute, workload.Starting, 0},
		{0, workload.Failing, 1},
		{0, workload.Starting, 1},
		{0, workload.Recovered, 0},
	} {
		now = now.Add(probe.after)
		all = all.Observe(all, shopStates(probe.is), now, OverdueAfter(2*time.Minute, workload.ExtraTime))
		if len(all.Missing()) != probe.missing {
			t.Errorf("look %d: %+v", i, all)
		}
	}
}
