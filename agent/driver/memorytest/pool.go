package memorytest

// SuspendPool lets the host's files show the storage local on a suspended ZFS pool, until resume is called. The VMs and the
// driver do not notice.
func (h *Host) SuspendPool() (resume func()) {
	h.poolFaults++
	h.cluster.writeFiles()
	return func() {
		h.poolFaults--
		h.cluster.writeFiles()
	}
}

func (h *Host) addPoolFiles(files map[string]string) {
	state := "ONLINE\n"
	if h.poolFaults > 0 {
		state = "SUSPENDED\n"
	}
	files["proc/spl/kstat/zfs/tank/state"] = state
	files["proc/mounts"] += "tank/ROOT / zfs rw 0 0\n"
}
