package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// Members reads /etc/pve/.members, which pmxcfs always provides. If it is missing, /etc/pve is an
// empty mount point: pmxcfs is down, and the state of the VMs is unknown.
func (h *Host) Members() (parse.Members, error) {
	text, err := os.ReadFile(h.PVEPath(".members"))
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return parse.Members{}, errdefs.Errorf(errdefs.ErrUnavailable, "/etc/pve is empty: pve-cluster is not running (systemctl status pve-cluster)")
		}
		return parse.Members{}, errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve: %w", err)
	}
	m, err := parse.ReadMembers(text)
	if err != nil {
		return parse.Members{}, errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve: %w", err)
	}
	return m, nil
}

// CheckQuorum returns an error unless /etc/pve is writable and up to date with the other nodes. If a
// node has a corosync.conf but .members names no cluster, corosync is down.
func (h *Host) CheckQuorum(m parse.Members) error {
	if m.Cluster == "" {
		if _, err := os.Stat(h.PVEPath("corosync.conf")); err == nil {
			return errdefs.Errorf(errdefs.ErrUnavailable, "/etc/pve has no quorum: corosync is not running (systemctl status corosync)")
		}
		return nil
	}
	if !m.Quorate {
		return errdefs.Errorf(errdefs.ErrUnavailable, "/etc/pve has no quorum: too few hosts of cluster %s are reachable (pvecm status)", m.Cluster)
	}
	return nil
}

// VMList reads the VMIDs of the whole PVE cluster.
func (h *Host) VMList() ([]parse.ClusterGuest, error) {
	text, err := os.ReadFile(h.PVEPath(".vmlist"))
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve: %w", err)
	}
	guests, err := parse.VMList(text)
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve: %w", err)
	}
	return guests, nil
}

// HAManaged returns the VMIDs that Proxmox HA manages. A host without HA has no resources.cfg,
// which is not an error.
func (h *Host) HAManaged() (map[int32]parse.HAState, error) {
	text, err := os.ReadFile(h.PVEPath("ha/resources.cfg"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve/ha/resources.cfg: %w", err)
	}
	return parse.HAManaged(text), nil
}

// ReplicationJobs returns the replication jobs, by VMID.
func (h *Host) ReplicationJobs() (map[int32][]parse.ReplicationJob, error) {
	text, err := os.ReadFile(h.PVEPath("replication.cfg"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read /etc/pve/replication.cfg: %w", err)
	}
	jobs := map[int32][]parse.ReplicationJob{}
	for _, job := range parse.ReplicationJobs(text) {
		jobs[job.VMID] = append(jobs[job.VMID], job)
	}
	return jobs, nil
}

// VMIDs lists this host's VMs from their configuration files.
func (h *Host) VMIDs() ([]int32, error) {
	entries, err := os.ReadDir(h.PVEPath("qemu-server"))
	if err != nil {
		return nil, err
	}
	var ids []int32
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), ".conf")
		if n, err := strconv.ParseInt(name, 10, 32); ok && err == nil && n > 0 {
			ids = append(ids, int32(n))
		}
	}
	return ids, nil
}

// Config reads a VM's configuration without the cache. It returns ErrNotFound only if /etc/pve is
// mounted and has no such VM. All other errors are ErrUnavailable.
func (h *Host) Config(vmid int32) (*parse.Config, error) {
	text, err := h.ConfigText(vmid)
	if err != nil {
		return nil, err
	}
	return parse.VM(text), nil
}

// ConfigText reads the text of a VM's configuration, with the errors of Config.
func (h *Host) ConfigText(vmid int32) ([]byte, error) {
	text, err := os.ReadFile(h.PVEPath("qemu-server", strconv.Itoa(int(vmid))+".conf"))
	if err == nil {
		return text, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "read the configuration of VM %d: %w", vmid, err)
	}
	if _, err := h.Members(); err != nil {
		return nil, err
	}
	if _, err := os.ReadDir(h.PVEPath("qemu-server")); err != nil {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "list the VMs of this host: %w", err)
	}
	return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no VM %d on this host", vmid)
}

// ClusterConfig reads the configuration of a VM on any node of the PVE cluster, with the errors of Config. node is empty
// for a VM on this host.
func (h *Host) ClusterConfig(vmid int32) (c *parse.Config, node string, err error) {
	c, missing := h.Config(vmid)
	if !errors.Is(missing, errdefs.ErrNotFound) {
		return c, "", missing
	}

	guests, err := h.VMList()
	if err != nil {
		return nil, "", err
	}
	for _, g := range guests {
		if g.VMID != vmid || g.Type != "qemu" {
			continue
		}
		switch c, err := readVMUncached(h.PVEPath("nodes", g.Node, "qemu-server", fmt.Sprintf("%d.conf", vmid))); {
		case err == nil:
			return c, g.Node, nil
		case !errors.Is(err, fs.ErrNotExist):
			return nil, "", errdefs.Errorf(errdefs.ErrUnavailable, "read the configuration of VM %d: %w", vmid, err)
		}
	}
	return nil, "", missing
}

// DescribeOtherGuest describes the container or the VM on another node that uses the VMID. It is empty when
// there is none.
func (h *Host) DescribeOtherGuest(vmid int32) (string, error) {
	m, err := h.Members()
	if err != nil {
		return "", err
	}
	guests, err := h.VMList()
	if err != nil {
		return "", err
	}

	for _, g := range guests {
		if g.VMID != vmid {
			continue
		}
		if g.Type == "lxc" {
			name := ""
			if ct, err := h.CachedContainer(g.Node, vmid); err == nil {
				name = " " + ct.Name
			}
			return fmt.Sprintf("container%s on host %s", name, g.Node), nil
		}

		if g.Node == m.NodeName {
			continue // the caller has just found no such VM on this host
		}
		name := ""
		if c, err := h.CachedVM(g.Node, vmid); err == nil {
			name = " " + c.Name()
		}
		return fmt.Sprintf("VM%s on host %s", name, g.Node), nil
	}
	return "", nil
}
