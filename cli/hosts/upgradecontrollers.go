package hosts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/sys/version"
)

// putControllersFirst makes the upgrade begin with each controller that has another version than hlctl. Otherwise that
// controller would not accept an upgraded agent. It returns an error if such a controller cannot be upgraded.
func (u *upgrade) putControllersFirst(ctx context.Context, live []*client.LiveController) error {
	var outdated []*client.LiveController
	for _, c := range live {
		if !version.Same(c.Version, version.String()) {
			outdated = append(outdated, c)
		}
	}

	if len(outdated) > 0 {
		if err := u.addHostsWithController(ctx, live); err != nil {
			return err
		}
	}
	for _, c := range outdated {
		if err := u.checkUpgradable(c); err != nil {
			return err
		}
	}

	slices.SortStableFunc(u.hosts, func(a, b *hostUpgrade) int { return cmp.Compare(a.turn(), b.turn()) })
	return nil
}

// turn orders the hosts. A controller that hlctl can reach comes first, because it verifies all other hosts.
func (h *hostUpgrade) turn() int {
	switch {
	case h.at != "":
		return 0
	case h.hasController():
		return 1
	}
	return 2
}

// addHostsWithController adds the hosts that have a controller, although they are disabled or were not named. It asks the hosts,
// because hlctl's configuration need not list every controller.
func (u *upgrade) addHostsWithController(ctx context.Context, live []*client.LiveController) error {
	for _, h := range u.others {
		if u.logIn(ctx, h) != nil {
			continue // checkUpgradable reports a controller that was not found
		}
		if !h.hasController() {
			_ = h.on.Close()
			h.on = nil
			continue
		}

		h.result = resultUntouched
		h.reason = ""
		if !slices.Contains(u.hosts, h) {
			u.hosts = append(u.hosts, h)
		}
		if err := u.planHost(ctx, h, live); err != nil {
			return fmt.Errorf("host %s: %w", h.name, err)
		}
	}

	u.others = slices.DeleteFunc(u.others, func(h *hostUpgrade) bool { return slices.Contains(u.hosts, h) })
	return ctx.Err()
}

// checkUpgradable returns an error unless the host of a controller was reached, and is not skipped.
func (u *upgrade) checkUpgradable(c *client.LiveController) error {
	why := "hlctl could not log in to a host that runs it; to set the address of that host: --ssh HOST=root@ADDRESS"
	for _, h := range u.hosts {
		switch {
		case !h.hasController() || h.on.Controller != c.Name:
		case h.result == resultSkipped:
			why = h.reason
		default:
			return nil
		}
	}
	return errdefs.Errorf(errdefs.ErrRefused, "nothing was done: controller %s at %s has version %s, and must be upgraded first\n  %s\n"+
		"  to upgrade it manually: hlctl pause; then install the package there with dpkg -i, and repeat this command", c.Name, c.IP(), c.Version, why)
}

// stopOtherControllers stops the controllers that wait for their upgrade, except the first. Controllers of two versions must
// not write to one store.
func (u *upgrade) stopOtherControllers(ctx context.Context) error {
	first := true
	for _, h := range u.hosts {
		if h.result != resultUntouched || !h.hasController() {
			continue
		}
		if first {
			first = false
			continue
		}
		if err := u.stopController(ctx, h); err != nil {
			return err
		}
	}
	return nil
}

func (u *upgrade) stopController(ctx context.Context, h *hostUpgrade) error {
	u.printLine("%s: stopping controller %s until it is upgraded", h.name, h.on.Controller)
	h.stopped = true // also after an error, because the result is then unknown
	if err := h.on.StopService(ctx, onhost.ControllerService); err != nil {
		return fmt.Errorf("host %s: stop controller %s: %w", h.name, h.on.Controller, err)
	}
	return nil
}

// hasNewController reports whether a controller runs with the new package.
func (u *upgrade) hasNewController() bool {
	return slices.ContainsFunc(u.hosts, func(h *hostUpgrade) bool {
		return h.hasController() && (h.result == resultUpgraded || h.result == resultUnchanged)
	})
}

// settleStoppedControllers starts the stopped controllers again if the upgrade has ended before any controller got the new
// version. Otherwise they stay stopped. It returns err, and adds the controllers that do not run.
func (u *upgrade) settleStoppedControllers(ctx context.Context, err error) error {
	for _, h := range u.hosts {
		if !h.stopped {
			continue
		}
		if u.hasNewController() {
			err = errors.Join(err, fmt.Errorf("  controller %s stays stopped until %s is upgraded: hlctl hosts upgrade", h.on.Controller, h.name))
			continue
		}
		if failed := h.on.StartServices(context.WithoutCancel(ctx), onhost.ControllerService); failed != nil {
			err = errors.Join(err, fmt.Errorf("  controller %s is still stopped: %w\n  on %s: systemctl start hl-controller", h.on.Controller, failed, h.name))
		}
	}
	return err
}
