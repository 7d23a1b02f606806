package workload_test

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
)

// nextSteps describes a plan in one line.
func nextSteps(plan workload.EvictionPlan) string {
	var steps []string
	for _, c := range plan.Changes {
		steps = append(steps, string(c.Verb)+" "+c.Name)
	}
	for _, p := range plan.Retire {
		steps = append(steps, "retire "+p.Path())
	}
	for range plan.Await {
		steps = append(steps, "await")
	}
	return strings.Join(steps, ", ")
}

func policies(policy string) []workload.Policy {
	return []workload.Policy{wt.Object[workload.Policy]("{apiVersion: networking.k8s.io/v1, metadata: {namespace: home}}", policy)}
}

// patchPod applies the patch in the script of a change, as Kubernetes would.
func patchPod(t *testing.T, p *workload.Pod, c workload.Change) {
	t.Helper()
	_, patch, _ := strings.Cut(c.Script, " -p ")
	if err := json.Unmarshal([]byte(strings.Trim(patch, "'\n")), p); err != nil {
		t.Fatalf("%s: %v", c, err)
	}
	for _, values := range []map[string]string{p.Metadata.Labels, p.Metadata.Annotations} {
		maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	}
}

func TestMoveTakesTheNextSafeStep(t *testing.T) {
	const (
		quota    = `status: {conditions: [{type: ReplicaFailure, status: "True"}]}`
		isolated = `metadata: {labels: {app: ""}, annotations: {homelab/move: '{"labels":{"app":"shop"}}'}}`
		oneOfTwo = `metadata: {annotations: {homelab/move: '{"ready":2}'}}`
		two      = "spec: {replicas: 2}"
		shop     = "podSelector: {matchLabels: {app: shop}}"
	)
	ready := pods{wt.Pod("shop-2", "b")}
	for name, tc := range map[string]struct {
		old, deployment, node, policy string
		others                        pods
		budgets                       budgets
		endpoint                      bool
		want                          string
	}{
		"no replacement exists yet": {want: "await"},
		"the replacement starts":    {others: pods{wt.Pod("shop-2", "b", wt.Starting)}, want: "await"},
		"the replacement crashes":   {others: pods{wt.Pod("shop-2", "b", wt.Crashing)}, want: "await"},
		"the replacement is Ready":  {others: ready, want: "isolate"},
		"no room":                   {others: pods{wt.Pod("shop-2", "", wt.Unschedulable)}, want: "restore"},
		"a quota":                   {deployment: quota, want: "restore"},
		"scaled to zero":            {deployment: "spec: {replicas: 0}", want: "isolate"},
		"it ended with its Node":    {old: "status: {phase: Failed}", want: "evict"},
		"it is evicted already":     {old: wt.Terminating(now)},

		"it is still an endpoint":     {old: isolated, others: ready, endpoint: true, want: "await"},
		"it is no endpoint any more":  {old: isolated, others: ready, want: "retire"},
		"the replacement fails again": {old: isolated, others: pods{wt.Pod("shop-2", "b", wt.Crashing)}, want: "reconnect"},
		"another replica serves":      {old: oneOfTwo, deployment: two, node: wt.Cordoned, others: ready, want: "isolate"},
		"that drain is abandoned":     {old: oneOfTwo, deployment: two, others: ready, want: "await"},

		"a closed budget":             {others: ready, budgets: budgets{wt.Budget("shop", 2, 2, 2)}},
		"an open budget":              {others: ready, budgets: budgets{wt.Budget("shop", 1, 2, 2)}, want: "isolate"},
		"the budget still counts it":  {old: isolated, others: ready, budgets: budgets{wt.Budget("shop", 1, 2, 2)}, want: "refresh home/shop, await"},
		"the budget has a new status": {old: isolated, others: ready, budgets: budgets{wt.Budget("shop", 1, 1, 1)}, want: "retire"},
		"two pods of one budget": {
			others: pods{ready[0], wt.Pod("shop-0", "a", wt.Released)}, budgets: budgets{wt.Budget("shop", 2, 3, 3)}, want: "isolate home/shop-0, await",
		},
		"another pod of the budget is isolated": {
			others: pods{ready[0], wt.Pod("shop-0", "a", wt.Released, isolated)}, budgets: budgets{wt.Budget("shop", 1, 2, 2)}, want: "retire home/shop-0",
		},

		"a policy selects it":         {others: ready, policy: "spec: {" + shop + "}", want: "retire"},
		"a policy excludes it":        {others: ready, policy: "spec: {podSelector: {matchExpressions: [{key: app, operator: NotIn, values: [shop]}]}}", want: "retire"},
		"a policy admits it":          {others: ready, policy: "spec: {ingress: [{from: [{" + shop + "}]}]}", want: "retire"},
		"a peer in another namespace": {others: ready, policy: "{metadata: {namespace: db}, spec: {egress: [{to: [{namespaceSelector: {}, " + shop + "}]}]}}", want: "retire"},
		"a policy for other pods":     {others: ready, policy: "{metadata: {namespace: db}, spec: {" + shop + "}}", want: "isolate"},
		"a policy for all pods":       {others: ready, policy: "spec: {podSelector: {}}", want: "isolate"},
		"Calico names the label":      {others: ready, policy: `{apiVersion: crd.projectcalico.org/v1, spec: {selector: "has(app)"}}`, want: "retire"},
		"Cilium names a Service":      {others: ready, policy: "{apiVersion: cilium.io/v2, specs: [{egress: [{toServices: []}]}]}", want: "retire"},
		"Cilium names another label":  {others: ready, policy: "{apiVersion: cilium.io/v2, spec: {endpointSelector: {matchLabels: {tier: db}}}}", want: "isolate"},
	} {
		c := twoNodes(tc.node, "", append(slices.Clone(tc.others), wt.Pod("shop-1", "a", wt.Released, tc.old)))
		c.Budgets = tc.budgets
		c.Policies = policies(tc.policy)
		wt.Expose(c, "shop", 1, tc.deployment)
		if tc.endpoint {
			c.Slices = append(c.Slices, wt.Object[workload.EndpointSlice]("endpoints: [{targetRef: {namespace: home, name: shop-1, uid: shop-1}}]"))
		}

		if got := strings.TrimSuffix(nextSteps(c.PlanMoves()), " home/shop-1"); got != tc.want {
			t.Errorf("%s: got %q, want %q", name, got, tc.want)
		}
		if bare := c.Impact(drainOfA()).GetBarePods(); len(bare) > 0 {
			t.Errorf("%s: %v count as bare pods; want none", name, bare)
		}
	}
}

func TestMoveIsUndoneFromThePodAlone(t *testing.T) {
	const argo = "argocd.argoproj.io/sync-options"
	newPod := func() *workload.Pod {
		return wt.Pod("shop-1", "a", wt.Probed, "metadata: {labels: {metrics: x, tier: web}, annotations: {"+argo+": Replace=true}}")
	}
	old := newPod()
	c := twoNodes(wt.Cordoned, "", pods{old})
	wt.Expose(c, "shop", 1)
	c.Services = append(c.Services, wt.Object[workload.Service]("{metadata: {namespace: home}, spec: {selector: {metrics: x, tier: web}}}"))
	c.Policies = policies("spec: {podSelector: {matchLabels: {metrics: x}}}")
	outage := drainOfA()
	outage.Surges = true

	patchPod(t, old, c.PlanEvictions(c.Impact(outage).GetWorkloads(), outage).Changes[0])
	if got := old.Metadata.Annotations[argo]; got != "Prune=false" {
		t.Errorf("the released pod has the sync options %q, want Prune=false", got)
	}

	c.Pods = pods{old, wt.Pod("shop-2", "b")}
	isolation := c.PlanMoves().Changes[0]
	if !strings.HasPrefix(isolation.Script, k3s.DryRunEvictionScript(old.Metadata.ObjectRef)) {
		t.Errorf("the isolation does not begin with a dry run:\n%s", isolation.Script)
	}
	patchPod(t, old, isolation)
	if want := map[string]string{workload.ReleasedLabel: "v1", "metrics": "x"}; !maps.Equal(old.Metadata.Labels, want) {
		t.Errorf("the isolated pod has the labels %v, want %v", old.Metadata.Labels, want)
	}

	c.Pods = pods{old, wt.Pod("shop-2", "", wt.Unschedulable)}
	patchPod(t, old, c.PlanMoves().Changes[0])
	patchPod(t, old, c.PlanMoves().Changes[0])
	if !reflect.DeepEqual(old, newPod()) {
		t.Errorf("the restored pod has %+v, want %+v", old.Metadata, newPod().Metadata)
	}
}
