package controller

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// watchedAgent is an agent that calls a function before each observation.
type watchedAgent struct {
	*fakeAgent
	beforeObserve func(*agentv1.ObserveRequest)
}

func (a watchedAgent) Observe(ctx context.Context, req *agentv1.ObserveRequest) (*agentv1.ObserveResponse, error) {
	a.beforeObserve(req)
	return a.fakeAgent.Observe(ctx, req)
}

// watchSecondHost calls beforeObserve before each observation of pve2.
func (f *fakeFleet) watchSecondHost(beforeObserve func(*agentv1.ObserveRequest)) {
	f.stopAgent("pve2")
	f.wrap = func(a *fakeAgent) agentv1.AgentServiceServer { return watchedAgent{a, beforeObserve} }
	f.startAgent("pve2")
}

func failStartOfFirstServer(s *homelabv1.Step) error {
	if s.GetId() == "start/pve1/k3s-1" {
		return errdefs.Errorf(errdefs.ErrRefused, "the VM does not start")
	}
	return nil
}

func TestFirstServerWaitsForNoProbeOfAnotherNewGuest(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	var probes atomic.Int64
	f.watchSecondHost(func(req *agentv1.ObserveRequest) { probes.Add(int64(len(req.GetLooks()))) })
	c := f.startController()

	var secondStarted sync.WaitGroup
	secondStarted.Add(1)
	var probesBeforeInit atomic.Int64
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		switch when + " " + s.GetId() {
		case "after start/pve2/k3s-2":
			secondStarted.Done()
		case "before boot/pve1/k3s-1":
			secondStarted.Wait()
			probes.Store(0)
		case "before init/pve1/k3s-1":
			probesBeforeInit.Store(probes.Load())
		}
	}

	c.apply(t.Context(), fleettest.Spec(3), "", true).mustComplete(t)
	expect.Equal(t, "probes of k3s-2 before the cluster was created", probesBeforeInit.Load(), 0)
	expect.Equal(t, "k3s-2 was probed afterwards", probes.Load() > 0, true)
}

func TestServerThatIsCreatedDuringTheCheckDoesNotBlockTheCluster(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	var firstBooted atomic.Bool
	checking := make(chan struct{})
	beginCheck := sync.OnceFunc(func() { close(checking) })
	secondStarted := make(chan struct{})
	f.watchSecondHost(func(*agentv1.ObserveRequest) {
		if firstBooted.Load() {
			beginCheck()
			<-secondStarted
		}
	})
	c := f.startController()

	// pve1 gets the image first, so that it does not wait for the fetch that is held on pve2.
	f.fail = failStartOfFirstServer
	c.apply(t.Context(), fleettest.Spec(1), "", true).mustRun(t)
	f.fail = nil

	fetched := make(chan struct{})
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		switch when + " " + s.GetId() {
		case "after boot/pve1/k3s-1":
			<-fetched
			firstBooted.Store(true)
		case "after fetch/pve2/noble":
			close(fetched)
			<-checking
		case "after start/pve2/k3s-2":
			close(secondStarted)
		}
	}

	c.apply(t.Context(), fleettest.Spec(3), "", true).mustComplete(t)
	f.mustBeHealthy(3, 3)
}

func TestClusterIsNotCreatedIfAnExistingServerGetsK3sDuringTheRun(t *testing.T) {
	t.Parallel()
	f := newFleet(t, hostNames(3)...)
	f.fail = failStartOfFirstServer
	c := f.startController()
	c.apply(t.Context(), fleettest.Spec(3), "", true).mustRun(t)

	f.fail = nil
	f.stepHook = func(when, _ string, s *homelabv1.Step) {
		if when != "after" || s.GetId() != "boot/pve1/k3s-1" {
			return
		}

		f.mu.Lock()
		defer f.mu.Unlock()
		for _, vm := range f.agents["pve2"].vms {
			vm.k3s = vm.name
			f.Members[vm.name] = &homelabv1.EtcdMember{}
		}
	}

	o := c.apply(t.Context(), fleettest.Spec(3), "", true)
	expect.Contains(t, o.failures(), "the cluster was not created", "k3s was found on k3s-2")
	expect.Equal(t, "the cluster was created", slices.Contains(f.steps, "init/pve1/k3s-1"), false)
}
