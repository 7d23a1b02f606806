package onhost

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/homeiac/homelab/cli/remote"
	"github.com/homeiac/homelab/internal/errdefs"
)

// Host is a root shell on a Proxmox host, and the state of our installation there.
type Host struct {
	Root
	dial func(context.Context) (*remote.Host, error)
	// Name is the name in the agent's configuration, or empty.
	Name string
	// Installed is the package's version, or empty. Broken means that dpkg did not finish installing it.
	Installed string
	Broken    bool
	Program   string // the version that the installed hl-agent reports
	// Services are our services that run or are enabled, the agent first.
	Services []string
	// Controller is the name of the controller on the host, or empty.
	Controller string
}

// Open opens a shell with dial, and inspects our installation. It changes nothing.
func Open(ctx context.Context, dial func(context.Context) (*remote.Host, error)) (*Host, error) {
	shell, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	h := &Host{Host: shell, dial: dial}
	if err := h.inspect(ctx); err != nil {
		_ = h.Close()
		return nil, err
	}
	return h, nil
}

func (h *Host) inspect(ctx context.Context) (err error) {
	// Read the name even without the package, because a purge removes the leftover files.
	if h.Name, err = h.nameIn(ctx, AgentConfig); err != nil {
		return err
	}
	if h.Installed, h.Broken, err = h.Root.InstalledPackage(ctx); err != nil || h.Installed == "" {
		return err
	}
	if h.Program, err = h.InstalledVersion(ctx); err != nil && !IsExitError(err) {
		return err // a program that fails to run may be what an upgrade must repair
	}

	h.Services = nil
	for _, service := range []string{AgentService, ControllerService} {
		unit, err := h.UnitState(ctx, service)
		if err != nil {
			return err
		}
		if unit.Active || unit.Enabled {
			h.Services = append(h.Services, service)
		}
	}

	if !slices.Contains(h.Services, ControllerService) {
		return nil
	}
	h.Controller, err = h.nameIn(ctx, ControllerConfig)
	if err == nil && h.Controller == "" {
		err = errdefs.Errorf(errdefs.ErrInvalid, "%s on the host has no name; correct it there", ControllerConfig)
	}
	return err
}

// nameIn returns the name in a configuration file, or "".
func (h *Host) nameIn(ctx context.Context, file string) (string, error) {
	text, err := h.ReadFile(ctx, file)
	if err != nil {
		return "", err
	}
	var config struct{ Name string }
	if err := yaml.Unmarshal([]byte(text), &config); err != nil {
		return "", errdefs.Errorf(errdefs.ErrInvalid, "%s on the host: %w; correct it there", file, err)
	}
	return config.Name, nil
}

// InstalledVersion returns the version that the installed hl-agent reports.
func (h *Host) InstalledVersion(ctx context.Context) (string, error) {
	return h.Root.Query(ctx, "/usr/sbin/hl-agent", "version")
}

// Reconnect replaces a lost shell.
func (h *Host) Reconnect(ctx context.Context) error {
	shell, err := h.dial(ctx)
	if err != nil {
		return err
	}
	_ = h.Close()
	h.Host = shell
	return nil
}

// IsConnectionError reports whether an error comes from the connection, and not from a program.
func IsConnectionError(err error) bool {
	return err != nil && !IsExitError(err) && errors.Is(err, errdefs.ErrUnavailable)
}

// CheckActive returns an error unless systemd reports a service as active.
func (h *Host) CheckActive(ctx context.Context, service string) error {
	out, err := h.Root.Query(ctx, "systemctl", "is-active", service)
	if IsExitError(err) {
		return fmt.Errorf("%s is %s; on the host: journalctl -u %s", service, cmp.Or(out, "not installed"), service)
	}
	return err
}

// IsNewer reports whether dpkg considers one version later than the other.
func (h *Host) IsNewer(ctx context.Context, one, other string) (bool, error) {
	_, err := h.Root.Query(ctx, "dpkg", "--compare-versions", one, "gt", other)
	if IsExitError(err) {
		return false, nil
	}
	return err == nil, err
}

// StartServices starts the services that do not run, and does not wait for them. The package's scripts restart only
// running services. They miss a service that failed permanently under the previous version (exit code 78), or that kept
// crashing.
func (h *Host) StartServices(ctx context.Context, services ...string) error {
	for _, service := range services {
		unit, err := h.UnitState(ctx, service)
		if err != nil {
			return err
		}
		if unit.Active {
			continue
		}
		// systemctl start would wait for the delay before the next automatic restart.
		if _, err := h.Root.Query(ctx, "systemctl", "restart", "--no-block", service); err != nil {
			return err
		}
	}
	return nil
}

// StopService stops one of our services until it is started again, or the host boots.
func (h *Host) StopService(ctx context.Context, service string) error {
	_, err := h.RunWithTimeout(ctx, ServiceTimeout, nil, "systemctl", "stop", service)
	return err
}

// Disable stops and disables both daemons. It waits for a running qm.
func (h *Host) Disable(ctx context.Context) error {
	_, err := h.RunWithTimeout(ctx, ServiceTimeout, nil, "systemctl", "disable", "--now", ControllerService, AgentService)
	return err
}
