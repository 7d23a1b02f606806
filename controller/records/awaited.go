package records

import (
	"fmt"
	"slices"
	"time"
)

// Awaited is a VM or a container that ran when its host was drained, and that only Proxmox starts again.
type Awaited struct {
	VMID      int32  `json:"vmid"`
	Name      string `json:"name,omitempty"`
	Container bool   `json:"container,omitempty"`
	// BootID is the boot of its host in which it ran.
	BootID string `json:"bootId"`
	// Serves are the storages whose server it is.
	Serves []string `json:"serves,omitempty"`
	// Up is its start delay. Within is how long after a boot it must run.
	Up     time.Duration `json:"up,omitempty"`
	Within time.Duration `json:"within,omitempty"`
}

// IsAmong reports whether names has its VMID. Its name does not count, because a storage often has the name of its server.
func (a Awaited) IsAmong(names []string) bool {
	return slices.Contains(names, fmt.Sprint(a.VMID))
}

// AwaitVMs records what runs on a host that is about to go down. VMs that are still missing from an earlier boot stay in the list.
func (m *Maintenance) Await(running []Awaited) {
	m.StopAwaiting(func(old Awaited) bool {
		return slices.ContainsFunc(running, func(a Awaited) bool { return a.VMID == old.VMID })
	})
	m.Awaited = append(m.Awaited, running...)
}

// StopAwaiting forgets the awaited VMs and containers that match.
func (m *Maintenance) StopAwaiting(match func(Awaited) bool) {
	m.Awaited = slices.DeleteFunc(slices.Clone(m.Awaited), match)
	if len(m.Awaited) == 0 {
		m.Awaited = nil
	}
}
