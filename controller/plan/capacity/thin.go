package capacity

import (
	"fmt"

	"github.com/homeiac/homelab/controller/plan/inventory"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/text/human"
)

// ThinCommitments holds the full sizes of the thin disks that a plan adds, in bytes. They take that much only as guests write.
type ThinCommitments map[storageKey]int64

// Add adds the size or the growth of a disk. It ignores a disk whose space is allocated at once.
func (p ThinCommitments) Add(h *inventory.Host, storage string, linked bool, bytes int64) {
	if linked || h.Storages[storage].GetProvisioning() == homelabv1.Provisioning_PROVISIONING_THIN {
		p[keyOf(h, storage)] += max(bytes, 0)
	}
}

// Warn calls warn once for each of the storages that could not hold its disks when they are full.
func (p ThinCommitments) Warn(hosts []*inventory.Host, warn func(h *inventory.Host, text string)) {
	if len(p) == 0 {
		return
	}

	present := map[storageKey]int64{}
	warned := map[storageKey]bool{}
	for _, h := range hosts {
		for _, vm := range h.VMs {
			for _, d := range vm.GetDisks() {
				if !vm.GetTemplate() {
					present[keyOf(h, d.GetStorage())] += d.GetSizeBytes()
				}
			}
		}
	}

	for _, h := range hosts {
		for _, s := range h.Obs.GetStorages() {
			key := keyOf(h, s.GetName())
			added, used := p[key]
			if !used || warned[key] || !fact.IsYes(s.GetSpaceKnown()) {
				continue
			}

			// Containers and files show only in the used space.
			if sum := added + max(present[key], s.GetTotalBytes()-s.GetFreeBytes()); sum > s.GetTotalBytes() {
				warned[key] = true
				warn(h, fmt.Sprintf("storage %s is overcommitted: its thin disks can grow to %s, but its size is %s\n%s is free now; VMs pause when a storage is full",
					s.GetName(), human.Size(sum), human.Size(s.GetTotalBytes()), human.Size(s.GetFreeBytes())))
			}
		}
	}
}
