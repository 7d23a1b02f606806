package workload_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
)

func restartedStatus(reason string, ago time.Duration) string {
	return fmt.Sprintf("status: {containerStatuses: [{lastState: {terminated: {reason: %s, exitCode: 1}}, state: {running: {startedAt: %q}}}]}",
		reason, now.Add(-ago).Format(time.RFC3339))
}

func TestWorkloadRecoversWithItsEarlierReadyCount(t *testing.T) {
	const (
		two        = "spec: {replicas: 2}"
		quota      = "{spec: {replicas: 2}, status: {conditions: [{type: ReplicaFailure, reason: FailedCreate, message: exceeded quota}]}}"
		newVersion = "metadata: {labels: {pod-template-hash: v2}, ownerReferences: [{name: shop-v2}]}"
	)
	stays := wt.Pod("shop-1", "b")
	next := func(node string, more ...string) pods { return pods{stays, wt.Pod("shop-2", node, more...)} }

	for _, tc := range []struct {
		name, a, owner string
		pods           pods
		want           homelabv1.Recovery
		says           string
	}{
		{name: "its successor is Ready", a: "", owner: "", pods: next("a"), want: workload.Recovered, says: ""},
		{
			name: "a third pod was broken before", a: "", owner: "",
			pods: append(next("a"), wt.Pod("shop-3", "a", wt.Crashing)), want: workload.Recovered, says: "",
		},
		{name: "scaled down", a: "", owner: "spec: {replicas: 1}", pods: pods{stays}, want: workload.Recovered, says: ""},
		{name: "deleted", a: "", owner: "", pods: nil, want: workload.Recovered, says: ""},
		{
			name: "its successor starts", a: "", owner: "", pods: next("a", wt.Starting),
			want: workload.Starting, says: "1 of 2 pods Ready; shop-2: Running, not Ready",
		},
		{
			name: "a new version starts", a: "", owner: "", pods: next("a", wt.Starting, newVersion),
			want: workload.Starting, says: "shop-2",
		},
		{
			name: "the old pod is Ready while it ends", a: "", owner: two,
			pods: next("a", wt.Terminating(now)), want: workload.Starting, says: "Terminating",
		},
		{
			name: "its successor crashes", a: wt.Cordoned, owner: "", pods: next("b", wt.Crashing),
			want: workload.Failing, says: "shop-2: CrashLoopBackOff: back-off 10s",
		},
		{
			name: "Ready between two crashes", a: "", owner: "",
			pods: next("a", restartedStatus("Error", time.Second)), want: workload.Starting, says: "after a crash",
		},
		{
			name: "it has crashed once, long ago", a: "", owner: "",
			pods: next("a", restartedStatus("Error", time.Minute)), want: workload.Recovered, says: "",
		},
		{
			name: "it has restarted with its Node", a: "", owner: "",
			pods: next("a", restartedStatus("Unknown", time.Second)), want: workload.Recovered, says: "",
		},
		{
			name: "no pod can be created", a: "", owner: quota, pods: pods{stays}, want: workload.Failing,
			says: "FailedCreate: exceeded quota",
		},
		{
			name: "an operator creates none", a: "", owner: "spec: {instances: 2}", pods: pods{stays},
			want: workload.Failing, says: "no new pod",
		},
		{
			name: "no room after the uncordon", a: "", owner: "", pods: next("", wt.Unschedulable),
			want: workload.Failing, says: "Unschedulable: Insufficient memory",
		},
		{
			name: "no room before the uncordon", a: wt.Cordoned, owner: "", pods: next("", wt.Unschedulable),
			want: workload.NeedsNode, says: "Unschedulable",
		},
		{name: "its Node is off", a: wt.NotReady, owner: "", pods: next("a"), want: workload.NeedsNode, says: "node a is not Ready"},
	} {
		moved := []*homelabv1.Workload{wt.Moved("shop", 2, "a")}
		c := twoNodes(tc.a, "", tc.pods)
		for _, id := range c.LackingPods(moved) {
			c.Owners = map[workload.ID]workload.Owner{id: wt.Object[workload.Owner](tc.owner)}
		}

		got := c.States(moved)[0]
		if got := got.GetRecovery(); got != tc.want {
			t.Errorf("%s: recovery = %v, want %v", tc.name, got, tc.want)
		}
		if got := got.GetReason(); !strings.Contains(got, tc.says) {
			t.Errorf("%s: reason = %q, want %q in it", tc.name, got, tc.says)
		}
	}
}

func TestUnschedulableWorkloadDoesNotWaitForDeletedNode(t *testing.T) {
	c := twoNodes("", "", pods{wt.Pod("shop-1", "", wt.Unschedulable)})
	if got := c.States([]*homelabv1.Workload{wt.Moved("shop", 1, "gone")})[0]; got.GetRecovery() != workload.Failing {
		t.Errorf("state = %v, want Failing", got)
	}
}

func TestUnreadableWorkloadDoesNotCountAsDeleted(t *testing.T) {
	shop := wt.Moved("shop", 1, "a")
	c := twoNodes("", "", nil)
	c.Owners = map[workload.ID]workload.Owner{workload.IDOf(shop): {Unreadable: "conversion webhook failed"}}
	if got := c.States([]*homelabv1.Workload{shop})[0]; got.GetRecovery() != workload.Failing || !strings.Contains(got.GetReason(), "webhook") {
		t.Errorf("state = %v, want Failing because of the webhook", got)
	}
}

func TestDaemonSetRecoversWhenTheSameNodeHasAReadyPod(t *testing.T) {
	const forA = `spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
  {nodeSelectorTerms: [{matchFields: [{key: metadata.name, operator: In, values: [a]}]}]}}}}`
	daemon := func(node string, more ...string) *workload.Pod {
		return wt.Pod("ingress", node, append(more, ownedBy("DaemonSet"))...)
	}
	moved := twoNodes("", "", pods{daemon("a"), daemon("b")}).Impact(drainOfA()).GetWorkloads()

	for name, tc := range map[string]struct {
		a       string
		pods    pods
		desired int
		want    homelabv1.Recovery
	}{
		"Ready, and broken elsewhere": {pods: pods{daemon("a"), daemon("b", wt.Crashing)}, want: workload.Recovered},
		"Ready only elsewhere":        {pods: pods{daemon("a", wt.Starting), daemon("b")}, want: workload.Starting},
		"not scheduled yet":           {pods: pods{daemon("", wt.Unschedulable, forA), daemon("b")}, desired: 2, want: workload.Failing},
		"not created yet":             {pods: pods{daemon("b")}, desired: 2, want: workload.Failing},
		"no longer wanted there":      {pods: pods{daemon("b")}, desired: 1, want: workload.Recovered},
		"its Node is off":             {a: wt.NotReady, pods: pods{daemon("b")}, desired: 2, want: workload.NeedsNode},
	} {
		c := twoNodes(tc.a, "", tc.pods)
		for _, id := range c.LackingPods(moved) {
			c.Owners = map[workload.ID]workload.Owner{id: wt.Object[workload.Owner](fmt.Sprintf("status: {desiredNumberScheduled: %d}", tc.desired))}
		}
		if got := c.States(moved)[0]; got.GetRecovery() != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

func ago(d time.Duration) string { return strconv.Quote(now.Add(-d).Format(time.RFC3339)) }

func TestCrashCountsOnlyAfterOtherWorkloadsRecover(t *testing.T) {
	db := wt.Pod("db-1", "a", "status: {conditions: [{lastTransitionTime: "+ago(time.Minute)+"}]}")
	for started, want := range map[time.Duration]homelabv1.Recovery{3 * time.Minute: workload.Starting, time.Second: workload.Failing} {
		shop := wt.Pod("shop-1", "b", wt.Crashing, "status: {containerStatuses: [{lastState: {terminated: {startedAt: "+ago(started)+"}}}]}")
		got := twoNodes("", "", pods{db, shop}).States([]*homelabv1.Workload{wt.Moved("shop", 1, "a")})[0]
		if got.GetRecovery() != want {
			t.Errorf("last started %v ago: got %v, want %v", started, got, want)
		}
	}
}

func TestLongWaitShowsTheWarningOfKubernetes(t *testing.T) {
	moved := []*homelabv1.Workload{wt.Moved("shop", 1, "a")}
	for age, want := range map[time.Duration]bool{time.Second: false, time.Minute: true} {
		c := twoNodes("", "", pods{wt.Pod("shop-1", "a", wt.Starting, "{status: {phase: Pending}, metadata: {creationTimestamp: "+ago(age)+"}}")})
		if c.NeedsEvents(moved) {
			c.Events = []workload.Event{wt.Object[workload.Event]("{type: Warning, reason: FailedMount, involvedObject: {uid: shop-1}, lastTimestamp: " + ago(0) + "}")}
		}
		if got := c.States(moved)[0].GetReason(); strings.Contains(got, "FailedMount") != want {
			t.Errorf("after %v, the reason is %q; want FailedMount: %t", age, got, want)
		}
	}
}

func TestSummaryNamesReplicasThatEndOnOneNode(t *testing.T) {
	moved := []*homelabv1.Workload{wt.Moved("shop", 2, "a")}
	together := twoNodes("", "", twoReplicas()).States(moved)
	apart := twoNodes("", "", pods{wt.Pod("shop-1", "a"), wt.Pod("shop-2", "b")}).States(moved)

	for name, tc := range map[string]struct {
		states []*homelabv1.WorkloadState
		want   string
	}{
		"together in the end": {slices.Concat(apart, together), "all replicas of home/shop now run on a\nto spread them: kubectl -n home rollout restart deployment/shop"},
		"apart again":         {states: slices.Concat(together, apart)},
		"no other Node":       {states: twoNodes("", tainted, twoReplicas()).States(moved)},
	} {
		if got := strings.Join(workload.Remarks(&homelabv1.Summary{Replicated: tc.states}), ""); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
	}
}
