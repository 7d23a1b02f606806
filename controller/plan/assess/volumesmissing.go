package assess

import (
	"maps"
	"slices"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// MissingVolume is a bound volume whose Node or folder is gone.
type MissingVolume struct {
	cluster.PinnedVolume
	NodeGone bool
	Guest    string // has or had the Node; empty if unknown
	FilesIn  string // the guest that has files at the volume's path; empty if none is known to
	// Status says where the files are, and Mount where their data disk was mounted.
	Status *homelabv1.VolumeStatus
	Mount  string
}

// MissingVolumes returns the volumes that no pod can use, sorted by claim. It skips those of a VM that only has to join
// again.
func (st *State) MissingVolumes() (all []MissingVolume) {
	for _, v := range st.Cluster.PinnedVolumes() {
		m := MissingVolume{PinnedVolume: v, NodeGone: st.Cluster.Node(v.Node) == nil}
		switch g := st.GuestOfNode(v.Node); {
		case g == nil && m.NodeGone:
			m.Guest = st.formerGuestOf(v.Node)
		case g == nil:
			continue
		case g.folderState(v.Path) == folderMissing:
			m.Guest = g.Name
			m.NodeGone = false
		case g.Situation == Absent && m.NodeGone:
			m.Guest = g.Name
		default:
			continue
		}
		if i := slices.IndexFunc(st.Coverage(), func(s *homelabv1.VolumeStatus) bool { return s.GetClaim() == v.Claim && s.GetName() == v.Name }); i >= 0 {
			m.Status = st.Coverage()[i]
			m.Mount = st.Volumes().All[i].Mount
		}
		m.FilesIn = st.guestWithFiles(v.Path)
		all = append(all, m)
	}
	return all
}

// UnusableClaims returns the claims of the MissingVolumes. No run waits for their pods.
func (st *State) UnusableClaims() (claims []string) {
	for _, v := range st.MissingVolumes() {
		claims = append(claims, v.Claim)
	}
	return claims
}

// formerGuestOf returns the guest that had a Node before it was deleted or renamed, or "".
func (st *State) formerGuestOf(node string) string {
	for _, name := range slices.Sorted(maps.Keys(st.Desired.Guests)) {
		if !st.Desired.GuestsOfOtherSpecs[name] && hadNode(st.Desired.Guests[name], node) {
			return name
		}
	}
	if len(st.RetainedDisksOf(node))+len(st.Fleet.Ours[PlaceholderName(node)]) > 0 && !st.Desired.GuestsOfOtherSpecs[node] { // its record is lost
		return node
	}
	return ""
}

func hadNode(r records.Guest, node string) bool {
	for _, retained := range r.RetainedSystems {
		if retained.NodeName == node {
			return true
		}
	}
	return r.NodeName == node || r.EarlierNode == node
}

// guestWithFiles returns the guest that has a volume's folder, or "". Only the names in k3s's storage folder are unique.
func (st *State) guestWithFiles(folder string) string {
	for _, g := range st.Guests {
		if g.folderState(folder) == folderHasFiles && k3s.InStorageDir(folder) {
			return g.Name
		}
	}
	return ""
}

// StillHasFolder reports whether a folder does not depend on an old system disk: it is on a data disk, or the guest has only left the
// cluster.
func (g *Guest) StillHasFolder(folder string) bool {
	onlyLeft := g.VM != nil && (g.SpecEntry == nil || g.SpecEntry.K3s == nil)
	return onlyLeft || !g.Disks().Mounts().contains(diskslot.System, folder)
}
