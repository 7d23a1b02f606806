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

const (
	storagePriority  = "spec: {priority: 1000000000}"
	criticalPriority = "spec: {priority: 2000001000}"
)

func withHostPath(folder string) string {
	return "spec: {volumes: [{name: d, hostPath: {path: " + folder + "}}], containers: [{volumeMounts: [{name: d}]}]}"
}

func TestEveryWritableHostPathOutsideTheSystemIsData(t *testing.T) {
	const propagated = "spec: {containers: [{volumeMounts: [{name: d, mountPropagation: Bidirectional}]}]}"
	const readOnly = "spec: {containers: [{volumeMounts: [{name: d, readOnly: true}]}]}"
	const inKubeSystem = "metadata: {namespace: kube-system}"
	daemon := ownedBy("DaemonSet")
	pod := func(folder string, more ...string) *workload.Pod {
		return wt.Pod("app-1", "a", append([]string{withHostPath(folder)}, more...)...)
	}
	manager := pod("/var/lib/longhorn/", daemon, storagePriority, propagated)

	for name, tc := range map[string]struct {
		pods pods
		want string
	}{
		"an application":               {pods{pod("/srv/wiki")}, "/srv/wiki"},
		"Longhorn":                     {pods{manager, pod("/var/lib/longhorn/engine-binaries", ofOperator, storagePriority)}, "/var/lib/longhorn"},
		"storage in kube-system":       {pods{pod("/srv/replicas", daemon, storagePriority, inKubeSystem)}, "/srv/replicas"},
		"a monitor of Rook":            {pods{pod("/var/lib/rook/mon-a", criticalPriority)}, "/var/lib/rook/mon-a"},
		"a storage driver's mounts":    {pods{pod("/var/lib/kubelet/pods", daemon, storagePriority, propagated)}, ""},
		"a log collector":              {pods{pod("/var/lib/fluent-bit", daemon), pod("/var/lib/vector"), pod("/var/lib/netdata-k8s-child", daemon)}, ""},
		"a name like a collector's":    {pods{pod("/var/lib/vectordb")}, "/var/lib/vectordb"},
		"a DaemonSet":                  {pods{pod("/srv/adguard", daemon)}, "/srv/adguard"},
		"a file":                       {pods{pod("/srv/pages.db, type: File")}, "/srv/pages.db"},
		"logs of an application":       {pods{pod("/data/kafka/logs")}, "/data/kafka/logs"},
		"a folder in /etc":             {pods{pod("/etc/pihole")}, "/etc/pihole"},
		"a folder in /usr":             {pods{pod("/usr/local/wiki")}, "/usr/local/wiki"},
		"files of the system":          {pods{pod("/"), pod("/etc"), pod("/etc/localtime"), pod("/etc/ssl/certs"), pod("/var/run/docker.sock")}, ""},
		"deep in k3s's storage":        {pods{pod("/var/lib/rancher/k3s/storage/a/b")}, "/var/lib/rancher/k3s/storage/a/b"},
		"a subPath of the system":      {pods{pod("/etc", "spec: {containers: [{volumeMounts: [{name: d, subPath: pihole}]}]}")}, "/etc/pihole"},
		"only read":                    {pods{pod("/srv/films", readOnly)}, ""},
		"written by an init container": {pods{pod("/srv/films", readOnly, "spec: {initContainers: [{volumeMounts: [{name: d}]}]}")}, "/srv/films"},
		"with mount propagation":       {pods{pod("/srv/wiki", propagated)}, "/srv/wiki"},
		"an operator's pod":            {pods{pod("/srv/db", ofOperator, inKubeSystem)}, "/srv/db"},
		"a critical DaemonSet":         {pods{pod("/var/lib/calico", daemon, criticalPriority)}, ""},
		"a critical Deployment":        {pods{pod("/srv/dns", criticalPriority, inKubeSystem)}, "/srv/dns"},
		"a critical Job":               {pods{pod("/srv/upgrade", ownedBy("Job"), criticalPriority)}, ""},
		"a Job":                        {pods{pod("/srv/upgrade", ownedBy("Job"))}, "/srv/upgrade"},
	} {
		var folders []string
		for _, data := range twoNodes("", "", tc.pods).HostPaths() {
			folders = append(folders, data.GetPath())
		}
		expect.Equal(t, name, strings.Join(folders, " "), tc.want)
	}
}

func TestRestartDoesNotEvictAPodWithDataInAHostPath(t *testing.T) {
	const onA = "spec: {nodeSelector: {kubernetes.io/hostname: a}}"

	for name, tc := range map[string]struct {
		pod, otherNode string
		leaves, evicts bool
	}{
		"an application":            {},
		"a critical application":    {pod: criticalPriority},
		"beside a cordoned Node":    {otherNode: wt.Cordoned},
		"bound by a selector":       {pod: onA, evicts: true},
		"a storage pod":             {pod: storagePriority, evicts: true},
		"a Node that does not stay": {leaves: true, evicts: true},
	} {
		c := twoNodes("", tc.otherNode, pods{wt.Pod("wiki-1", "a", withHostPath("/srv/wiki"), tc.pod)})
		d := workload.Drain{Node: "a", AfterCordon: c, Outage: drainOfA()}
		d.Outage.Restarts = !tc.leaves

		expect.Equal(t, name, len(d.AllPods(c).Pods()) > 0, tc.evicts)
	}
}

func TestPodsThatStayInPlaceAreDownAndKeepTheirBudget(t *testing.T) {
	c := twoNodes("", "", twoReplicas(withHostPath("/srv/shop")))
	d := workload.Drain{Node: "a", AfterCordon: c, Outage: drainOfA()}
	d.Outage.Restarts = true

	expect.None(t, "evictions of replicas", c.PlanEvictions([]*homelabv1.Workload{wt.Moved("shop", 2, "a")}, d.Outage).Changes)
	expect.Contains(t, fmt.Sprint(workload.Warnings([]*homelabv1.Impact{c.Impact(d.Outage)})), "because they use a local volume: home/shop")

	c.Budgets = budgets{wt.Budget("shop", 2, 2, 2)}
	expect.Equal(t, "blocked pods", len(d.PodsToEvictFirst(c).Blocked), 2)
}
