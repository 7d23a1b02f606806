package assess

import (
	"cmp"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// The files of a volume outlive its claim when the cluster is restored or replaced. A guest lists k3s's storage folder by
// itself, so that needs no record. Folders elsewhere are noted while the guest is out of its cluster, and then asked for.

// volumeFolders returns the guest's folders that may have files of a volume, sorted. One stays in the list until the guest
// shows that it has none.
func (st *State) volumeFolders(g *Guest) []cluster.Volume {
	uuid := cmp.Or(g.VM.GetUuid(), g.Record.UUID)
	last, ok := g.History.symptomOf(SignalFolders, uuid)
	if !ok {
		last, _ = st.Desired.History[g.Want.Was].symptomOf(SignalFolders, uuid)
	}

	folders := last.volumes()
	lastBound, _ := g.History.symptomOf(SignalVolumes, uuid)
	if !g.Record.Lifecycle().InCluster() || g.Record.CleanedAt.After(lastBound.Last) { // a fast restore may lie between two observations
		folders = append(folders, lastBound.volumes()...)
	}
	for _, folder := range g.Probe.GetVolumeFolders().GetWithFiles() {
		if k3s.InStorageDir(folder) {
			name, claim := k3s.VolumeOfFolder(folder)
			folders = append(folders, cluster.Volume{Claim: claim, Path: folder, Name: name})
		}
	}
	if len(folders) == 0 {
		return nil
	}

	bound, _ := st.Cluster.LocalVolumes(g.Want.NodeName())
	named := slices.Concat(bound, lastBound.volumes())
	for i, v := range folders {
		if at := indexOfFolder(named, v.Path); at >= 0 {
			folders[i] = named[at]
		}
	}

	folders = slices.DeleteFunc(folders, func(v cluster.Volume) bool {
		claimedAgain := g.Record.Lifecycle().InCluster() && !k3s.InStorageDir(v.Path) && indexOfFolder(bound, v.Path) >= 0
		state := g.folderState(v.Path)
		return claimedAgain || state == folderEmpty || state == folderMissing || !k3s.CanCheckFolder(v.Path)
	})
	slices.SortStableFunc(folders, func(a, b cluster.Volume) int { return cmp.Compare(a.Path, b.Path) })
	return slices.CompactFunc(folders, func(a, b cluster.Volume) bool { return a.Path == b.Path })
}

func indexOfFolder(volumes []cluster.Volume, folder string) int {
	return slices.IndexFunc(volumes, func(v cluster.Volume) bool { return v.Path == folder })
}

// withoutClaims drops the folders that a bound volume uses, wholly or in part.
func withoutClaims(folders, bound []cluster.Volume) []cluster.Volume {
	return slices.DeleteFunc(folders, func(f cluster.Volume) bool {
		return slices.ContainsFunc(bound, func(v cluster.Volume) bool {
			if v.Path == "" {
				return v.Claim == f.Claim
			}
			return diskslot.Overlap(v.Path, f.Path)
		})
	})
}

// UnclaimedFolders returns the guest's folders that have files of a volume, and that no claim or hostPath uses. It returns none unless the
// cluster says so now, because a person may delete them.
func (st *State) UnclaimedFolders(g *Guest) []cluster.Volume {
	folders := st.volumeFolders(g)
	if len(folders) == 0 || g.VM == nil || !g.Want.IsK3sNode() || !st.Cluster.ListsVolumes() {
		return nil
	}
	bound, _ := st.Cluster.LocalVolumes(g.Want.NodeName())
	return slices.DeleteFunc(withoutClaims(folders, bound), func(v cluster.Volume) bool { return st.Cluster.Binds(v.Path) || st.hasHostPathIn(g, v.Path) })
}

// FoldersToCheck returns the folders of volumes that the guest does not list by itself.
func (h History) FoldersToCheck() (folders []string) {
	for _, s := range h {
		for _, v := range s.Volumes {
			if k3s.CanCheckFolder(v.Path) && !k3s.InStorageDir(v.Path) && !slices.Contains(folders, v.Path) {
				folders = append(folders, v.Path)
			}
		}
	}
	return folders
}

// folderState is what a guest shows of a volume's folder.
type folderState int

const (
	folderUnknown folderState = iota
	folderMissing
	folderEmpty
	folderHasFiles
)

func (g *Guest) folderState(folder string) folderState {
	seen := g.Probe.GetVolumeFolders()
	switch {
	case slices.Contains(seen.GetWithFiles(), folder):
		return folderHasFiles
	case seen == nil, !k3s.CanCheckFolder(folder), g.awaitsDiskAt(folder):
		return folderUnknown
	case slices.Contains(seen.GetEmpty(), folder):
		return folderEmpty
	case slices.Contains(seen.GetMissing(), folder), k3s.InStorageDir(folder):
		return folderMissing
	}
	return folderUnknown
}

// awaitsDiskAt reports whether a folder's files may be on a data disk that is not mounted, or on their way to it.
func (g *Guest) awaitsDiskAt(folder string) bool {
	if len(g.Disks().InterruptedMoves()) > 0 {
		return true
	}
	for _, mount := range g.Disks().WantedMounts() {
		mounted := slices.ContainsFunc(g.Probe.GetMounts(), func(m *homelabv1.Mount) bool { return m.GetPath() == mount && m.GetMounted() })
		if !mounted && diskslot.Overlap(mount, folder) {
			return true
		}
	}
	return false
}
