package files

import (
	"slices"
	"sync"
	"time"

	"github.com/homeiac/homelab/internal/pveparse"
)

// leftovers caches the VMIDs that have volumes which no configuration references.
type leftovers struct {
	mu      sync.Mutex
	looking bool
	ids     []int32
}

// leftoverLimit is how long an observation waits for folders to be listed.
const leftoverLimit = 500 * time.Millisecond

// LeftoverVMIDs lists the VMIDs with volumes on this host that no configuration references, except
// Kubernetes volumes. If a storage's mount hangs, it returns the previous result, and starts no new
// scan until the hung scan ends.
func (h *Host) LeftoverVMIDs(node string, configs map[int32]*pveparse.Config, guests []pveparse.ClusterGuest) []int32 {
	named, err := h.references(0, h.configs.read, h.containers.read)
	h.leftover.mu.Lock()
	known, looking := h.leftover.ids, h.leftover.looking
	h.leftover.looking = looking || err == nil
	h.leftover.mu.Unlock()
	if looking || err != nil {
		return known
	}
	unfinished := map[int32]bool{}
	for id, c := range configs {
		// The volumes of a running or interrupted create are reported as a half-built VM instead.
		unfinished[id] = c.Unfinished()
	}
	elsewhere := map[int32]bool{}
	for _, g := range guests {
		// A shared storage also holds the volumes of other nodes' guests.
		elsewhere[g.VMID] = configs[g.VMID] == nil
	}
	done := make(chan []int32, 1)
	go func() {
		ids := h.findLeftovers(node, named, unfinished, elsewhere)
		h.leftover.mu.Lock()
		h.leftover.ids, h.leftover.looking = ids, false
		h.leftover.mu.Unlock()
		done <- ids
	}()
	late := time.NewTimer(leftoverLimit)
	defer late.Stop()
	select {
	case ids := <-done:
		return ids
	case <-late.C:
		return known
	}
}

func (h *Host) findLeftovers(node string, named *References, unfinished, elsewhere map[int32]bool) []int32 {
	storages, err := h.Storages(node)
	if err != nil {
		return nil
	}
	var ids []int32
	for _, s := range storages {
		if path, _ := Folder(s); path == "" || !s.Holds("images") {
			continue
		}
		all, err := h.Visible(s, 0)
		if err != nil {
			continue
		}
		for _, v := range all {
			if unfinished[v.VMID] || s.Shared && elsewhere[v.VMID] || named.Has(v.Volid) || pveparse.OfKubernetes(v.Volid) {
				continue
			}
			ids = append(ids, v.VMID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
