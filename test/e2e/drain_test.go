//go:build e2e

package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/homeiac/homelab/test/expect"
)

func TestDrainKeepsApplicationsUp(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.mustApply(l.spec, 0)

	l.stage("two replicas beside the only server", drainKeepsAReplica)
	l.stage("heal finishes the move of one replica", drainMovesTheOnlyReplica)
	l.stage("the only worker gets its applications back", workerGetsItsApplicationsBack)
	l.stage("a budget does not refuse a recreation that keeps the data", recreationOverridesTheBudgetOfADatabase)
}

// labShop has two replicas that need longer to start than the soak lasts.
const labShop = `{kind: Deployment, metadata: {name: shop}, spec: {replicas: 2, template: {metadata: {labels: {app: shop}},
  spec: {containers: [{name: web, readinessProbe: {initialDelaySeconds: 5}, lifecycle: {preStop: {sleep: {seconds: 1}}}}]}}}}`

// The second drain of each change finds both replicas on its Node. Without the budget, both would wait for the worker.
func drainKeepsAReplica(l *lab) {
	const budget = "{kind: PodDisruptionBudget, metadata: {name: shop}, spec: {minAvailable: 1, selector: {matchLabels: {app: shop}}}}"
	l.inGuest("k3s-1", "echo '"+budget+"' | k3s kubectl create -f -")
	l.inGuest("k3s-1", "echo '"+labShop+"' | k3s kubectl create -f -")
	l.eventually("both replicas are Ready", func() (bool, string) { return l.fewestReady() == "2", l.fewestReady() })

	mustHaveStayedUp := func(through string) {
		l.t.Helper()
		if fewest := l.fewestReady(); fewest != "1" {
			l.t.Fatalf("%s left %q replicas Ready", through, fewest)
		}
	}

	l.mustReport(l.mustDo(0, "guests", "restart", "k3s-1", "k3s-2"), "before the old pod stops: kube-system/coredns")
	mustHaveStayedUp("the restarts")
	l.mustDo(0, "guests", "recreate", "k3s-1", "--destroy", "k3s-1")
	l.mustDo(0, "hosts", "drain", "pve1", "--without-quorum")
	l.mustDo(0, "hosts", "undrain", "pve1")
	l.mustChangeNothing(l.spec)
	mustHaveStayedUp("the server's absences")

	l.applyChanges(withTimeout("verify", "1s"))

	l.inGuest("k3s-1", "k3s kubectl annotate deployment shop lab.homelab/crash=true")
	l.mustReport(l.mustDo(3, "guests", "restart", "k3s-2"), "Deployment default/shop has not recovered", "CrashLoopBackOff", "hlctl resume default/shop")
	mustHaveStayedUp("a successor that crashes")
	l.awaitStatus("default/shop has not recovered")
	l.mustChangeNothing(l.spec)

	l.inGuest("k3s-1", "k3s kubectl annotate deployment shop lab.homelab/crash-")
	l.eventually("the problem ends", func() (bool, string) {
		status := l.hlctl("status").stdout
		return !strings.Contains(status, "shop"), status
	})
}

func drainMovesTheOnlyReplica(l *lab) {
	l.inGuest("k3s-1", "k3s kubectl delete deployment shop && k3s kubectl delete pdb shop")
	l.eventually("the old pods are gone", func() (bool, string) {
		pods := l.output("k3s-1", "k3s kubectl get pods -o name")
		return !strings.Contains(pods, "shop"), pods
	})
	l.applyChanges(func(d doc) { d["heal"] = "auto" })

	oneReplica := strings.NewReplacer("replicas: 2", "replicas: 1", "Seconds: 5", "Seconds: 2").Replace(labShop)
	for _, object := range []string{oneReplica, "{kind: Service, metadata: {name: shop}, spec: {selector: {app: shop}}}"} {
		l.inGuest("k3s-1", "echo '"+object+"' | k3s kubectl create -f -")
	}
	l.eventually("the replica is Ready", func() (bool, string) { return l.fewestReady() == "1", l.fewestReady() })

	l.inGuest("k3s-1", "k3s kubectl annotate deployment shop lab.homelab/crash=true")
	placed := l.output("k3s-1", "k3s kubectl get pods -o json")
	guest := regexp.MustCompile(`"nodeName": *"(.*?)"`).FindStringSubmatch(placed)[1]
	l.mustReport(l.mustDo(3, "guests", "restart", guest), "before the old pod stops: default/shop", "CrashLoopBackOff")
	l.awaitStatus("is left over from a drain")

	l.inGuest("k3s-1", "k3s kubectl annotate deployment shop lab.homelab/crash-")
	l.eventually("heal has removed the released pod and the taint", func() (bool, string) {
		r := l.hlctl("exec", "k3s-1", "--", "sh", "-c", "k3s kubectl get pods -o json && k3s kubectl get nodes -o json")
		return r.exit == 0 && !strings.Contains(r.stdout, `"homelab/r`), r.String()
	})
	if fewest := l.fewestReady(); fewest != "1" {
		l.t.Errorf("the shop had %q Ready pods; want 1 at all times", fewest)
	}
	expect.Absent(l.t, l.output("k3s-1", "k3s kubectl get deployment shop -o json"), "evicted-in-service")
}

func workerGetsItsApplicationsBack(l *lab) {
	const wiki = `{kind: Deployment, metadata: {name: wiki}, spec: {replicas: 1, template: {metadata: {labels: {app: wiki}},
  spec: {volumes: [{name: d, hostPath: {path: /srv/wiki}}], containers: [{name: c, volumeMounts: [{name: d}]}]}}}}`
	const blog = `{kind: Deployment, metadata: {name: blog}, spec: {replicas: 1, template: {metadata: {labels: {app: blog}}}}}`
	l.inGuest("k3s-1", "k3s kubectl cordon k3s-1 && echo '"+wiki+"' | k3s kubectl create -f -")
	l.eventually("the wiki has its files on the worker", func() (bool, string) {
		pods := l.output("k3s-1", "k3s kubectl get pods -o json")
		return regexp.MustCompile(`(?s)"name": "wiki-.*?"nodeName": "k3s-2"`).MatchString(pods), pods
	})
	l.inGuest("k3s-1", "k3s kubectl uncordon k3s-1 && echo '"+blog+"' | k3s kubectl create -f -")
	l.applyChanges(withTimeout("verify", "30s"))

	mustBeOnWorker := func() {
		l.t.Helper()
		expect.Absent(l.t, l.output("k3s-1", "k3s kubectl get nodes -o json"), `"homelab/r`, `"unschedulable": true`)
		l.eventually("no application runs on the server", func() (bool, string) {
			pods := l.output("k3s-1", "k3s kubectl get pods -o json")
			return !strings.Contains(pods, `"k3s-1"`), pods
		})
	}

	restarts := l.mustDo(0, "guests", "restart", "k3s-1", "k3s-2")
	l.mustReport(restarts, "could overload the only server: default/blog", "use a local volume: default/wiki")
	mustBeOnWorker()

	l.mustDo(0, "hosts", "reboot", "pve2")
	mustBeOnWorker()
	expect.Equal(l.t, "fewest Ready pods of the shop", l.fewestReady(), "1")
}

// fewestReady returns the lowest number of Ready pods that labShop has had since it was complete.
func (l *lab) fewestReady() string {
	const lowest = `jsonpath={.metadata.annotations.lab\.homelab/lowest-ready}`
	return strings.TrimSpace(l.hlctl("exec", "k3s-1", "--", "k3s", "kubectl", "get", "deployment", "shop", "-o", lowest).stdout)
}

func TestDrainRespectsBudgets(t *testing.T) {
	runInParallel(t)
	l := newSteadyLab(t, options{hosts: 2})
	l.applyChanges(withTimeout("drain", "1s"))

	l.stage("a running node", drainIsRefusedByABudget)
	l.stage("a node without a VM needs no drain", func(l *lab) {
		l.mustApply(l.spec, 0)
		l.destroyByHand("k3s-2")
		l.applyChanges(func(d doc) { delete(at(d, "guests"), "k3s-2") })
		l.eventually("status names the Node", func() (bool, string) {
			status := inOneLine(l.hlctl("status").stdout)
			return strings.Contains(status, "kubectl delete node k3s-2"), status
		})

		l.mustDo(0, "k3s", "remove", "k3s-2")
		l.mustBeClean("k3s-1")
		expect.Absent(l.t, l.output("k3s-1", "k3s kubectl get nodes"), "k3s-2")
	})
}

func recreationOverridesTheBudgetOfADatabase(l *lab) {
	const folder = "/srv/db"
	l.applyChanges(withTimeout("drain", "1s"), func(d doc) { at(d, "guests", "k3s-2")["dataDisks"] = []doc{{"size": "1GiB", "mount": folder}} })
	l.addVolume("k3s-1", "k3s-2", "db", folder+"/1")
	for _, object := range []string{
		`{kind: Pod, metadata: {name: db, namespace: apps, labels: {app: db}, ownerReferences: [{apiVersion: example.com/v1, kind: Cluster, name: db, controller: true}]},
  spec: {nodeName: k3s-2, volumes: [{name: d, persistentVolumeClaim: {claimName: db}}], containers: [{name: c}]}}`,
		"{kind: PodDisruptionBudget, metadata: {name: db, namespace: apps}, spec: {minAvailable: 1, selector: {matchLabels: {app: db}}}}",
	} {
		l.inGuest("k3s-1", "echo '"+object+"' | k3s kubectl create -f -")
	}

	refused := l.mustDo(3, "k3s", "remove", "k3s-2")
	l.mustReport(refused, "PodDisruptionBudget apps/db", "--ignore-budgets k3s-2")
	expect.Absent(l.t, refused.String(), "raise timeouts.drain")

	l.mustReport(l.mustDo(0, "guests", "recreate", "k3s-2"), "node k3s-2 was not drained completely")
	l.mustAnswer("k3s-2", "cat "+folder+"/1/data", "rows")
}

// A budget that keeps a pod on a live Node stops all that would take the guest's disk, and leaves nothing behind.
// A restart goes on, and lifts no cordon of somebody else.
func drainIsRefusedByABudget(l *lab) {

	cordoned := func() bool {
		return strings.Contains(l.output("k3s-1", "k3s kubectl get node k3s-2"), "SchedulingDisabled")
	}

	l.output("k3s-1", "echo '{kind: PodDisruptionBudget, metadata: {name: instance-manager, namespace: longhorn-system}}' | k3s kubectl create -f -")
	for _, command := range []string{"guests recreate k3s-2", "guests delete k3s-2 --destroy k3s-2", "k3s remove k3s-2"} {
		a := l.mustDo(3, strings.Fields(command)...)
		if steps := a.steps(); !strings.HasPrefix(steps[len(steps)-1], "drain/") {
			l.t.Fatalf("%s: last step = %q, want it to begin with %q\n%s", command, steps[len(steps)-1], "drain/", a)
		}
		if cordoned() {
			l.t.Fatalf("%s: k3s-2 is cordoned, want it schedulable\n%s", command, a)
		}
		l.mustReport(a, "PodDisruptionBudget longhorn-system/instance-manager", "--ignore-budgets k3s-2")
	}
	l.mustChangeNothing(l.spec)

	l.output("k3s-1", "k3s kubectl cordon k3s-2")
	l.mustReport(l.mustApply(l.writeEditedSpec(l.spec, func(d doc) { at(d, "guests", "k3s-2")["memory"] = "5GiB" }), 0), "timeouts.drain", "the node stays cordoned")
	if !cordoned() {
		l.t.Error("a restart has lifted the cordon of a person")
	}
	l.mustDo(0, "guests", "delete", "k3s-2", "--destroy", "k3s-2", "--ignore-budgets", "k3s-2")
}
