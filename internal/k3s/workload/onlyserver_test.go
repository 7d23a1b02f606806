package workload_test

import (
	"fmt"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
	"github.com/homeiac/homelab/test/expect"
)

const criticalPod = "spec: {priority: 2000000000}"

// drainOfOnlyWorker returns the drain of worker a, which uses 2 GiB, beside the server b.
func drainOfOnlyWorker(availableGiB int64) *homelabv1.Outage {
	server := &homelabv1.OnlyServer{Node: "b", NeededBytes: 2 << 30, AvailableBytes: availableGiB << 30}
	return &homelabv1.Outage{Nodes: []string{"a"}, Drained: true, Surges: true, OnlyServer: server}
}

func waitingNames(impact *homelabv1.Impact) string {
	var names []string
	for _, d := range impact.GetDown() {
		if d.GetCause() == homelabv1.DownCause_DOWN_CAUSE_WAITS_FOR_WORKER {
			names = append(names, d.GetWorkload().GetName())
		}
	}
	return strings.Join(names, " ")
}

func TestApplicationsWaitForTheOnlyWorker(t *testing.T) {
	for name, tc := range map[string]struct {
		availableGiB int64
		nodes        []workload.Node
		budgets      budgets
		want         string
	}{
		"the server has room":      {availableGiB: 3, want: "web"},
		"no reserve would be left": {availableGiB: 2, want: "shop web"},
		"the memory is unknown":    {want: "shop web"},
		"a second worker":          {nodes: []workload.Node{wt.Node("c")}},
		"a cordoned second worker": {nodes: []workload.Node{wt.Node("c", wt.Cordoned)}, want: "shop web"},
		"a budget needs a replica": {budgets: budgets{wt.Budget("web", 1, 2, 2)}, want: "shop"},
	} {
		c := twoNodes("", "", pods{wt.Pod("dns-1", "a", criticalPod), wt.Pod("shop-1", "a", wt.Probed), wt.Pod("web-1", "a"), wt.Pod("web-2", "a")})
		wt.Expose(c, "shop", 1)
		c.Nodes = append(c.Nodes, tc.nodes...)
		c.Budgets = tc.budgets

		impact := c.Impact(drainOfOnlyWorker(tc.availableGiB))
		expect.Equal(t, name, waitingNames(impact), tc.want)
		expect.None(t, name+": closed budgets", impact.GetBudgets())
	}
}

func TestPlanNamesApplicationsThatWaitAfterTheServersDrain(t *testing.T) {
	c := twoNodes("", "", pods{wt.Pod("shop-1", "b", wt.Probed)})
	wt.Expose(c, "shop", 1)

	impacts := c.Impacts([]*homelabv1.Outage{{Nodes: []string{"b"}, Drained: true, Surges: true}, drainOfOnlyWorker(0)})
	expect.Equal(t, "waiting", waitingNames(impacts[1]), "shop")
	expect.None(t, "notes", workload.Notes(impacts))
}

func TestOnlyServerIsCordonedAfterCriticalPodsAndBeforeOthers(t *testing.T) {
	for name, tc := range map[string]struct {
		dnsOn, server, want string
	}{
		"a critical pod is left":      {"a", "", "[evicting pod home/dns-1]"},
		"its replacement has no Node": {"", "", "[]"},
		"it has moved":                {"b", "", "[cordoning the only server b, so that the applications wait for their worker]"},
		"the server is cordoned":      {"b", wt.Cordoned, "[evicting pod home/web-1]"},
	} {
		c := twoNodes(wt.Cordoned, tc.server, pods{wt.Pod("dns-1", tc.dnsOn, criticalPod), wt.Pod("web-1", "a")})
		d := workload.Drain{Node: "a", AfterCordon: c, Outage: drainOfOnlyWorker(3)}

		expect.Equal(t, name, fmt.Sprint(d.NextChanges(c, d.AllPods(c).Evictions)), tc.want)
	}
}

func TestReturnUndoesOnlyWhatTheDrainDid(t *testing.T) {
	const server = `{spec: {unschedulable: true, taints: [{key: homelab/rolling-since, value: "100", effect: PreferNoSchedule}]},
  metadata: {managedFields: [{manager: %s, fieldsV1: {"f:spec": {"f:unschedulable": {}}}}]}}`
	const moved = `metadata: {creationTimestamp: "2026-01-01T00:00:00Z"}`
	const returns = "[starting a replacement for pod home/shop-2]"

	for name, tc := range map[string]struct {
		worker, manager, releases string
		awaits                    bool
		uncordons                 int
	}{
		"the worker is back": {"", k3s.FieldManager, returns, true, 1},
		"the worker is down": {wt.NotReady, k3s.FieldManager, "[]", false, 1},
		"a person's cordon":  {"", "kubectl", returns, false, 0},
	} {
		all := pods{wt.Pod("shop-1", "b", wt.Probed), wt.Pod("shop-2", "b", wt.Probed, moved), wt.Pod("web-1", "", wt.Unschedulable, moved)}
		c := twoNodes(tc.worker, fmt.Sprintf(server, tc.manager), all)
		wt.Expose(c, "shop", 2)

		plan := c.PlanReturn()
		expect.Equal(t, name+": awaits the scheduler", plan.AwaitsScheduler, tc.awaits)
		expect.Equal(t, name+": uncordons", len(plan.Uncordon), tc.uncordons)
		expect.Equal(t, name+": releases", fmt.Sprint(plan.Releases), tc.releases)
		expect.Equal(t, name+": heal has work", c.Findings().GetCanSettle(), true)
	}
}
