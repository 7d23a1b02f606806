//go:build kubernetes

package kubernetes

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// slowStart is longer than the Spec's soak.
const slowStart = 30 * time.Second

// The Nodes on which two replicas begin.
var (
	apart    = []string{"worker-1", "worker-2"}
	together = []string{"worker-1", "worker-1"}
)

// rollWithoutFailure runs hlctl. No request may fail, a field of nodeInfo must change on exactly the given Nodes, and
// nothing may be left to do.
func (c *cluster) rollWithoutFailure(line, field string, nodes []string) (roll result) {
	c.t.Helper()
	before := c.nodeInfo(field)
	seen := c.askDuring(func() { roll = c.hlctl(0, line) })
	c.mustHaveNoFailure(seen)
	c.mustHaveChanged(field, before, nodes...)
	c.mustHaveNoCordon()
	c.hlctl(0, apply, "nothing to do")
	return roll
}

func (c *cluster) mustHaveNoFailure(seen traffic) {
	c.t.Helper()
	c.t.Logf("%d of %d requests failed, in %.0f s", len(seen.failures), seen.requests, seen.took.Seconds())
	if n := len(seen.failures); n > 0 {
		c.t.Errorf("the first failures, and the last:\n%s%s", strings.Join(seen.failures[:min(n-1, 10)], ""), seen.failures[n-1])
	}
}

// mustHaveChanged checks that a field of nodeInfo has changed on these Nodes, and on no other.
func (c *cluster) mustHaveChanged(field string, before map[string]string, nodes ...string) {
	c.t.Helper()
	after := c.nodeInfo(field)
	for _, node := range guests {
		if changed := after[node] != before[node]; changed != slices.Contains(nodes, node) {
			c.t.Errorf("the %s of %s was %q, and is %q; want a change on %v", field, node, before[node], after[node], nodes)
		}
	}
}

func (c *cluster) mustHaveNoCordon() {
	c.t.Helper()
	if cordoned := c.kubectl("get nodes --field-selector=spec.unschedulable=true -o name"); cordoned != "" {
		c.t.Errorf("still cordoned: %s", cordoned)
	}
}

// otherValue returns the one of two values that is not the present one, so that a test also changes a kept cluster.
func otherValue(present, a, b string) string {
	if present == a {
		return b
	}
	return a
}

func TestUpdateWithoutABudgetFailsNoRequest(t *testing.T) {
	c := useCluster(t)
	c.deploy(application{Nodes: apart, Start: slowStart})
	c.deploySolo("worker-1", withClaim, recreated, slowDaemon)
	c.script("publish.sh")

	var roll result
	c.keepSoloUp(func() { roll = c.rollWithoutFailure("update --yes -o json", "bootID", guests) })
	c.mustHaveBeenEvicted(roll, withClaim, recreated)
	c.mustHaveAwaitedDaemon(roll)
}

func TestUpdateWithABudgetFailsNoRequest(t *testing.T) {
	c := useCluster(t)
	c.deploy(application{Nodes: together, Start: slowStart, Budget: true})
	c.script("publish.sh")
	c.rollWithoutFailure("update --yes", "bootID", guests)
}

func TestRollingChangeOfMemoryFailsNoRequest(t *testing.T) {
	c := useCluster(t)
	c.deploy(application{Nodes: together, Start: slowStart})
	c.set("memory", otherValue(c.setting("memory"), "4GiB", "3GiB"))
	c.rollWithoutFailure(apply, "bootID", guests)
}

func TestRollingRecreationFailsNoRequest(t *testing.T) {
	c := useCluster(t)
	c.deploy(application{Nodes: apart, Start: slowStart})
	c.set("final_message", otherValue(c.setting("final_message"), "up", "running"))
	c.hlctl(0, apply)
	c.rollWithoutFailure("guests recreate --outdated --yes", "machineID", guests)
}

func TestRollingUpgradeFailsNoRequest(t *testing.T) {
	c := useCluster(t)
	c.deploy(application{Nodes: []string{"server-1", "server-2"}, Start: slowStart})
	line := c.prepareUpgrade()
	c.deploySolo("server-1", databaseOn("server-1"))
	c.awaitAnswer(databaseURL)
	const getContainer = "get pods -l name=database -o jsonpath={.items[*].status.containerStatuses[*].containerID}"
	container := c.kubectl(getContainer)

	c.mustHaveNoFailure(c.askDeployment("database", databaseURL, func() {
		c.keepSoloUp(func() { c.rollWithoutFailure(line, "kubeletVersion", guests) })
	}))
	if got := c.kubectl(getContainer); got != container {
		t.Errorf("the database has the container %s; want %s as before", got, container)
	}
}

// prepareUpgrade publishes the other patch release, and returns the command that installs it.
func (c *cluster) prepareUpgrade() string {
	version := otherValue(c.setting("version"), oldVersion, newVersion)
	c.script("release.sh", version)
	c.set("version", version)
	line := "k3s upgrade --yes " + version
	if version == oldVersion {
		line += " --back"
	}
	return line
}
