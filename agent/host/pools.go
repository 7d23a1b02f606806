package host

import (
	"os"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/pve/parse"
)

// IsContainer reports whether Proxmox runs in a container. Its kernel, pools and disks then belong to another machine.
func (h *Host) IsContainer() bool {
	_, err := os.Stat(h.Path("run/systemd/container"))
	return err == nil
}

// PoolState is the state of a ZFS pool, such as ONLINE. It is empty if it is unknown.
type PoolState string

// IsSuspended reports whether a pool in that state does no I/O. A program that uses such a pool can hang, even after SIGKILL.
func (s PoolState) IsSuspended() bool {
	return !slices.Contains([]PoolState{"", "ONLINE", "DEGRADED", "TRANSITIONING"}, s)
}

// PoolStates returns the states of the imported ZFS pools, by name. The kernel answers without a lock, and touches no disk.
func (h *Host) PoolStates() map[string]PoolState {
	const folder = "proc/spl/kstat/zfs"
	states := map[string]PoolState{}
	entries, _ := os.ReadDir(h.Path(folder)) // missing without ZFS
	if len(entries) == 0 || h.IsContainer() {
		return states
	}

	for _, e := range entries {
		if !e.IsDir() || strings.HasPrefix(e.Name(), "$") { // zpool import lists its candidates as $import
			continue
		}
		if state, err := h.readText(folder, e.Name(), "state"); !os.IsNotExist(err) {
			states[e.Name()] = PoolState(state)
		}
	}
	return states
}

// findSuspendedPools returns the suspended pool of each storage that is on one, by the storage's name.
func (h *Host) findSuspendedPools(storages []parse.StorageConfig) map[string]string {
	found := map[string]string{}
	for pool, state := range h.PoolStates() {
		if !state.IsSuspended() {
			continue
		}
		for _, s := range storages {
			if own, _, _ := strings.Cut(h.findDataset(s), "/"); own == pool {
				found[s.Name] = pool
			}
		}
	}
	return found
}

// findDataset returns the local ZFS dataset that holds a storage, or "". It does not touch the storage's folder.
func (h *Host) findDataset(s parse.StorageConfig) (dataset string) {
	if s.Type == "zfspool" {
		return s.Pool
	}
	if s.Type != "dir" {
		return ""
	}

	innermost := ""
	for line := range h.lines("proc/mounts") {
		f := strings.Fields(line) // source, mount point, type
		if len(f) < 3 || len(f[1]) < len(innermost) || !strings.HasPrefix(s.Path+"/", strings.TrimSuffix(f[1], "/")+"/") {
			continue
		}
		innermost = f[1]
		dataset = ""
		if f[2] == "zfs" {
			dataset = f[0]
		}
	}
	return dataset
}
