//go:build kubernetes

package kubernetes

import (
	"maps"
	"testing"
)

func TestApplyBuildsAClusterAndThenChangesNothing(t *testing.T) {
	if siteHas("kubeconfig") && !siteHas(foreignMark) {
		t.Skip("it needs empty containers, and the site has a cluster")
	}

	c := useCluster(t)
	c.kubectl("wait --for=condition=Ready --timeout=0 nodes --all")
	boots := c.nodeInfo("bootID")
	if len(boots) != len(guests) {
		t.Fatalf("the Nodes are %v; want %v", boots, guests)
	}
	c.deploy(application{Nodes: []string{"server-1", "worker-1"}})

	second := c.summaryOf(c.hlctl(0, apply+" -o json"))
	if second.Done != 0 {
		t.Errorf("second.Done = %v, want 0", second.Done)
	}
	if second.MutatingCalls != 0 {
		t.Errorf("second.MutatingCalls = %v, want 0", second.MutatingCalls)
	}
	if second.Unchanged != len(guests) {
		t.Errorf("second.Unchanged = %v, want %v", second.Unchanged, len(guests))
	}
	if now := c.nodeInfo("bootID"); !maps.Equal(now, boots) {
		t.Errorf("the boots were %v, and are %v", boots, now)
	}
}
