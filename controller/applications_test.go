package controller

import (
	"testing"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/test/expect"
)

func TestStatusReadsTheApplicationsAfterARunAndAfterAChangeOfANode(t *testing.T) {
	t.Parallel()
	f, c, _ := withShop(t, 3, "", func(*fakePods) {})
	setReady := func(n int32) {
		f.changeApps(func(apps *fakePods) {
			apps.applications = []*homelabv1.Application{{Name: "home/shop", Wanted: 3, Ready: n}}
		})
	}
	readyInStatus := func() (n int32) {
		for _, a := range must(c.watcher.Status(t.Context(), rpc.ProbeGuests)).GetCluster().GetApplications() {
			n += a.GetReady()
		}
		return n
	}

	setReady(3)
	expect.Equal(t, "Ready pods at first", readyInStatus(), 3)

	setReady(2)
	c.runOperation(t, opRestart, "k3s-1").mustBeComplete(t)
	expect.Equal(t, "Ready pods after a run", readyInStatus(), 2)

	setReady(1)
	f.mu.Lock()
	f.Nodes["k3s-2"].Cordoned = true
	f.mu.Unlock()
	expect.Equal(t, "Ready pods after a cordon", readyInStatus(), 1)
}

func TestStatusReadsTheApplicationsDuringARun(t *testing.T) {
	t.Parallel()
	f, c, _ := withShop(t, 3, "", func(*fakePods) {})
	var during []*homelabv1.Application
	f.beforeFirstStep(homelabv1.Action_ACTION_START, func() {
		f.changeApps(func(apps *fakePods) {
			apps.applications = []*homelabv1.Application{{Name: "home/crashed", Wanted: 1}}
		})
		during = must(c.watcher.Status(t.Context(), rpc.ProbeGuests)).GetCluster().GetApplications()
	})

	c.runOperation(t, opRestart, "k3s-1").mustBeComplete(t)
	expect.Equal(t, "applications during the run", len(during), 1)
}
