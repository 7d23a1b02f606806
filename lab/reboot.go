package lab

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/lab/guest"
	"github.com/homeiac/homelab/lab/guest/apt"
	"github.com/homeiac/homelab/lab/guest/system"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
)

const (
	// shutdownFile is below the root of a host that was told to reboot.
	shutdownFile = "run/nologin"
	// rebootTime is how long a host is off in a reboot.
	rebootTime = time.Second
)

// noReturnFile marks a host that stays off at its next reboot.
func (l *Lab) noReturnFile(host string) string { return filepath.Join(l.hostDir(host), "no-return") }

// controllerFile marks the host that controller-1 runs on.
func (l *Lab) controllerFile(host string) string { return filepath.Join(l.hostDir(host), "controller") }

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// awaitReboot waits for a reboot request and hands it to another process, because this process stops with the host.
func (m *Machine) awaitReboot(ctx context.Context) error {
	if m.host.Config().Own {
		return nil // such a machine has a real systemd
	}
	for !exists(m.host.Path(shutdownFile)) {
		if !sleep.For(ctx, cleanupInterval) {
			return ctx.Err()
		}
	}
	return m.lab.startDaemon("host-"+m.name, "hl-lab", "reboot", "--dir", m.lab.Dir, m.name)
}

func rebootCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "reboot --dir DIR HOST", Hidden: true, Args: cobra.ExactArgs(1)}
	return runInLab(cmd, func(ctx context.Context, l *Lab, args []string) error {
		return l.rebootHost(ctx, args[0])
	})
}

// rebootHost shuts a host's VMs down, switches it off, and then on again.
func (l *Lab) rebootHost(ctx context.Context, name string) error {
	h, err := pve.Open(l.hostDir(name))
	if err != nil {
		return err
	}
	guests, err := guestsIn(l.confDir(name))
	if err != nil {
		return err
	}
	processes, err := l.listProcesses(l.hostDir(name))
	if err != nil {
		return err
	}

	var shutdowns sync.WaitGroup
	for _, g := range guests {
		if vmid := strconv.Itoa(g.vmid); h.RunningPID(vmid) != 0 {
			// A VM that does not shut down is powered off. A VM with an empty disk simulates a user's VM, which would shut down.
			args := []string{"stop", vmid}
			if slices.ContainsFunc(processes, func(p process) bool { return guest.IsOS(p.argv, vmid) }) {
				args = []string{"shutdown", vmid, "--timeout", "180"}
			}
			shutdowns.Go(func() { l.runAs(ctx, "pve-guests", name, "qm", args, nil, io.Discard, os.Stderr) })
		}
	}
	shutdowns.Wait()

	if err := l.powerOffHost(name); err != nil {
		return err
	}
	if exists(l.noReturnFile(name)) {
		return os.Remove(l.noReturnFile(name))
	}
	if !sleep.For(ctx, rebootTime) {
		return ctx.Err()
	}
	return l.powerOnHost(name, 0, defaultOnbootDelay)
}

// newBoot gives a host that is switched on a new boot id and its newest kernel.
func (l *Lab) newBoot(h *pve.Host, uptime time.Duration) error {
	files, _ := os.ReadDir(h.Path("boot")) // without it, the kernel stays
	kernel := apt.Proxmox.NextKernel(h.Kernel(), files)
	return errors.Join(
		h.Update(func(c *node.Config) {
			c.Boot = time.Now().Add(-uptime)
			c.Boots++
			c.Kernel = kernel
		}),
		h.PutFile(node.KernelLog, ""),
		system.LogBoot(l.Dir, h.Config().Name),
	)
}

// stopControllerOn stops the controller that runs on a host.
func (l *Lab) stopControllerOn(host string) error {
	if pid, ok := l.controllerProcess(l.controllerNames()[0]); ok && exists(l.controllerFile(host)) {
		return killProcesses(pid)
	}
	return nil
}

// startControllerOn starts the controller that runs on a host.
func (l *Lab) startControllerOn(host string) error {
	if !exists(l.controllerFile(host)) {
		return nil
	}
	return l.startController(l.controllerNames()[0])
}
