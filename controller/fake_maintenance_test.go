package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

const (
	firstKernel = "6.14.5-1-pve"
	newKernel   = "6.14.8-2-pve"
)

// The errors of a powered-off host for a step and for a query. gRPC would retry a query after ErrUnavailable, in real time.
var (
	errHostOff  = errdefs.Errorf(errdefs.ErrUnavailable, "no route to host")
	errNoAnswer = errors.New("no route to host")
)

// fakeClock is the clock of the controller and of all hosts. The planner refuses a host whose clock differs.
type fakeClock struct{ ahead atomic.Int64 }

func (c *fakeClock) now() time.Time          { return time.Now().Add(time.Duration(c.ahead.Load())) }
func (c *fakeClock) advance(d time.Duration) { c.ahead.Add(int64(d)) }

// fakeSystem is the operating system of a host or a guest.
type fakeSystem struct {
	offered        string   // a kernel that is not installed yet
	installed      string   // a kernel that does not run yet
	removals       []string // what the update removes
	unfinished     bool
	unreadable     bool   // its package manager does not answer
	running        string // empty: firstKernel
	boots          int
	pinned         bool
	rebootRequired bool // as after an update of dbus
	unneeded       []string
	obstacle       string
	busy           string // why a host cannot reboot
}

func (s *fakeSystem) bootID() string { return fmt.Sprint("boot-", s.boots) }

func (s *fakeSystem) boot() {
	s.boots++
	s.running = cmp.Or(s.installed, s.running)
	s.installed = ""
}

func (s *fakeSystem) install() {
	if s.offered != "" && !s.pinned {
		s.installed = s.offered
	}
	s.offered = ""
	s.removals = nil
	s.unfinished = false
}

func (s *fakeSystem) upToDate() bool { return s.offered == "" && s.installed == "" && !s.unfinished }

func (s *fakeSystem) observedPackages(now time.Time) *homelabv1.Packages {
	if s.unreadable {
		return unknownPackages()
	}
	p := &homelabv1.Packages{Known: yesFact(), Manager: "apt", Kernel: s.offered, Removals: s.removals, Unfinished: s.unfinished, At: timestamppb.New(now)}
	p.RunningKernel = cmp.Or(s.running, firstKernel)
	p.NextKernel = s.installed
	p.KernelPinned = s.pinned
	p.UnneededKernels = s.unneeded
	p.BootObstacle = s.obstacle
	if s.rebootRequired {
		p.RebootNeeded = "an update of dbus takes effect at the next boot"
	}
	if s.offered != "" {
		p.Updates = 1
	}
	if s.installed != "" {
		p.RebootNeeded = "kernel " + s.installed + " is installed, and an older one runs"
	}
	return p
}

func (s *fakeSystem) inspectedPackages(now time.Time) *homelabv1.Packages {
	p := s.observedPackages(now)
	if s.offered != "" {
		p.Names = []string{"linux-image-" + s.offered}
		p.Versions = []string{"linux-image-" + s.offered + "=1"}
	}
	return p
}

func unknownPackages() *homelabv1.Packages {
	return &homelabv1.Packages{Known: &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_UNKNOWN, Reason: "it does not answer"}}
}

// Inspect implements the agent's service.
func (a *fakeAgent) Inspect(_ context.Context, req *agentv1.InspectRequest) (*agentv1.InspectResponse, error) {
	f := a.f
	if f.whileInspecting != nil {
		f.whileInspecting()
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if a.off || f.inspectionsFail {
		return nil, errNoAnswer
	}

	resp := &agentv1.InspectResponse{Guests: map[string]*homelabv1.Packages{}}
	for _, want := range req.GetGuests() {
		found := unknownPackages()
		if vm := a.vms[want.GetIdentity().GetVmid()]; vm != nil && vm.booted {
			found = vm.system.inspectedPackages(f.clock.now())
		}
		resp.Guests[want.GetIdentity().GetGuest()] = found
	}
	if !req.GetHost() {
		return resp, nil
	}

	resp.Host = &homelabv1.HostInspection{Busy: a.system.busy}
	if req.GetHostPackages() {
		resp.Host.Packages = a.system.inspectedPackages(f.clock.now())
	}
	if a.system.unfinished {
		resp.Host.Busy = "an installation of packages on it is unfinished"
	}
	return resp, nil
}

// executeMaintenanceStep does the steps that update or reboot a machine. known is false for others. The fleet's mutex is held.
func (a *fakeAgent) executeMaintenanceStep(req *agentv1.RunRequest, result *agentv1.StepResult, change func(string, ...string)) (known bool, err error) {
	install := func(s *fakeSystem) {
		change("apt-get", "dist-upgrade")
		s.install()
		result.Learned.RebootNeeded = s.observedPackages(a.f.clock.now()).GetRebootNeeded()
	}

	switch s := req.GetStep(); s.GetAction() {
	case homelabv1.Action_ACTION_DOWNLOAD, homelabv1.Action_ACTION_HOST_DOWNLOAD:
	case homelabv1.Action_ACTION_REMOVE_KERNELS, homelabv1.Action_ACTION_HOST_REMOVE_KERNELS:
	case homelabv1.Action_ACTION_HOST_INSTALL:
		install(&a.system)
	case homelabv1.Action_ACTION_INSTALL:
		vm := a.vms[req.GetWant().GetIdentity().GetVmid()]
		if vm == nil || !vm.booted {
			return true, errdefs.Errorf(errdefs.ErrUnavailable, "%s does not answer", s.GetGuest())
		}
		install(&vm.system)
	case homelabv1.Action_ACTION_REBOOT:
		if s.GetBootId() != a.system.bootID() {
			return true, nil
		}

		change("systemctl", "reboot")
		a.f.reboots = append(a.f.reboots, a.Name)
		a.switchOff()
		if !a.staysOff {
			a.switchOn()
		}
	default:
		return false, nil
	}
	return true, nil
}

// switchOff takes the host down with its VMs. The fleet's mutex is held.
func (a *fakeAgent) switchOff() {
	a.off = true
	for _, vm := range a.vms {
		a.f.powerOff(vm)
	}
}

// switchOn boots the host, and its VMs with onboot. The fleet's mutex is held.
func (a *fakeAgent) switchOn() {
	a.off = false
	a.staysOff = false
	a.system.boot()
	for _, vm := range a.vms {
		if !vm.hw.GetOnboot() || vm.broken {
			continue
		}
		vm.power = homelabv1.Power_POWER_RUNNING
		vm.started = a.f.clock.now()
		vm.booted = true
		vm.system.boot()
		a.f.SetResponding(vm.k3s, true)
	}
}

// withLock calls do with the fleet's mutex held.
func (f *fakeFleet) withLock(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

// offerKernel gives the hosts and guests with these names an update.
func (f *fakeFleet) offerKernel(names ...string) {
	f.eachSystem(func(name string, s *fakeSystem) {
		if slices.Contains(names, name) {
			s.offered = newKernel
		}
	})
}

// outdatedMachines returns the machines that have not installed their updates, or do not run them.
func (f *fakeFleet) outdatedMachines() (names []string) {
	f.eachSystem(func(name string, s *fakeSystem) {
		if !s.upToDate() {
			names = append(names, name)
		}
	})
	slices.Sort(names)
	return names
}

func (f *fakeFleet) eachSystem(do func(name string, s *fakeSystem)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, a := range f.agents {
		do(a.Name, &a.system)
		for _, vm := range a.vms {
			do(vm.name, &vm.system)
		}
	}
}

// rebootedHosts returns the hosts that steps have rebooted, in that order.
func (f *fakeFleet) rebootedHosts() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.reboots)
}

// awaitSteps waits for the steps that have outlived their controller.
func (f *fakeFleet) awaitSteps() {
	waitUntil(f.T, "the end of all steps", func() bool {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, a := range f.agents {
			if len(a.inFlight) > 0 {
				return false
			}
		}
		return true
	})
}
