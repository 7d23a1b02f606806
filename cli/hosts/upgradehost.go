package hosts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homeiac/homelab/cli/client"
	"github.com/homeiac/homelab/cli/onhost"
	"github.com/homeiac/homelab/cli/terminal"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/link/rpc"
	"github.com/homeiac/homelab/internal/present/problem"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/sys/wait"
	"github.com/homeiac/homelab/internal/text/human"
)

// upgradeHost installs the new package on one host, and rolls back if it does not work. It is not interrupted, but
// each of its phases has a timeout. After an error, no further host is touched.
func (u *upgrade) upgradeHost(ctx context.Context, h *hostUpgrade) error {
	if err := u.pause.checkStillPaused(ctx); err != nil {
		return err
	}

	u.printLine("%s: %s -> %s", h.name, h.on.Installed, u.pkg.Version)
	if err := h.on.PutPackage(ctx, u.pkg); err != nil {
		h.result = resultFailed
		h.reason = err.Error()
		return fmt.Errorf("host %s: nothing was changed on it: %w", h.name, err)
	}

	began := u.env.Now()
	if err := u.installPackage(ctx, h, onhost.PackagePath(u.pkg.Version)); err != nil {
		now, broken, probeErr := h.on.Root.InstalledPackage(ctx)
		intact := probeErr == nil && !broken
		if intact && now == h.on.Installed && now != u.pkg.Version {
			h.result = resultFailed
			h.reason = err.Error()
			return fmt.Errorf("host %s: the new package could not be installed, so the host still has %s: %w", h.name, now, err)
		}
		return u.rollBack(ctx, h, err.Error())
	}
	h.stopped = false // awaitReady starts the controller
	if why := u.awaitReady(ctx, h); why != "" {
		return u.rollBack(ctx, h, why)
	}

	h.result = resultUpgraded
	u.printLine("  online with the new version after %s", terminal.FormatCompactDuration(u.env.Now().Sub(began)))
	if err := h.on.PrunePackages(ctx, u.pkg.Version, h.on.Installed); err != nil {
		u.printLine("  old packages could not be removed from %s: %v", onhost.PackageFolder, err)
	}
	return nil
}

// installPackage has dpkg install a package that is on the host. If the connection is lost, dpkg continues, so installPackage
// connects again.
func (u *upgrade) installPackage(ctx context.Context, h *hostUpgrade, file string) error {
	_, err := h.on.Dpkg(ctx, "--install", file)
	if !onhost.IsConnectionError(err) {
		return err
	}
	u.printLine("  %v; connecting again", err)
	if again := h.on.Reconnect(ctx); again != nil {
		return fmt.Errorf("%w; second attempt: %w", err, again)
	}
	_, err = h.on.Dpkg(ctx, "--install", file) // installing the same package twice is harmless
	return err
}

// awaitReady waits until a host is online with the installed version for several checks in a row. It returns why
// the host is not, or "".
func (u *upgrade) awaitReady(ctx context.Context, h *hostUpgrade) string {
	program, err := h.on.InstalledVersion(ctx)
	if err != nil {
		return err.Error()
	}
	services := h.on.Services
	if h.stopped {
		services = []string{onhost.AgentService}
	}
	if err := h.on.StartServices(ctx, services...); err != nil {
		return err.Error()
	}

	var why string
	well := 0
	ready := wait.Until(ctx, u.wait.poll, u.wait.timeout, func() bool {
		// Each check has its own timeout, because a check that is cut off reports only that.
		probeCtx, cancel := context.WithTimeout(ctx, onhost.QueryTimeout)
		why = u.whyNotReady(probeCtx, h, program)
		cancel()

		well++
		if why != "" {
			well = 0
		}
		return well == u.wait.probes
	})

	if ready {
		return ""
	}
	return fmt.Sprintf("the host was not ready within %.0f s: %s", u.wait.timeout.Seconds(), cmp.Or(why, "it came online too late to be verified"))
}

// whyNotReady returns why a host does not run a version, as the controllers see it now, or "".
func (u *upgrade) whyNotReady(ctx context.Context, h *hostUpgrade, program string) string {
	if why := u.whyControllerNotReady(ctx, h, program); why != "" {
		return why
	}
	status, err := u.env.FrozenStatus(ctx, rpc.ObserveHosts)
	if err != nil {
		return human.FirstLine(err.Error())
	}

	i := slices.IndexFunc(status.GetHosts(), func(s *homelabv1.HostStatus) bool { return s.GetName() == h.name })
	if i < 0 {
		return "the controller knows no host with that name"
	}
	now := status.GetHosts()[i]
	if rollsBack := h.result == resultFailed; now.GetOtherVersion() && !rollsBack {
		return fmt.Sprintf("the host agent has version %s, but the controller has %s", now.GetVersion(), status.GetVersion())
	}
	return h.whyAgentNotReady(now, program)
}

// whyAgentNotReady returns why the host's agent does not answer with a version, or "". The agent may be degraded unless it was
// online before, because the cause is then its host, such as a missing Proxmox quorum.
func (h *hostUpgrade) whyAgentNotReady(now *homelabv1.HostStatus, program string) string {
	if h.isDisabled() || !slices.Contains(h.on.Services, onhost.AgentService) {
		return "" // only the host's controller is upgraded and verified
	}

	mayBeDegraded := h.was.GetState() == homelabv1.HostState_HOST_STATE_DEGRADED || h.was.GetOtherVersion()
	switch {
	case !problem.IsReachable(now) && !now.GetOtherVersion(), now.GetState() == homelabv1.HostState_HOST_STATE_DEGRADED && !mayBeDegraded:
		return words.HostState(State(now)) + ": " + now.GetReason()
	case now.GetVersion() != program:
		return fmt.Sprintf("the host agent has version %s, not %s", now.GetVersion(), program)
	}
	return ""
}

// whyControllerNotReady is whyAgentNotReady for the controller on a host. If hlctl's configuration lacks that controller,
// it can only ask systemd.
func (u *upgrade) whyControllerNotReady(ctx context.Context, h *hostUpgrade, program string) string {
	switch {
	case h.on.Controller == "", h.stopped:
		return ""
	case h.at == "":
		if err := h.on.CheckActive(ctx, onhost.ControllerService); err != nil {
			return err.Error()
		}
		return ""
	}

	c, err := u.env.ConnectTo(ctx, h.at)
	if err != nil {
		return fmt.Sprintf("controller %s does not respond at %s: %s", h.on.Controller, h.at, client.Cause(err))
	}
	defer c.Close()
	if v := c.Program.GetVersion(); v != program {
		return fmt.Sprintf("controller %s has version %s, not %s", h.on.Controller, v, program)
	}
	return ""
}

// rollBack installs the old package again if there is one. It returns the error that describes the failure and the
// rollback.
func (u *upgrade) rollBack(ctx context.Context, h *hostUpgrade, why string) error {
	// Read the journal now, before the old version writes to it.
	journal := h.on.Journal(ctx, onhost.AgentService)
	if h.on.Controller != "" {
		journal += h.on.Journal(ctx, onhost.ControllerService)
	}

	text := fmt.Sprintf("host %s with package %s: %s\n", h.name, u.pkg.Version, why)
	h.result = resultFailed
	h.reason = why
	if h.old == "" {
		text += "  the host has no old package to roll back to"
	} else {
		u.printLine("  the upgrade failed; rolling back to %s", h.on.Installed)
		text += "  " + u.installOldPackage(ctx, h)
	}
	if journal != "" {
		text += "\n  last log lines of version " + u.pkg.Version + ":" + journal
	}
	return errors.New(text)
}

// installOldPackage installs the old package, and describes the result.
func (u *upgrade) installOldPackage(ctx context.Context, h *hostUpgrade) string {
	var err error
	if h.hasController() && u.hasNewController() {
		err = u.stopController(ctx, h)
	}
	if err == nil {
		err = u.installPackage(ctx, h, h.old)
	}
	if err != nil {
		return fmt.Sprintf("the rollback to %s FAILED: %v\n  on the host: dpkg -i %s", h.on.Installed, err, h.old)
	}
	if why := u.awaitReady(ctx, h); why != "" {
		return fmt.Sprintf("rolled back to %s, but that version does not work either: %s", h.on.Installed, why)
	}

	h.result = resultReverted
	if h.hasController() && !h.stopped {
		return fmt.Sprintf("rolled back to %s, and the host is online", h.on.Installed)
	}
	return fmt.Sprintf("rolled back to %s; the host agent responds, but the host is managed only when it has the controller's version", h.on.Installed)
}
