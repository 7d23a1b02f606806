package workload_test

import (
	"testing"

	"github.com/homeiac/homelab/internal/k3s/workload"
	wt "github.com/homeiac/homelab/internal/k3s/workload/workloadtest"
	"github.com/homeiac/homelab/test/expect"
)

func TestComponentFaultNeedsAnObjectThatShouldWork(t *testing.T) {
	const inSystem = "metadata: {namespace: kube-system}"
	const ofJob = "metadata: {ownerReferences: [{kind: Job, name: helm-install-traefik, controller: true}]}"
	crashing := wt.Pod("traefik-1", "a", inSystem, wt.Crashing)

	for name, c := range map[string]struct {
		deployment, job string
		pod             *workload.Pod
		want            string
	}{
		"healthy":        {"{}", `status: {conditions: [{type: Complete, status: "True"}]}`, wt.Pod("traefik-1", "a", inSystem), ""},
		"crashing":       {"{}", "", crashing, "traefik-1: CrashLoopBackOff: back-off 10s"},
		"on a dead node": {"{}", "", wt.Pod("traefik-1", "b", inSystem), "traefik-1: node b is not Ready"},
		"over its quota": {"status: {conditions: [{type: ReplicaFailure, reason: FailedCreate}]}", "", wt.Pod("web-1", "a"), "FailedCreate"},
		"scaled to zero": {"spec: {replicas: 0}", "", crashing, ""},
		"deleted":        {"", "", crashing, ""},
		"not installed":  {"", "{}", wt.Pod("helm-1", "a", ofJob, wt.Crashing), "helm-1: CrashLoopBackOff: back-off 10s"},
	} {
		cluster := &workload.Cluster{Nodes: []workload.Node{wt.Node("a")}, Pods: []*workload.Pod{c.pod}, Owners: map[workload.ID]workload.Owner{}}
		if c.deployment != "" {
			cluster.AddOwners(workload.Deployment, []workload.Owner{wt.Object[workload.Owner]("metadata: {name: traefik}", inSystem, c.deployment)})
		}
		var jobs []workload.Job
		if c.job != "" {
			jobs = append(jobs, wt.Object[workload.Job]("metadata: {name: helm-install-traefik}", c.job))
		}

		expect.Equal(t, name, cluster.ComponentFault("traefik", jobs).GetReason(), c.want)
	}
}
