//go:build e2e

package e2e

import (
	"strings"
	"testing"
	"time"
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
	l.eventually(time.Minute, "both replicas are Ready", func() (bool, string) { return l.fewestReady() == "2", l.fewestReady() })
	mustHaveStayedUp := func(through string) {
		t.Helper()
		if fewest := l.fewestReady(); fewest != "1" {
			t.Fatalf("%s left %q replicas Ready", through, fewest)
		}
	}

	l.mustTell(l.mustDo(0, "guests", "restart", "k3s-1", "k3s-2"), "while CoreDNS is down")
	mustHaveStayedUp("the restarts")
	l.mustDo(0, "guests", "recreate", "k3s-1", "--destroy", "k3s-1")
	l.mustDo(0, "hosts", "drain", "pve1", "--without-quorum")
	l.mustDo(0, "hosts", "undrain", "pve1")
	l.mustChangeNothing(spec)
	mustHaveStayedUp("the server's absences")

	l.inGuest("k3s-1", "k3s kubectl annotate deployment shop lab.homelab/crash=true")
	l.mustTell(l.mustDo(3, "guests", "restart", "k3s-2"), "Deployment default/shop is not back", "CrashLoopBackOff", "hlctl resume default/shop")
	mustHaveStayedUp("a successor that crashes")
	l.awaitStatus("default/shop is not back")
	l.mustChangeNothing(spec)
	l.inGuest("k3s-1", "k3s kubectl annotate deployment shop lab.homelab/crash-")
	l.eventually(time.Minute, "the problem ends", func() (bool, string) {
		status := l.hlctl("status").stdout
		return !strings.Contains(status, "shop"), status
	})
}

// fewestReady returns the lowest number of Ready pods that labShop has had since it was complete.
func (l *lab) fewestReady() string {
	const lowest = `jsonpath={.metadata.annotations.lab\.homelab/lowest-ready}`
	return strings.TrimSpace(l.hlctl("exec", "k3s-1", "--", "k3s", "kubectl", "get", "deployment", "shop", "-o", lowest).stdout)
}
