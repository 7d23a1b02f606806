package workload_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
)

func TestSurgeAppliesOnlyWhereTwoPodsAreSafeAndUseful(t *testing.T) {
	const optOut = `metadata: {annotations: {homelab/surge: "false"}}`
	for name, tc := range map[string]struct {
		pod, deployment, b string
		policy             string
		services           []string
		budgets            budgets
		noSurge            bool
		want               bool
	}{
		"the defaults": {want: true},
		"k3s's CoreDNS": {
			pod: `spec: {volumes: [{configMap: {}}, {projected: {}}], tolerations: [{key: CriticalAddonsOnly, operator: Exists}],
  containers: [{ports: [{containerPort: 53}], resources: {limits: {memory: 170Mi}}}]}`,
			b: tainted, want: true,
		},
		"k3s's Traefik":                       {pod: "spec: {volumes: [{emptyDir: {}}]}", deployment: "spec: {strategy: {rollingUpdate: {maxSurge: 1}}}", want: true},
		"its own volumes":                     {pod: "spec: {volumes: [{secret: {}}, {downwardAPI: {}}]}", want: true},
		"a budget that the replacement opens": {budgets: budgets{wt.Budget("shop", 1, 1, 1)}, want: true},
		"a budget that needs two pods":        {budgets: budgets{wt.Budget("shop", 2, 1, 1)}},
		"two budgets":                         {budgets: budgets{wt.Budget("shop", 0, 1, 1), wt.Budget("shop", 0, 1, 1)}},
		"Recreate":                            {deployment: "spec: {strategy: {type: Recreate}}"},
		"no surge":                            {deployment: "spec: {strategy: {rollingUpdate: {maxSurge: 0}}}"},
		"no surge in percent":                 {deployment: "spec: {strategy: {rollingUpdate: {maxSurge: 0%}}}"},
		"the Deployment opts out":             {deployment: optOut},
		"the pod opts out":                    {pod: optOut},
		"a StatefulSet":                       {pod: ownedBy("StatefulSet")},
		"no probe":                            {pod: "spec: {containers: [{readinessProbe: null}]}"},
		"a claim":                             {pod: onLonghorn},
		"a share":                             {pod: "spec: {volumes: [{emptyDir: {}}, {nfs: {server: nas}}]}"},
		"the host's network":                  {pod: "spec: {hostNetwork: true}"},
		"a sidecar's host port":               {pod: "spec: {initContainers: [{ports: [{hostPort: 53}]}]}"},
		"a device":                            {pod: `spec: {containers: [{resources: {limits: {gpu.intel.com/i915: "1"}}}]}`},
		"a claimed device":                    {pod: "spec: {resourceClaims: [{name: gpu}]}"},
		"all devices":                         {pod: "spec: {containers: [{securityContext: {privileged: true}}]}"},
		"no Service selects it":               {services: []string{"", "spec: {selector: {app: db}}", "{metadata: {namespace: other}, spec: {selector: {app: shop}}}"}},
		"a Service selects its hash":          {services: []string{"spec: {selector: {app: shop}}", "spec: {selector: {pod-template-hash: v1}}"}},
		"a policy selects its hash":           {policy: "spec: {podSelector: {matchLabels: {pod-template-hash: v1}}}"},
		"a policy selects its name":           {policy: "spec: {podSelector: {matchLabels: {app: shop}}}", want: true},
		"no other Node":                       {b: wt.Cordoned},
		"a drain without a surge":             {noSurge: true},
	} {
		c := twoNodes(wt.Cordoned, tc.b, pods{wt.Pod("shop-1", "a", wt.Probed, tc.pod)})
		c.Budgets = tc.budgets
		c.Policies = policies(tc.policy)
		wt.Expose(c, "shop", 1, tc.deployment)
		if tc.services != nil {
			c.Services = nil
		}
		for _, s := range tc.services {
			c.Services = append(c.Services, wt.Object[workload.Service]("metadata: {namespace: home}", s))
		}
		drain := drainOfA()
		drain.Surges = !tc.noSurge

		impact := c.Impact(drain)
		if got := len(impact.GetSurging()) == 1; got != tc.want {
			t.Errorf("%s: the plan names a surge: %t; want %t", name, got, tc.want)
		}
		if warns := len(impact.GetDown())+len(impact.GetBudgets()) > 0; warns == tc.want {
			t.Errorf("%s: the plan warns: %t; want %t", name, warns, !tc.want)
		}
		if got := nextSteps(c.PlanEvictions(impact.GetWorkloads(), drain)) == "release home/shop-1"; got != tc.want {
			t.Errorf("%s: the drain releases the pod: %t; want %t", name, got, tc.want)
		}
	}
}

func TestReleasedPodIsFoundWithoutRecords(t *testing.T) {
	const rolling = "spec: {taints: [{key: homelab/rolling, effect: PreferNoSchedule}]}"
	c := twoNodes(rolling, rolling, pods{wt.Pod("shop-1", "a", wt.Released)})
	if got := c.LackingPods(nil); fmt.Sprint(got) != "[Deployment home/shop]" {
		t.Errorf("the objects to read are %v; want the shop's, or it would count as deleted", got)
	}
	if _, remove := c.TaintChanges(nil); len(remove) != 1 || remove[0].Name != "b" {
		t.Errorf("%v lose the taint; want only b", remove)
	}

	c.Pods = append(c.Pods, wt.Pod("shop-2", "b", wt.Starting))
	if got := c.Impact(drainOfA()).GetWorkloads(); len(got) != 1 {
		t.Errorf("a drain awaits %v; want the shop", got)
	}
}

func TestStuckPodsAreThoseWhoseVolumesCouldMove(t *testing.T) {
	all := pods{wt.Pod("db-1", "a", onLonghorn, wt.Terminating(now)), wt.Pod("photos-1", "a", onLocal), wt.Pod("web-1", "a")}
	if got := twoNodes("", "", all).Findings().GetStuck(); len(got) > 0 {
		t.Errorf("stuck on a Ready Node: %v; want none", got)
	}

	got := twoNodes(wt.NotReady, "", all).Findings().GetStuck()
	if len(got) != 1 || !slices.Equal(got[0].GetPods(), []string{"home/db-1"}) {
		t.Errorf("stuck: %v; want only home/db-1", got)
	}
}
