//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestRecreationKeepsUnwantedPodsOffAWorker(t *testing.T) {
	c := useCluster(t)
	c.mustKeepPodsOff("worker-2", func() { c.hlctl(0, "guests recreate worker-2 --yes") })
}

func TestRepairKeepsUnwantedPodsOffAWorker(t *testing.T) {
	c := useCluster(t)
	c.mustKeepPodsOff("worker-2", func() {
		c.must("hl-lab", "fault", labDir, "guest-crash", "worker-2")
		// The taints about its failure must not come back.
		c.kubectl(`wait node/worker-2 --timeout=3m --for=jsonpath={.spec.taints[?(@.effect=="NoExecute")].key}=node.kubernetes.io/unreachable`)
		c.hlctl(0, "guests recreate worker-2 --yes --destroy worker-2")
	})
}

// mustKeepPodsOff gives a Node a taint, labels and a cordon. They must outlast a recreation, and hold at every moment.
func (c *cluster) mustKeepPodsOff(node string, recreate func()) {
	c.t.Helper()
	c.t.Cleanup(func() { c.openNode(node) })
	c.kubectl("taint node " + node + " dedicated=database:NoSchedule")
	c.kubectl("label node " + node + " disk=fast node-role.kubernetes.io/database=")
	c.kubectl("cordon " + node)

	c.removeAtEnd("unwanted")
	began := c.podsVersion()
	c.applyTemplate("unwanted.yaml", node)
	marks := "get node " + node + ` -o jsonpath={.metadata.labels}{.spec.unschedulable}{.spec.taints[?(@.key=="dedicated")]}`
	before := c.kubectl(marks)
	machines := c.nodeInfo("machineID")

	recreate()
	c.mustHaveChanged("machineID", machines, node)
	if after := c.kubectl(marks); after != before {
		c.t.Errorf("%s had\n%s\nand has\n%s", node, before, after)
	}
	if pods := c.unwantedSince(began, node); len(pods) > 0 {
		c.t.Fatalf("%s got the pods %v", node, pods)
	}

	// Nothing else has kept them off.
	c.openNode(node)
	c.await("the three pods", func() error {
		if pods := c.unwantedSince(began, node); len(pods) != 3 {
			return fmt.Errorf("%s got %v", node, pods)
		}
		return nil
	})
	c.mustBeAtRest()
}

// openNode removes what mustKeepPodsOff has set.
func (c *cluster) openNode(node string) {
	c.t.Helper()
	c.try("kubectl", "taint", "node", node, "dedicated-") // it fails if the taint is gone
	c.kubectl("label node " + node + " disk- node-role.kubernetes.io/database-")
	c.kubectl("uncordon " + node)
}

const unwantedPods = "get --raw /api/v1/namespaces/default/pods?labelSelector=app=unwanted"

// podsVersion returns the present resourceVersion of the list of pods.
func (c *cluster) podsVersion() string {
	c.t.Helper()
	var list struct {
		Metadata struct{ ResourceVersion string }
	}
	if err := json.Unmarshal([]byte(c.kubectl(unwantedPods)), &list); err != nil {
		c.t.Fatal(err)
	}
	return list.Metadata.ResourceVersion
}

// unwantedSince returns the pods of unwanted.yaml that a Node got after a resourceVersion, also those that are gone again.
func (c *cluster) unwantedSince(version, node string) (pods []string) {
	c.t.Helper()
	history := c.kubectl(unwantedPods + "&watch=true&timeoutSeconds=3&resourceVersion=" + version + "&fieldSelector=spec.nodeName=" + node)
	for line := range strings.Lines(history) {
		var event struct {
			Type   string
			Object struct{ Metadata struct{ Name string } }
		}
		if err := json.Unmarshal([]byte(line), &event); err != nil {
			c.t.Fatalf("json.Unmarshal: %v\n%s", err, line)
		}
		if event.Type == "ERROR" {
			c.t.Fatalf("the history of pods reports an error: %s", line)
		}
		if event.Type == "ADDED" {
			pods = append(pods, event.Object.Metadata.Name)
		}
	}
	return pods
}
