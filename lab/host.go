package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homeiac/homelab/internal/sys/sleep"
	"github.com/homeiac/homelab/lab/pve"
	pvecluster "github.com/homeiac/homelab/lab/pve/cluster"
)

const (
	// statInterval is how often the real pvestatd writes .rrd.
	statInterval = 10 * time.Second
	// cleanupInterval is the polling that simulates qmeventd, which notices at once when a kvm process exits.
	cleanupInterval = 500 * time.Millisecond
)

// Machine simulates a host's services other than the agent: pvestatd, qmeventd, pveproxy, sshd, internet access, and the
// start of guests at boot.
type Machine struct {
	lab  *Lab
	name string
	host *pve.Host
	log  *slog.Logger
	lrm  pvecluster.LRM
}

// NewMachine opens a host of the lab.
func NewMachine(l *Lab, name string, log *slog.Logger) (*Machine, error) {
	if _, err := l.hostIndex(name); err != nil {
		return nil, err
	}
	h, err := pve.Open(l.hostDir(name))
	if err != nil {
		return nil, err
	}
	return &Machine{lab: l, name: name, host: h, log: log}, nil
}

// Run runs the host's services until ctx is cancelled.
func (m *Machine) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return m.runEvery(ctx, statInterval, m.collectStats) })
	g.Go(func() error { return m.runEvery(ctx, cleanupInterval, m.host.Cleanup) })
	g.Go(func() error { return m.serveAPI(ctx) })
	g.Go(func() error { return m.serveSSH(ctx) })
	g.Go(func() error { return m.serveInternet(ctx) })
	g.Go(func() error { return m.startOnbootGuests(ctx) })
	g.Go(func() error { return m.awaitReboot(ctx) })
	if err := g.Wait(); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// collectStats does pvestatd's work, on the host as it is now.
func (m *Machine) collectStats() error {
	h, err := pve.Open(m.lab.hostDir(m.name))
	if err != nil {
		return err
	}
	if err := h.WriteStat(h.Now()); err != nil || !m.lab.LivedIn {
		return err
	}
	return m.lrm.WriteStatus(h.Node, h.Now())
}

func (m *Machine) runEvery(ctx context.Context, interval time.Duration, do func() error) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if err := do(); err != nil {
			m.log.Warn("host daemon", "error", err)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

// bootedFile marks that the machine has booted; it is gone after a power cut.
func (l *Lab) bootedFile(name string) string { return filepath.Join(l.hostRoot(name), "run", "booted") }

// onbootDelayFile holds how long the machine waits before it starts guests.
func (l *Lab) onbootDelayFile(name string) string {
	return filepath.Join(l.hostDir(name), "onboot-delay")
}

// startOnbootGuests starts the guests that start with the host, once per boot.
func (m *Machine) startOnbootGuests(ctx context.Context) error {
	if exists(m.lab.bootedFile(m.name)) {
		return nil
	}
	if data, err := os.ReadFile(m.lab.onbootDelayFile(m.name)); err == nil {
		d, err := time.ParseDuration(strings.TrimSpace(string(data)))
		if err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(d):
		}
	}

	guests, err := m.lab.guestsOn(m.name)
	if err != nil {
		return err
	}
	slices.SortStableFunc(guests, func(a, b guestConf) int { return cmp.Compare(a.order, b.order) })
	for _, g := range guests {
		starts, err := pvecluster.StartsAtBoot(m.host.Node, strconv.Itoa(g.vmid), g.onboot)
		if err != nil {
			return err
		}
		if !starts {
			continue
		}

		cmd := exec.CommandContext(ctx, filepath.Join(m.lab.hostRoot(m.name), "usr/sbin/qm"), "start", fmt.Sprint(g.vmid))
		// The variable marks these calls in the log, so that tests can tell them from other callers'.
		cmd.Env = []string{"PATH=/usr/sbin:/usr/bin", "HL_LAB_HAND=pve-guests"}
		if out, err := cmd.CombinedOutput(); err != nil {
			m.log.Warn("start at boot", "vmid", g.vmid, "error", err, "output", string(out))
		} else if !sleep.For(ctx, g.up) {
			return ctx.Err()
		}
	}

	return writeFile(m.lab.bootedFile(m.name), nil, 0o644)
}

// guestConf is what the lab reads of a VM's configuration: enough to find it by
// name and to start it with its host.
type guestConf struct {
	vmid   int
	name   string
	onboot bool
	order  int
	up     time.Duration
}

// readStartup takes a value such as order=1,up=30.
func (g *guestConf) readStartup(value string) {
	for option := range strings.SplitSeq(value, ",") {
		if order, err := strconv.Atoi(strings.TrimPrefix(option, "order=")); err == nil {
			g.order = order
		} else if seconds, err := strconv.Atoi(strings.TrimPrefix(option, "up=")); err == nil {
			g.up = time.Duration(seconds) * time.Second
		}
	}
}

// guestsOn lists a host's VMs by VMID.
func (l *Lab) guestsOn(host string) ([]guestConf, error) {
	return guestsIn(filepath.Join(l.hostRoot(host), "etc/pve/qemu-server"))
}

// confDir returns where the configurations of a host's VMs are, also while its /etc/pve
// is empty.
func (l *Lab) confDir(host string) string {
	if l.Cluster {
		return l.path("pmxcfs/nodes", host, "qemu-server")
	}
	return l.path("pmxcfs", host, "nodes", host, "qemu-server")
}

func guestsIn(dir string) ([]guestConf, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	var list []guestConf
	for _, e := range entries {
		g := guestConf{order: math.MaxInt}
		if n, _ := fmt.Sscanf(e.Name(), "%d.conf", &g.vmid); n != 1 || e.Name() != fmt.Sprintf("%d.conf", g.vmid) {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			continue // the VM was just destroyed
		}

		for line := range strings.Lines(string(data)) {
			line = strings.TrimSpace(line)
			if strings.HasPrefix(line, "[") {
				break // pending values and snapshots
			}
			if v, ok := strings.CutPrefix(line, "name: "); ok {
				g.name = v
			}
			if v, ok := strings.CutPrefix(line, "startup: "); ok {
				g.readStartup(v)
			}
			g.onboot = g.onboot || line == "onboot: 1"
		}
		list = append(list, g)
	}
	return list, nil
}
