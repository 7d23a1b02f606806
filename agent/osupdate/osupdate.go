// Package osupdate updates the packages of this host and its guests, and reboots the host. A package manager runs in a
// systemd unit on its machine, because an interrupted dpkg leaves that broken; the steps only start and watch it.
// Package packages has the scripts. The controller decides when a machine is drained and rebooted.
package osupdate

import (
	"context"
	"time"

	"github.com/homeiac/homelab/agent/guest"
	"github.com/homeiac/homelab/agent/health"
	"github.com/homeiac/homelab/agent/host"
	"github.com/homeiac/homelab/agent/step"
	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// Updater updates and reboots this host and its guests.
type Updater struct {
	name   string // the host's
	host   *host.Host
	health *health.Watcher
	guests *guest.Finder
	now    func() time.Time
	cache  cache
	due    chan *machine // for Watch
}

// New returns an Updater for the named host. Observations have no packages unless Watch runs.
func New(name string, h *host.Host, watcher *health.Watcher, guests *guest.Finder, now func() time.Time) *Updater {
	return &Updater{name: name, host: h, health: watcher, guests: guests, now: now, due: make(chan *machine, 256)}
}

// Handlers returns the handler for each action.
func (u *Updater) Handlers() map[homelabv1.Action]step.Handler {
	type work func(context.Context, *machine, *homelabv1.Packages, step.Emit) (*agentv1.StepResult, error)
	on := func(open func(*homelabv1.GuestWant) *machine, do work) step.Handler {
		return func(ctx context.Context, req *agentv1.RunRequest, e step.Emit) (*agentv1.StepResult, error) {
			m := open(req.GetWant())
			defer m.shell.close()
			defer u.cache.suspendReadings(m.key)()
			return do(ctx, m, req.GetStep().GetPackages(), e)
		}
	}
	thisHost := func(*homelabv1.GuestWant) *machine { return u.hostMachine() }

	return map[homelabv1.Action]step.Handler{
		homelabv1.Action_ACTION_DOWNLOAD:      on(u.guestMachine, u.download),
		homelabv1.Action_ACTION_INSTALL:       on(u.guestMachine, u.install),
		homelabv1.Action_ACTION_HOST_DOWNLOAD: on(thisHost, u.download),
		homelabv1.Action_ACTION_HOST_INSTALL:  on(thisHost, u.install),
		homelabv1.Action_ACTION_REBOOT:        u.reboot,

		homelabv1.Action_ACTION_REMOVE_KERNELS:      on(u.guestMachine, u.removeKernels),
		homelabv1.Action_ACTION_HOST_REMOVE_KERNELS: on(thisHost, u.removeKernels),
	}
}
