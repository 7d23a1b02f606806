package workload_test

import (
	"fmt"
	"strings"
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
	"github.com/homeiac/homelab/test/expect"
)

func TestDrainEvictsPodsThatCannotMoveLast(t *testing.T) {
	const onA = "spec: {nodeSelector: {kubernetes.io/hostname: a}}"
	photos := wt.Pod("photos-1", "a", onLocal)
	web := wt.Pod("web-1", "a")
	longhorn := pods{photos, wt.Pod("media-1", "a", onLonghorn, onA), wt.Pod("engine-1", "a", ofOperator)}

	for name, tc := range map[string]struct {
		pods              pods
		budgets           budgets
		node              string
		onlyK3s           bool
		ahead, kept, then string
	}{
		"a local volume":               {pods: pods{photos, web}, ahead: "web-1", then: "photos-1 web-1"},
		"a bare pod":                   {pods: pods{wt.Pod("bare-1", "a", "metadata: {ownerReferences: []}")}, then: "bare-1"},
		"a dead Node":                  {pods: pods{photos}, node: wt.NotReady, ahead: "photos-1", then: "photos-1"},
		"another Node of the outage":   {pods: pods{photos, wt.Pod("web-1", "c")}, ahead: "web-1", then: "photos-1"},
		"nothing waits for that Node":  {pods: pods{wt.Pod("web-1", "c")}},
		"its own budget":               {pods: pods{photos}, budgets: budgets{wt.Budget("photos", 1, 1, 1)}, kept: "photos-1"},
		"a budget for only one of two": {pods: pods{photos, wt.Pod("photos-2", "a", onA)}, budgets: budgets{wt.Budget("photos", 1, 2, 2)}, kept: "photos-1 photos-2", then: "photos-1 photos-2"},
		"storage outlives its users":   {pods: longhorn, then: "photos-1 media-1"},
		"storage waits for its users":  {pods: longhorn, budgets: budgets{wt.Budget("engine", 1, 1, 1)}, ahead: "media-1", kept: "engine-1", then: "photos-1 media-1"},
		"only k3s restarts":            {pods: append(pods{web}, longhorn...), budgets: budgets{wt.Budget("engine", 1, 1, 1)}, onlyK3s: true},
		"a budget beside that restart": {pods: pods{web}, budgets: budgets{wt.Budget("web", 1, 1, 1)}, onlyK3s: true},
	} {
		c := twoNodes(tc.node, "", tc.pods)
		c.Nodes = append(c.Nodes, wt.Node("c", wt.Cordoned))
		c.Budgets = tc.budgets
		d := workload.Drain{Node: "a", AfterCordon: c, Outage: &homelabv1.Outage{Nodes: []string{"a", "c"}, KeepsContainers: tc.onlyK3s}}
		check := func(what string, got []string, want string) {
			if names := strings.ReplaceAll(strings.Join(got, " "), "home/", ""); names != want {
				t.Errorf("%s: %s %q, want %q", name, what, names, want)
			}
		}

		check("evicted ahead:", d.PodsToEvictFirst(c).Evictable, tc.ahead)
		check("kept:", d.PodsToEvictFirst(c).Blocked, tc.kept)
		if !tc.onlyK3s {
			check("evicted in the end:", d.AllPods(c).Evictable, tc.then)
		}
	}
}

func TestImpactOmitsPodsThatKeepRunning(t *testing.T) {
	c := twoNodes("", "", pods{wt.Pod("photos-1", "a", onLocal), wt.Pod("web-1", "a"), wt.Pod("bare-1", "a", "metadata: {ownerReferences: []}")})
	c.Budgets = budgets{wt.Budget("photos", 1, 1, 1)}
	outage := drainOfA()
	outage.KeepsContainers = true

	impact := c.Impact(outage)
	if down := impact.GetDown(); len(down) > 0 {
		t.Errorf("down: %v, want none", down)
	}
	if len(impact.GetBudgets())+len(impact.GetBarePods()) > 0 || len(impact.GetWorkloads()) != 2 {
		t.Errorf("the impact is %v, want no budget, no bare pod, and two workloads to check afterwards", impact)
	}
}

func TestRestartOfK3sMovesStatelessPodsOnlyWithAnOldKubelet(t *testing.T) {
	for version, want := range map[string]string{"v1.34.3+k3s1": "[starting a replacement for pod home/shop-1]", "v1.35.0+k3s1": "[]"} {
		all := pods{wt.Pod("shop-1", "a", wt.Probed), wt.Pod("web-1", "a"), wt.Pod("web-2", "a")}
		c := twoNodes("status: {nodeInfo: {kubeletVersion: "+version+"}}", "", all)
		wt.Expose(c, "shop", 1)
		o := &homelabv1.Outage{Nodes: []string{"a"}, Drained: true, Surges: true, KeepsContainers: true}

		expect.Equal(t, version, fmt.Sprint(c.PlanEvictions(c.Impact(o).GetWorkloads(), o).Changes), want)
	}
}
