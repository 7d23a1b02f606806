package controller

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/homeiac/homelab/controller/fleettest"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/test/expect"
)

// otherVersionAgent reports another version while outdated is set. Like a released agent, it accepts every call.
type otherVersionAgent struct {
	*fakeAgent
	outdated *atomic.Bool
}

func (a otherVersionAgent) Observe(ctx context.Context, req *agentv1.ObserveRequest) (*agentv1.ObserveResponse, error) {
	resp, err := a.fakeAgent.Observe(ctx, req)
	if err == nil && a.outdated.Load() {
		resp.Observation.AgentVersion = "0d5cb85f"
	}
	return resp, err
}

// newFleetWithOtherVersion returns three servers and a worker. The agent of pve3 has another version while outdated is set.
func newFleetWithOtherVersion(t *testing.T) (f *fakeFleet, c *testController, outdated *atomic.Bool) {
	t.Helper()
	outdated = new(atomic.Bool)
	f = newFleet(t, hostNames(4)...)
	f.wrap = func(a *fakeAgent) agentv1.AgentServiceServer { return otherVersionAgent{a, outdated} }
	f.stopAgent("pve3")
	f.startAgent("pve3")

	c = f.startController()
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)
	outdated.Store(true)
	return f, c, outdated
}

func TestHostWithAnotherVersionIsNotManaged(t *testing.T) {
	t.Parallel()
	f, c, outdated := newFleetWithOtherVersion(t)
	if got := c.problems(t); !slices.Contains(got, "versions-differ:pve3") {
		t.Errorf("problems = %v, want versions-differ:pve3", got)
	}

	agent := must(c.Agents.Client("pve3", c.AddressOf("pve3")))
	if _, err := agent.Orphans(t.Context(), &agentv1.OrphansRequest{}); !errors.Is(err, errdefs.ErrUnavailable) {
		t.Errorf("call to the agent: error = %v, want %v", err, errdefs.ErrUnavailable)
	}

	var server, worker *fakeVM
	f.withLock(func() {
		server = f.agents["pve3"].vms[203]
		worker = f.agents["pve4"].vms[204]
		f.powerOff(server)
		f.powerOff(worker)
	})
	o := c.apply(t.Context(), fleettest.Spec(4), "", true)
	expect.Contains(t, o.notes(), "host not managed until it is upgraded", "hlctl hosts upgrade pve3")
	f.withLock(func() {
		expect.Equal(t, "power of the unmanaged server", server.power, homelabv1.Power_POWER_STOPPED)
		expect.Equal(t, "power of the worker on another host", f.agents["pve4"].vms[204].power, homelabv1.Power_POWER_RUNNING)
	})

	outdated.Store(false)
	c.apply(t.Context(), fleettest.Spec(4), "", true).mustBeComplete(t)
	f.mustBeHealthy(4, 3)
}

func TestHostsThatWaitForTheirUpgradeRaiseNoProblem(t *testing.T) {
	t.Parallel()
	_, c, _ := newFleetWithOtherVersion(t)
	must(c.client.Pause(t.Context(), &controllerv1.PauseRequest{Reason: "hlctl hosts upgrade", KeepsGoals: true}))
	if got := c.problems(t); len(got) > 0 {
		t.Errorf("problems = %v, want none", got)
	}
}
