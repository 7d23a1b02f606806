package node

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/homeiac/homelab/lab/disk"
)

// New lays out a host's folder (DIR/hosts/NAME) and its part of the cluster
// file system. On a folder that is there already it keeps what guests,
// administrators and programs made and rewrites the rest.
func New(cfg Config) (*Node, error) {
	if cfg.Name == "" || cfg.LabDir == "" {
		return nil, errors.New("new host: no name or no lab folder")
	}

	cfg.NodeName = cmp.Or(cfg.NodeName, cfg.Name)
	cfg.PVEVersion = cmp.Or(cfg.PVEVersion, "9.2.11")
	cfg.CPUs = cmp.Or(cfg.CPUs, 4)
	cfg.MemoryBytes = cmp.Or(cfg.MemoryBytes, 32<<30)
	cfg.Address = cmp.Or(cfg.Address, "127.0.0.1")
	if cfg.Boot.IsZero() {
		cfg.Boot = time.Now().Add(-24 * time.Hour)
	}
	if cfg.Binary == "" {
		exe, err := os.Executable()
		if err != nil {
			return nil, err
		}
		cfg.Binary = exe
	}
	lab, err := filepath.Abs(cfg.LabDir)
	if err != nil {
		return nil, err
	}
	cfg.LabDir = lab

	dir := filepath.Join(lab, "hosts", cfg.Name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	if err := writeJSON(filepath.Join(dir, "host.json"), cfg); err != nil {
		return nil, err
	}

	h, err := Open(dir)
	if err != nil {
		return nil, err
	}
	for _, step := range []func() error{
		h.makeFolders, h.joinPmxcfs, h.MountPmxcfs, h.linkPrograms,
		h.writeBridges, h.writeRelease, h.installHardware, func() error { return h.WriteProc(time.Now()) },
	} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("lay out host %s: %w", cfg.Name, err)
		}
	}
	return h, nil
}

func (h *Node) makeFolders() error {
	for _, d := range []string{
		"etc/pve", "etc/network", "run/qemu-server", "run/lock/qemu-server", "run/lock/pve-manager",
		"var/log/pve/tasks", "var/lib/vz/images", "var/lib/vz/snippets", "var/lib/vz/import",
		"var/lib/vz/template/iso", "var/lib/vz/template/cache", "var/lib/vz/dump", "var/lib/lab/taps",
		"var/log/kvm", "usr/sbin", "usr/bin", "sys/class/net", "proc", "tmp", "root",
	} {
		if h.cfg.Own && strings.HasPrefix(d, "sys/") {
			continue
		}
		if err := os.MkdirAll(h.Path(d), 0o755); err != nil {
			return err
		}
	}

	if h.cfg.Own {
		return errors.Join(replaceSymlink("/", filepath.Join(h.dir, "root")), replaceSymlink(h.dir, disk.OwnHost))
	}
	if err := errors.Join(os.MkdirAll(h.Path("bin"), 0o755), os.MkdirAll(h.Path("boot"), 0o755)); err != nil {
		return err
	}
	// Only here: a machine keeps its real shell.
	if err := errors.Join(replaceSymlink(h.cfg.Binary, h.Path("bin/sh")), ReplaceFile(h.Path("boot/vmlinuz-"+h.Kernel()), nil, 0o644)); err != nil {
		return err
	}
	// As on Debian: /var/run and /var/lock lead to /run.
	return errors.Join(replaceSymlink("../run", h.Path("var/run")), replaceSymlink("../run/lock", h.Path("var/lock")))
}

// replaceSymlink makes a symbolic link, replacing another one.
func replaceSymlink(target, path string) error {
	if got, err := os.Readlink(path); err == nil && got == target {
		return nil
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return os.Symlink(target, path)
}

func (h *Node) linkPrograms() error {
	links := []string{
		"usr/bin/kvm", "usr/bin/pveversion", "usr/sbin/lab-arp", "usr/bin/qemu-img", "usr/sbin/lvs", "usr/sbin/lvchange", "usr/sbin/zfs",
		"usr/bin/vzdump", "usr/sbin/vzdump", "usr/sbin/qmrestore",
	}
	if !h.cfg.Perl {
		links = append(links, programs...)
	}
	for _, p := range links {
		if err := replaceSymlink(h.cfg.Binary, h.Path(p)); err != nil {
			return err
		}
	}
	if h.cfg.Perl {
		return h.writePrograms()
	}
	return nil
}

// pveFiles are the names in /etc/pve that are the cluster's, not the host's.
var pveFiles = []string{
	"nodes", "storage.cfg", "priv", "ha", "firewall", "mapping", "virtual-guest", "corosync.conf",
	"datacenter.cfg", "user.cfg", "jobs.cfg", "replication.cfg", "vzdump.cron",
	".vmlist", ".version", ".rrd", ".clusterlog",
}

// MountPmxcfs fills the host's /etc/pve, as pmxcfs does when it starts.
func (h *Node) MountPmxcfs() error {
	pve := h.Path("etc/pve")
	rel, err := filepath.Rel(pve, h.Pmxcfs())
	if err != nil {
		return err
	}
	for _, name := range pveFiles {
		if err := replaceSymlink(filepath.Join(rel, name), filepath.Join(pve, name)); err != nil {
			return err
		}
	}

	node := filepath.Join("nodes", h.cfg.NodeName)
	for name, target := range map[string]string{
		"local": node, "qemu-server": filepath.Join(node, "qemu-server"), "lxc": filepath.Join(node, "lxc"),
		".members": filepath.Join(rel, ".members."+h.cfg.NodeName),
	} {
		if err := replaceSymlink(target, filepath.Join(pve, name)); err != nil {
			return err
		}
	}
	return nil
}

// UnmountPmxcfs empties the host's /etc/pve, as when pve-cluster is down: the
// folder is still there.
func (h *Node) UnmountPmxcfs() error {
	entries, err := os.ReadDir(h.Path("etc/pve"))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Remove(h.Path("etc/pve", e.Name())); err != nil {
			return err
		}
	}
	return nil
}

// joinPmxcfs makes the node's folders in the cluster file system and tells the
// cluster of it.
func (h *Node) joinPmxcfs() error {
	for _, d := range []string{
		filepath.Join("nodes", h.cfg.NodeName, "qemu-server"), filepath.Join("nodes", h.cfg.NodeName, "lxc"),
		"priv/lock", "ha", "firewall", "mapping", "virtual-guest",
	} {
		if err := os.MkdirAll(filepath.Join(h.Pmxcfs(), d), 0o755); err != nil {
			return err
		}
	}

	unlock, err := LockFile(filepath.Join(h.Pmxcfs(), ".lab.lock"))
	if err != nil {
		return err
	}
	defer unlock()
	state, err := ReadClusterState(h.Pmxcfs())
	if err != nil {
		return err
	}

	if state.Start == 0 {
		state.Start = time.Now().Unix()
	}
	i := slices.IndexFunc(state.Nodes, func(n clusterNode) bool { return n.Name == h.cfg.NodeName })
	if i < 0 {
		i = len(state.Nodes)
		state.Nodes = append(state.Nodes, clusterNode{Name: h.cfg.NodeName, Online: true})
		state.Config++
	}
	state.Nodes[i].IP = h.cfg.Address
	state.Cluster = h.cfg.Cluster
	state.Quorate = true

	if err := state.write(h.Pmxcfs()); err != nil {
		return err
	}
	if err := state.writeMembers(h.Pmxcfs()); err != nil {
		return err
	}
	if state.Cluster != "" {
		conf := fmt.Sprintf("totem {\n  cluster_name: %s\n  version: 2\n}\n", state.Cluster)
		if err := ReplaceFile(filepath.Join(h.Pmxcfs(), "corosync.conf"), []byte(conf), 0o640); err != nil {
			return err
		}
	}
	return state.refresh(h.Pmxcfs())
}
