package assess

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/records"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/present/words"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// hostPathVolumes returns the folders in which pods keep data without a claim, as if they were persistent volumes.
func (st *State) hostPathVolumes() (all []cluster.PersistentVolume) {
	for _, h := range st.Desired.Check.HostPaths {
		g := st.GuestOfNode(h.Node)
		isCleared := g == nil || g.folderState(h.Path) == folderMissing || g.folderState(h.Path) == folderEmpty
		if (h.Unused && isCleared) || st.Cluster.Binds(h.Path) || !k3s.CanCheckFolder(h.Path) {
			continue
		}
		all = append(all, cluster.PersistentVolume{Name: h.VolumeName(), Path: h.Path, Workload: h.Workload, Nodes: []string{h.Node}})
	}
	return all
}

// hostPathsOn names those of the folders that may have files on a disk of the guest, by their volume names.
func (st *State) hostPathsOn(g *Guest, slot string) map[string]string {
	all := map[string]string{}
	for _, v := range st.hostPathVolumes() {
		if g.mayHaveOn(slot, v) {
			all[v.Name] = words.HostPath(v.Workload, v.Path)
		}
	}
	return all
}

func (st *State) namesOfHostPathsOn(g *Guest, slot string) []string {
	return slices.Sorted(maps.Values(st.hostPathsOn(g, slot)))
}

// hasHostPathIn reports whether a workload keeps data in a folder of the guest.
func (st *State) hasHostPathIn(g *Guest, folder string) bool {
	return slices.ContainsFunc(st.Desired.Check.HostPaths, func(h records.HostPath) bool {
		_, isInside := diskslot.PathBelow(folder, h.Path)
		return isInside && h.Node == g.Want.NodeName()
	})
}
