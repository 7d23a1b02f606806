package controller

import (
	"strings"
	"testing"
	"time"

	controllerv1 "github.com/homeiac/homelab/gen/homelab/controller/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// withRouter returns a fleet whose first two hosts need a reboot, and somebody's VM on pve1.
func withRouter(t *testing.T) (*fakeFleet, *testController, *fakeVM) {
	f, c := newUpdatableFleet(t, webSpec())
	router := &fakeVM{name: "router", id: &homelabv1.Identity{Vmid: 151}, power: homelabv1.Power_POWER_RUNNING, hw: &homelabv1.Hardware{Onboot: true}}
	f.withLock(func() { f.agents["pve1"].vms[151] = router })
	f.offerKernel("pve1", "pve2")
	return f, c, router
}

func TestHostRebootWaitsForRouterOfAnotherHost(t *testing.T) {
	t.Parallel()
	for name, fix := range map[string]func(*fakeVM, *controllerv1.Operation){
		"it is started":    func(vm *fakeVM, _ *controllerv1.Operation) { vm.power = homelabv1.Power_POWER_RUNNING },
		"a person insists": func(_ *fakeVM, op *controllerv1.Operation) { op.Despite = []string{"151"} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, c, router := withRouter(t)
			f.withLock(func() { router.broken = true })

			for _, says := range []string{"Proxmox has not started VM 151 (router)", "not running since pve1 went down: VM 151 (router)"} {
				c.sendApply(t.Context(), updateOfAll())
				if said := c.describeLastRun(t); !strings.Contains(said, says) {
					t.Fatalf("output = %q, want it to contain %q", said, says)
				}
				if got := f.rebootedHosts(); len(got) != 1 {
					t.Fatalf("rebooted = %v, want one", got)
				}
				c.kill()
				c = f.startController()
			}

			req := updateOfAll()
			f.withLock(func() { fix(router, req.GetOperation()) })
			c.sendApply(t.Context(), req)
			f.mustBeOutdated()

			f.withLock(func() { f.powerOff(router) }) // that is its owner's business now
			f.offerKernel("pve3")
			c.sendApply(t.Context(), updateOfAll())
			f.mustBeOutdated()
		})
	}
}

func TestNextHostWaitsForAStartDelay(t *testing.T) {
	t.Parallel()
	f, c, router := withRouter(t)
	f.withLock(func() {
		f.reportsHardware = true
		router.hw.Startup = &homelabv1.Startup{UpSeconds: 600}
	})
	f.stepHook = func(_, _ string, s *homelabv1.Step) {
		f.withLock(func() {
			if ran := f.clock.now().Sub(router.started); s.GetId() == "reboot/pve2" && ran < 10*time.Minute {
				t.Errorf("the router has run for only %v", ran)
			}
		})
	}
	c.sendApply(t.Context(), updateOfAll())
	f.mustBeOutdated()
}

func TestOverrideDoesNotCoverVMThatRanWhenTheCommandBegan(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"local", "151"} {
		f, c, router := withRouter(t)
		f.withLock(func() {
			router.name = "local" // like a storage
			router.broken = true
		})
		c.problems(t)
		req := updateOfAll()
		req.Operation.Despite = []string{name}
		if o := c.sendApply(t.Context(), req); len(f.rebootedHosts()) != 1 {
			t.Errorf("--despite %s rebooted %v (%v); want only pve1", name, f.rebootedHosts(), o.err)
		}

		req.Operation.Despite = []string{"local"}
		if c.sendApply(t.Context(), req); len(f.rebootedHosts()) != 1 {
			t.Errorf("a second command rebooted %v; want only pve1", f.rebootedHosts())
		}
	}
}
