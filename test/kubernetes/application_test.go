//go:build kubernetes

package kubernetes

import (
	"slices"
	"strings"
	"time"
)

// application is the Deployment default/web with its Service. It has a readiness probe, and no preStop pause.
type application struct {
	Nodes      []string      // where each replica begins, in sorted order
	Allowed    []string      // where replicas may run; anywhere if empty
	Start, End time.Duration // until it answers; from SIGTERM to its end
	Budget     bool          // with minAvailable: 1
}

// GraceSeconds leaves the application Kubernetes's default beyond what it needs.
func (a application) GraceSeconds() int { return int(a.End.Seconds()) + 30 }

const serviceURL = "http://10.43.0.80/"

// deploy starts an application, and waits until the client reaches it. The test's end removes it.
func (c *cluster) deploy(a application) {
	c.t.Helper()
	c.t.Cleanup(c.removeApplication)
	c.kubectl("cordon " + strings.Join(guests, " "))
	c.kubectl("uncordon " + strings.Join(a.Nodes, " "))
	c.applyTemplate("app.yaml", a)
	c.kubectl("rollout status deployment/web --timeout=3m")
	c.kubectl("uncordon " + strings.Join(guests, " "))
	if got := c.pods("spec.nodeName"); !slices.Equal(got, a.Nodes) {
		c.t.Fatalf("the replicas begin on %v; want %v", got, a.Nodes)
	}
	c.awaitAnswer(serviceURL)
}

// pods returns a field of each pod of the application, sorted.
func (c *cluster) pods(field string) []string {
	c.t.Helper()
	return slices.Sorted(strings.FieldsSeq(c.kubectl("get pods -l app=web -o jsonpath={.items[*]." + field + "}")))
}

func (c *cluster) removeApplication() {
	if c.t.Failed() {
		c.t.Log(c.try("kubectl", "get", "nodes,pods,poddisruptionbudgets", "-o", "wide"))
		c.t.Log(c.try("sh", "-c", "kubectl get events -A --sort-by=lastTimestamp -o custom-columns=:lastTimestamp,:involvedObject.name,:message | tail -n 80"))
	}
	// The garbage collector would give the pods their whole grace period.
	c.kubectl("delete deployments,replicasets,poddisruptionbudgets,configmaps -l app=web --cascade=orphan --ignore-not-found")
	c.kubectl("delete pods -l app=web --now --ignore-not-found")
}

// traffic is what the client saw.
type traffic struct {
	requests int
	failures []string // each with its time
	took     time.Duration
}

// askDuring has two clients ask the Service ten times a second: during a change, and until all replicas are back. One of them keeps
// its connections open.
func (c *cluster) askDuring(change func()) traffic {
	c.t.Helper()
	return c.askDeployment("web", serviceURL, change)
}

func (c *cluster) askDeployment(name, url string, change func()) traffic {
	c.t.Helper()
	stop := c.startClient(url)
	stopKeepAlive := c.startClient(url, "-keep-alive")
	began := time.Now()
	change()
	took := time.Since(began)
	c.kubectl("rollout status deployment/" + name + " --timeout=3m")
	return c.countTraffic(stop()+stopKeepAlive(), took)
}

// countTraffic reads the output of clients.
func (c *cluster) countTraffic(answers string, took time.Duration) traffic {
	c.t.Helper()
	seen := traffic{took: took}
	for line := range strings.Lines(answers) {
		seen.requests++
		if line != "ok\n" {
			seen.failures = append(seen.failures, line)
		}
	}
	if seen.requests == 0 {
		c.t.Fatal("the client has sent no request")
	}
	return seen
}
