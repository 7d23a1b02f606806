//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

// labShop has two replicas that need longer to start than the soak lasts.
const labShop = `{kind: Deployment, metadata: {name: shop}, spec: {replicas: 2, template: {metadata: {labels: {app: shop}},
  spec: {containers: [{name: web, readinessProbe: {initialDelaySeconds: 5}, lifecycle: {preStop: {sleep: {seconds: 1}}}}]}}}}`

// The second drain of each change finds both replicas on its Node.
func TestAnApplicationStaysUpBesideTheOnlyServer(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 2})
	spec := l.hasty(l.spec, oneServer, func(d doc) { at(d, "defaults", "timeouts")["verify"] = "1s" })
	l.mustApply(spec, 0)
	l.inGuest("k3s-1", "echo '"+labShop+"' | k3s kubectl create -f -")
	l.eventually("both replicas are Ready", func() (bool, string) { return l.fewestReady() == "2", l.fewestReady() })

	mustHaveStayedUp := func(through string) {
		t.Helper()
		if fewest := l.fewestReady(); fewest != "1" {
			t.Fatalf("%s left %q replicas Ready", through, fewest)
		}
	}

	l.mustTell(l.mustDo(0, "guests", "restart", "k3s-1", "k3s-2"), "before the old pod stops: kube-system/coredns")
	mustHaveStayedUp("the restarts")
	l.mustDo(0, "guests", "recreate", "k3s-1", "--destroy", "k3s-1")
	l.mustDo(0, "hosts", "drain", "pve1", "--without-quorum")
	l.mustDo(0, "hosts", "undrain", "pve1")
	l.mustChangeNothing(spec)
	mustHaveStayedUp("the server's absences")

	l.inGuest("k3s-1", "k3s kubectl annotate deployment shop lab.homelab/crash=true")
	l.mustTell(l.mustDo(3, "guests", "restart", "k3s-2"), "Deployment default/shop has not recovered", "CrashLoopBackOff", "hlctl resume default/shop")
	mustHaveStayedUp("a successor that crashes")
	l.awaitStatus("default/shop has not recovered")
	l.mustChangeNothing(spec)

	l.inGuest("k3s-1", "k3s kubectl annotate deployment shop lab.homelab/crash-")
	l.eventually("the problem ends", func() (bool, string) {
		status := l.hlctl("status").stdout
		return !strings.Contains(status, "shop"), status
	})
}

func TestOneReplicaStaysUpAndHealFinishesItsMove(t *testing.T) {
	begin(t)
	l := newLab(t, options{hosts: 2})
	spec := l.hasty(l.spec, oneServer, func(d doc) {
		d["heal"] = "auto"
		at(d, "defaults", "timeouts")["verify"] = "1s"
	})
	l.mustApply(spec, 0)

	oneReplica := strings.NewReplacer("replicas: 2", "replicas: 1", "Seconds: 5", "Seconds: 2").Replace(labShop)
	for _, object := range []string{oneReplica, "{kind: Service, metadata: {name: shop}, spec: {selector: {app: shop}}}"} {
		l.inGuest("k3s-1", "echo '"+object+"' | k3s kubectl create -f -")
	}
	l.eventually("the replica is Ready", func() (bool, string) { return l.fewestReady() == "1", l.fewestReady() })

	l.inGuest("k3s-1", "k3s kubectl annotate deployment shop lab.homelab/crash=true")
	l.mustTell(l.mustDo(3, "guests", "restart", "k3s-1"), "before the old pod stops: default/shop", "CrashLoopBackOff")
	l.awaitStatus("is left over from a drain")

	l.inGuest("k3s-1", "k3s kubectl annotate deployment shop lab.homelab/crash-")
	l.eventually("heal has removed the released pod and the taint", func() (bool, string) {
		r := l.hlctl("exec", "k3s-1", "--", "sh", "-c", "k3s kubectl get pods -o json && k3s kubectl get nodes -o json")
		return r.exit == 0 && !strings.Contains(r.stdout, `"homelab/r`), r.String()
	})
	if fewest := l.fewestReady(); fewest != "1" {
		t.Errorf("the shop had %q Ready pods; want 1 at all times", fewest)
	}
}

// fewestReady returns the lowest number of Ready pods that labShop has had since it was complete.
func (l *lab) fewestReady() string {
	const lowest = `jsonpath={.metadata.annotations.lab\.homelab/lowest-ready}`
	return strings.TrimSpace(l.hlctl("exec", "k3s-1", "--", "k3s", "kubectl", "get", "deployment", "shop", "-o", lowest).stdout)
}
