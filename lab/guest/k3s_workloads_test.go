package guest

import (
	"encoding/json"
	"strings"
	"testing"
)

const shopWithBudget = `kind: Deployment
metadata: {name: shop}
spec: {replicas: 2, template: {metadata: {labels: {app: shop}}}}
---
kind: PodDisruptionBudget
metadata: {name: shop}
spec: {maxUnavailable: 50%, selector: {matchLabels: {app: shop}}}
`

const singlePods = `kind: Pod
metadata: {name: bare, namespace: home}
spec: {nodeName: k3s-1}
---
kind: Pod
metadata: {name: logs, namespace: home, ownerReferences: [{kind: DaemonSet, name: logs, controller: true}]}
spec: {nodeName: k3s-1}
---
kind: Pod
metadata: {name: slow, namespace: home}
spec: {nodeName: k3s-2, terminationGracePeriodSeconds: 900, containers: [{name: a, lifecycle: {preStop: {sleep: {seconds: 900}}}}]}
`

// kubectl runs kubectl, and expects an exit code and some words in its output.
func (g *testGuest) kubectl(args, stdin string, exit int, words ...string) string {
	g.t.Helper()
	out, code := g.runIn("sudo k3s kubectl "+args+" 2>&1", stdin)
	if code != exit {
		g.t.Fatalf("%s: exit %d\n%s", args, code, out)
	}
	for _, word := range words {
		if !strings.Contains(out, word) {
			g.t.Fatalf("%s: %q is missing\n%s", args, word, out)
		}
	}
	return out
}

func TestDrainsMoveADeploymentWithinItsBudget(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	s1 := l.newGuest(1, "k3s-1")
	s2 := l.newGuest(2, "k3s-2")
	boot(s1, s2)
	s1.mustInstall("server", "cluster-init: true\n")
	s2.joinServer(serverConfig(s1, s1.token()))
	eventually(t, "two Nodes", func() bool { return len(s1.readyNodes()) == 2 })
	s1.kubectl("create -f -", shopWithBudget+"---\n"+singlePods, 0)
	s2.kubectl("create -f -", shopWithBudget, 1, `"shop" already exists`)

	const drain = "drain --ignore-daemonsets --force --timeout=1ms "
	s2.kubectl(drain+"k3s-1", "", 0, "pod/bare evicted", "pod/coredns-", "pod/shop-")
	s2.kubectl(drain+"k3s-2", "", 1, "disruption budget", `waiting for pod "slow"`)
	s1.kubectl("get pods -A", "", 0, "logs", "Terminating", "Pending")
	s1.kubectl("annotate deployment shop lab.homelab/crash=true", "", 0)
	s1.kubectl("scale deployment/shop --replicas=3", "", 0)

	s1.mustRun("sudo systemctl restart k3s")
	s1.kubectl("get --raw /lab/pod-lists", "", 0, "1\n")
	s1.kubectl("uncordon k3s-1 k3s-2", "", 0)
	s1.kubectl("get pods", "", 0, "CrashLoopBackOff")
	s1.kubectl("get deployment.apps shop -o json", "", 0, `"replicas": 3`, `"lab.homelab/lowest-ready": "1"`)
	set := s1.kubectl("get pods -o 'jsonpath={.items[0].metadata.ownerReferences[0].name}'", "", 0)
	s1.kubectl("get replicaset.apps "+set+" -o json", "", 0, `"replicas": 3`)

	s1.kubectl("delete deployment shop", "", 0)
	if out := s1.kubectl("get replicaset.apps "+set+" -o json --ignore-not-found", "", 0); out != "" {
		t.Errorf("the ReplicaSet is left: %s", out)
	}
	s1.kubectl("delete pods -l app=none", "", 0)
}

func TestPodsAreListedInPagesAndEvictedOneByOne(t *testing.T) {
	t.Parallel()
	s1 := newLab(t).newGuest(1, "k3s-1")
	boot(s1)
	s1.mustInstall("server", "cluster-init: true\n")
	s1.kubectl("create -f -", singlePods, 0)

	var page struct {
		Metadata struct{ Continue string }
	}
	first := s1.kubectl("get --raw '/api/v1/pods?limit=2'", "", 0, "bare", "logs")
	if err := json.Unmarshal([]byte(first), &page); err != nil {
		t.Fatal(err)
	}
	last := s1.kubectl("get --raw '/api/v1/pods?limit=2&continue="+page.Metadata.Continue+"'", "", 0, "slow", "coredns")
	if strings.Contains(last, "continue") {
		t.Errorf("the last page has a token: %s", last)
	}

	const evict = "create --raw /api/v1/namespaces/home/pods/bare/eviction -f -"
	s1.kubectl(evict, `{}`, 1, "(BadRequest)")
	s1.kubectl(evict, `{"metadata":{"name":"bare"},"deleteOptions":{"preconditions":{"uid":"other"}}}`, 1, "(Conflict)")
	s1.kubectl(evict, `{"metadata":{"name":"bare"},"deleteOptions":{"dryRun":["All"]}}`, 0, "Success")
	s1.kubectl(evict, `{"metadata":{"name":"bare"}}`, 0, "Success")
	s1.kubectl(evict, `{"metadata":{"name":"bare"}}`, 1, "(NotFound)")
}
