package lab

import (
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/homeiac/homelab/lab/guest/system"
	"github.com/homeiac/homelab/lab/pve"
	"github.com/homeiac/homelab/lab/pve/node"
)

// offFile marks a host that is switched off.
func (l *Lab) offFile(name string) string { return filepath.Join(l.hostDir(name), "off") }

func (l *Lab) isOff(name string) bool {
	_, err := os.Stat(l.offFile(name))
	return err == nil
}

// powerOffHost simulates a power cut: nothing answers, no connection is reset, and new connections time out. It suspends the
// host's processes and fills their accept queues, because the kernel would otherwise still accept connections for them.
func (l *Lab) powerOffHost(name string) error {
	if l.isOff(name) {
		return nil
	}
	if err := writeFile(l.offFile(name), nil, 0o644); err != nil {
		return err
	}

	list, err := l.listProcesses(l.hostDir(name))
	if err != nil {
		return err
	}
	if pid, ok := l.machineProcess(name); ok {
		list = append(list, process{pid: pid})
	}

	for _, p := range list {
		shortenQueues(p.pid)
	}
	if err := errors.Join(l.stopControllerOn(name), freezeProcesses(pids(list)...)); err != nil {
		return err
	}
	return l.refreshMembers()
}

// freePort kills the suspended process of a powered-off host if it still holds a port. The recreated guest needs that port.
func (l *Lab) freePort(name string, port netip.AddrPort) error {
	list, err := l.listProcesses(l.hostDir(name))
	if err != nil || !l.isOff(name) {
		return err
	}
	for _, pid := range pids(list) {
		if listening, _ := listenAddresses([]int{pid}); slices.Contains(listening, port) {
			return killProcesses(pid)
		}
	}
	return nil
}

// machineProcess returns the host process, which names the lab's folder and the host
// but not the host's folder.
func (l *Lab) machineProcess(name string) (int, bool) { return l.hostProcess(name) }

// ensureUptime gives a host at least that uptime.
func (l *Lab) ensureUptime(name string, uptime time.Duration) error {
	h, err := pve.Open(l.hostDir(name))
	if err != nil {
		return err
	}
	return h.Update(func(c *node.Config) {
		if boot := time.Now().Add(-uptime); boot.Before(c.Boot) {
			c.Boot = boot
		}
	})
}

// powerOnHost kills a host's suspended processes and starts everything again with the given uptime. If the host is already on,
// only its uptime increases.
func (l *Lab) powerOnHost(name string, uptime, onbootDelay time.Duration) error {
	if !l.isOff(name) {
		return l.ensureUptime(name, uptime)
	}

	list, err := l.listProcesses(l.hostDir(name))
	if err != nil {
		return err
	}
	dead := pids(list)
	if pid, ok := l.machineProcess(name); ok {
		dead = append(dead, pid)
	}
	if err := killProcesses(dead...); err != nil {
		return err
	}
	if err := l.awaitPort(name); err != nil {
		return err
	}

	if err := l.clearHostRun(name); err != nil {
		return err
	}
	h, err := pve.Open(l.hostDir(name))
	if err != nil {
		return err
	}
	if err := h.Storages().Deactivate(); err != nil {
		return err
	}
	if err := l.newBoot(h, uptime); err != nil {
		return err
	}
	if err := writeFile(l.onbootDelayFile(name), []byte(onbootDelay.String()+"\n"), 0o644); err != nil {
		return err
	}

	// pmxcfs starts with the machine, whatever it died of.
	if err := h.MountPmxcfs(); err != nil {
		return err
	}
	if err := os.RemoveAll(l.offFile(name)); err != nil {
		return err
	}

	if err := l.refreshMembers(); err != nil {
		return err
	}
	return errors.Join(l.startControllerOn(name), l.startHost(name))
}

// awaitPort waits until the killed agent's port is free: the kernel takes a moment
// to drop the thousands of connections in its queue.
func (l *Lab) awaitPort(name string) error {
	i, err := l.hostIndex(name)
	if err != nil {
		return err
	}
	return await(10*time.Second, "the port of the old agent of "+name+" to be free", func() bool { return portFree(l.hostAddress(i), agentPort) })
}

// refreshMembers tells the PVE cluster which nodes corosync would see.
func (l *Lab) refreshMembers() error {
	if !l.Cluster {
		return nil
	}
	cut, err := system.ReadPartition(l.Dir)
	if err != nil {
		return err
	}

	online := map[string]bool{}
	up := 0
	for _, name := range l.HostNames() {
		h, err := pve.Open(l.hostDir(name))
		if err != nil {
			return err
		}
		on := !l.isOff(name) && cut[name] == nil && h.RunsCorosync()
		if on {
			up++ // corosync votes also where pmxcfs is gone
		}
		online[name] = on && h.IsPmxcfsMounted()
	}

	cluster, err := node.ReadClusterState(l.path("pmxcfs"))
	if err != nil {
		return err
	}
	return node.SetMembers(l.path("pmxcfs"), online, up > len(cluster.Nodes)/2)
}
