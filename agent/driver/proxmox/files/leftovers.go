package files

import (
	"time"

	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/sys/stall"
)

// listTimeout is how long an observation waits for a storage's folder to be listed.
const listTimeout = 500 * time.Millisecond

// ListAllVisibleVolumes lists the volumes that appear as files or devices. For a folder that hangs, it repeats the last answer.
func (h *Host) ListAllVisibleVolumes(storages []parse.StorageConfig) (all []parse.ListedVolume) {
	for _, s := range storages {
		path, _ := Folder(s)
		if path == "" || !s.Allows("images") {
			continue
		}
		_ = stall.Do(h.Path(path), listTimeout, func() error {
			volumes, err := h.ListVisibleVolumes(s, 0)
			h.visible.Store(s.Name, volumes)
			return err
		})
		if volumes, ok := h.visible.Load(s.Name); ok {
			all = append(all, volumes.([]parse.ListedVolume)...)
		}
	}
	return all
}

// Leftovers returns a function that gives the VMID of each volume that no configuration references, except Kubernetes
// volumes. It gives none if a configuration cannot be read.
func (h *Host) Leftovers(storages []parse.StorageConfig, configs map[int32]*parse.Config, guests []parse.ClusterGuest) func([]parse.ListedVolume) []int32 {
	named, err := h.references(0, h.configs.read, h.containers.read)
	shared := map[string]bool{}
	elsewhere := map[int32]bool{}
	for _, s := range storages {
		shared[s.Name] = s.Shared
	}
	for _, g := range guests {
		elsewhere[g.VMID] = configs[g.VMID] == nil
	}

	return func(volumes []parse.ListedVolume) (ids []int32) {
		if err != nil {
			return nil
		}
		for _, v := range volumes {
			// The volumes of a running or interrupted create are reported as a half-built VM instead.
			halfBuilt := configs[v.VMID] != nil && configs[v.VMID].Unfinished()
			ofOtherNode := shared[parse.Storage(v.Volid)] && elsewhere[v.VMID]
			if !halfBuilt && !ofOtherNode && !named.Has(v.Volid) && !parse.IsCSIVolume(v.Volid) {
				ids = append(ids, v.VMID)
			}
		}
		return ids
	}
}
