package records

import (
	"fmt"
	"slices"
	"time"

	"github.com/homeiac/homelab/internal/xslices"
)

// AwaitedVM is a VM or a container that ran when its host was drained, and that only Proxmox starts again.
type AwaitedVM struct {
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
func (a AwaitedVM) IsAmong(names []string) bool {
	return slices.Contains(names, fmt.Sprint(a.VMID))
}

// AwaitVMs records what runs on a host that is about to go down. VMs that are still missing from an earlier boot stay in the list.
func (m *Maintenance) AwaitVMs(running []AwaitedVM) {
	m.StopAwaiting(func(old AwaitedVM) bool {
		return slices.ContainsFunc(running, func(a AwaitedVM) bool { return a.VMID == old.VMID })
	})
	m.Awaited = append(m.Awaited, running...)
}

// StopAwaiting forgets the awaited VMs and containers that match.
func (m *Maintenance) StopAwaiting(match func(AwaitedVM) bool) {
	m.Awaited = xslices.Without(m.Awaited, match)
	if len(m.Awaited) == 0 {
		m.Awaited = nil
	}
}
