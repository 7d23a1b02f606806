//go:build kubernetes

package kubernetes

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"
)

// single is a workload with a Service, a readiness probe and no preStop pause. By default it is a Deployment with one replica.
type single struct {
	Name, Kind          string
	Setting             string // a line of its spec
	Address             string
	VolumeOn            string // the only Node that has the volume of its claim
	Start               time.Duration
	Claim, OnePerWorker bool
	Budget              bool // with minAvailable: 1
	NoProbe             bool
}

const soloURL, databaseURL = "http://10.43.0.81/", "http://10.43.0.82/"

// databaseOn returns an application with a local volume. It has no readiness probe, because a kubelet before 1.35 can mark a pod
// with a probe as not Ready after any restart of k3s, until the next probe (KEP-4781).
func databaseOn(node string) single {
	return single{Name: "database", Address: "10.43.0.82", Setting: "strategy: {type: Recreate}", Claim: true, VolumeOn: node, Start: 5 * time.Second, NoProbe: true}
}

var (
	solo       = single{Name: "solo", Address: "10.43.0.81", Start: 15 * time.Second}
	withClaim  = single{Name: "with-claim", Claim: true}
	recreated  = single{Name: "recreated", Setting: "strategy: {type: Recreate}"}
	slowDaemon = single{Name: "daemon", Kind: "DaemonSet", Start: slowStart, OnePerWorker: true}
	// The third replica finds no Node.
	degraded = single{Name: "db", Kind: "StatefulSet", Setting: "replicas: 3", OnePerWorker: true}
)

// deploySolo starts solo and other Deployments on one Node. The test's end removes them.
func (c *cluster) deploySolo(node string, others ...single) {
	c.t.Helper()
	c.removeAtEnd("single")
	c.kubectl("cordon " + strings.Join(guests, " "))
	c.kubectl("uncordon " + node)
	c.applyTemplate("singles.yaml", append(others, solo))
	c.kubectl("rollout status deployments,daemonsets -l app=single --timeout=3m")
	c.kubectl("uncordon " + strings.Join(guests, " "))
	c.awaitAnswer(soloURL)
}

// keepSoloUp makes a change that moves solo. No request may fail, its Deployment must be unchanged, and nothing may be left behind.
func (c *cluster) keepSoloUp(change func()) {
	c.t.Helper()
	c.mustHaveNoFailure(c.askDeployment(solo.Name, soloURL, change))

	if got := c.kubectl("get deployment solo -o jsonpath={.metadata.generation}"); got != "1" {
		c.t.Errorf("solo has the generation %s; want 1", got)
	}
	if c.countReplacementPods(solo) == 0 {
		c.t.Error("solo was not moved")
	}
	c.kubectl("wait --for=delete --timeout=30s pods -l homelab/released")
	if taints := c.kubectl("get nodes -o jsonpath={.items[*].spec.taints}"); strings.Contains(taints, "homelab") {
		c.t.Errorf("the Nodes have the taints %s; want none of homelab", taints)
	}
}

// countReplacementPods returns how many replacement pods a Deployment has got.
func (c *cluster) countReplacementPods(s single) int {
	c.t.Helper()
	uid := c.kubectl("get replicasets -l name=" + s.Name + " -o jsonpath={.items[0].metadata.uid}")
	return len(strings.Fields(c.kubectl("get events -o name --field-selector=reason=SuccessfulCreate,involvedObject.uid="+uid))) - 1
}

// mustHaveBeenEvicted checks that a roll has moved Deployments once or twice, without releasing a pod.
func (c *cluster) mustHaveBeenEvicted(roll result, all ...single) {
	c.t.Helper()
	released := func(s single) bool { return strings.Contains(roll.stdout, `"release","default/`+s.Name+"-") }
	if !released(solo) {
		c.t.Error("the run does not show the release of solo")
	}

	for _, s := range all {
		moves := c.countReplacementPods(s)
		c.t.Logf("%s was moved %d times", s.Name, moves)
		if moves < 1 || moves > 2 {
			c.t.Errorf("%s was moved %d times; want once or twice", s.Name, moves)
		}
		if released(s) {
			c.t.Errorf("a pod of %s was released", s.Name)
		}
	}
}

// mustHaveAwaitedDaemon checks that slowDaemon was Ready on worker-1 before worker-2 was drained.
func (c *cluster) mustHaveAwaitedDaemon(roll result) {
	c.t.Helper()
	ready := c.kubectl(`get pods -l name=daemon --field-selector=spec.nodeName=worker-1,status.phase=Running ` +
		`-o jsonpath={.items[0].status.conditions[?(@.type=="Ready")].lastTransitionTime}`)
	drained := regexp.MustCompile(`"time":"([^"]+)".*"step":"drain/\w+/worker-2"`).FindStringSubmatch(roll.stdout)
	if drained == nil || ready == "" || drained[1] < ready {
		c.t.Errorf("the DaemonSet was Ready on worker-1 at %q; want that before the drain of worker-2: %q", ready, drained)
	}
}

func TestHostRebootFailsNoRequest(t *testing.T) {
	c := useCluster(t)
	c.deploy(application{Nodes: []string{"server-2", "worker-2"}, Start: 5 * time.Second})
	c.deploySolo("worker-2", single{Name: "with-budget", Budget: true})
	c.applyTemplate("singles.yaml", []single{degraded})
	c.kubectl("wait statefulset/db --timeout=2m --for=jsonpath={.status.readyReplicas}=2")
	boots := c.nodeInfo("bootID")

	c.keepSoloUp(func() {
		c.mustHaveNoFailure(c.askDuring(func() {
			c.hlctl(0, "hosts reboot pve2 --yes", "before the old pod stops: default/solo", "default/db (1 of 3 left)")
		}))
	})
	c.mustHaveChanged("bootID", boots, "worker-2", "server-2")
}

func TestPodMoveSurvivesAKilledAgent(t *testing.T) {
	c := useCluster(t)
	c.deploySolo("worker-1")

	c.keepSoloUp(func() {
		ended := make(chan result, 1)
		go func() { ended <- c.try("hlctl", "guests", "restart", "worker-1", "--yes") }()
		c.await("the release", func() error {
			if c.kubectl("get pods -l homelab/released -o name") == "" {
				return errors.New("no pod is released")
			}
			return nil
		})
		c.restartDaemons()
		t.Log(<-ended)

		c.await("the released pod in the status", func() error {
			if status := c.try("hlctl", "status"); !strings.Contains(status.stdout, "left over from a drain") {
				return errors.New(status.String())
			}
			return nil
		})
		c.hlctl(0, apply, "evicting pod default/solo-")
	})
	c.hlctl(0, apply, "nothing to do")
}

func TestPodMoveKeepsTheOldPodIfItsReplacementCrashes(t *testing.T) {
	c := useCluster(t)
	c.setTimeout("verify", 20*time.Second)
	c.deploySolo("worker-1")
	boots := c.nodeInfo("bootID")
	c.kubectl(`patch configmap single -p {"data":{"CRASH":"true"}}`)

	c.keepSoloUp(func() {
		c.hlctl(3, "guests restart worker-1 --yes", "default/solo has not recovered", "hlctl resume default/solo")
		c.hlctl(0, "status", "default/solo has not recovered", "left over from a drain")
		c.mustHaveNoCordon()

		c.kubectl(`patch configmap single -p {"data":{"CRASH":"false"}}`)
		c.kubectl("delete pods -l name=solo,pod-template-hash --now")
		c.hlctl(0, apply, "evicting pod default/solo-")
	})
	c.mustHaveChanged("bootID", boots)
}
