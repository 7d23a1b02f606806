package years

// suspendPool suspends the ZFS pool that has a host's storage local. At the end, the owner runs zpool clear.
func (w *world) suspendPool(e event) {
	w.beginFault(e, w.findHost(e.target).SuspendPool())
}
