//go:build kubernetes

package kubernetes

import (
	"errors"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// setTimeout applies another value of a timeout, until the end of the test.
func (c *cluster) setTimeout(key string, limit time.Duration) {
	c.t.Helper()
	usual := c.setting(key)
	c.t.Cleanup(func() {
		c.set(key, usual)
		c.hlctl(0, apply)
	})
	c.set(key, limit.String())
	c.hlctl(0, apply)
}

func TestDrainBlockedByABudgetStopsARecreationButNoRestart(t *testing.T) {
	c := useCluster(t)
	c.setTimeout("drain", 10*time.Second)
	c.deploy(application{Nodes: []string{"worker-1"}, Allowed: []string{"worker-1"}, Budget: true})
	boots := c.nodeInfo("bootID")
	machines := c.nodeInfo("machineID")

	// Without --yes and a terminal, it only shows the plan.
	c.hlctl(1, "guests restart worker-1", "default/web-budget", "because no other node can run them: default/web")

	c.hlctl(3, "guests recreate worker-1 --yes", "default/web-budget", "--ignore-budgets worker-1")
	c.mustHaveChanged("bootID", boots)
	c.mustHaveNoCordon()

	want := []override{{Guest: "worker-1", Pods: []string{"default/" + c.pods("metadata.name")[0]}, Budgets: []string{"default/web-budget"}}}
	restart := c.summaryOf(c.hlctl(0, "guests restart worker-1 --yes -o json"))
	if diff := cmp.Diff(want, restart.Overrides); diff != "" {
		t.Errorf("the overrides (-want +got):\n%s", diff)
	}
	c.mustHaveChanged("bootID", boots, "worker-1")

	c.hlctl(0, "guests recreate worker-1 --yes --ignore-budgets worker-1", "worker-1: overrode PodDisruptionBudget default/web-budget")
	c.mustHaveChanged("machineID", machines, "worker-1")
}

func TestDrainStopsTheRolloutIfAReplacementCrashes(t *testing.T) {
	const restart, problem = "guests restart worker-1 worker-2 --yes", "workload-not-back"
	c := useCluster(t)
	c.setTimeout("verify", 20*time.Second)
	c.deploy(application{Nodes: apart})
	boots := c.nodeInfo("bootID")
	c.kubectl(`patch configmap web -p {"data":{"CRASH":"true"}}`)

	seen := c.askDuring(func() {
		stopped := c.hlctl(3, restart, "default/web has not recovered", "hlctl resume default/web")
		// The kubelet reports the two in turns.
		if !regexp.MustCompile(`CrashLoopBackOff|Error: exit code 1`).MatchString(stopped.stdout + stopped.stderr) {
			t.Error("the run does not give Kubernetes's reason")
		}
		c.mustHaveChanged("bootID", boots, "worker-1")
		c.mustHaveNoCordon()
		c.hlctl(0, "status", "default/web has not recovered")
		status := c.must("hlctl", "status", "-o", "json")
		if !strings.Contains(status, problem) {
			t.Errorf("status = %q, want it to contain %q", status, problem)
		}
		if strings.Contains(status, `"unwell"`) {
			t.Errorf("status = %q, want it not to contain %q", status, `"unwell"`)
		}
		c.kubectl(`patch configmap web -p {"data":{"CRASH":"false"}}`)
	})
	c.mustHaveNoFailure(seen)

	c.await("the end of the problem", func() error {
		if status := c.must("hlctl", "status", "-o", "json"); strings.Contains(status, problem) {
			return errors.New(status)
		}
		return nil
	})
	c.hlctl(0, "guests restart worker-2 --yes")
	c.mustHaveChanged("bootID", boots, "worker-1", "worker-2")
}

// timeouts.drain and the guest's shutdown together would give this pod only 85 s.
func TestDrainWaitsForAGracePeriodOf90Seconds(t *testing.T) {
	c := useCluster(t)
	c.deploy(application{Nodes: []string{"worker-1"}, End: 90 * time.Second})
	pod := c.pods("metadata.name")[0]
	boots := c.nodeInfo("bootID")

	restart := c.hlctl(0, "guests restart worker-1 --yes", "default/web has one Ready replica")
	if strings.Contains(restart.stdout, "continued although") {
		t.Error("the summary names an override")
	}
	c.mustHaveChanged("bootID", boots, "worker-1")
	if r := c.inGuest("worker-1", "ls /var/lib/ended/"+pod); r.exit != 0 {
		t.Errorf("the pod has not ended by itself:\n%s", r)
	}
}
