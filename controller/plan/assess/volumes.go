package assess

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/assess/cluster"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/diskslot"
)

// ClaimsOn returns the claims whose volumes have data on one disk of the guest, from the cluster's current or last
// answer, the folders there that claims have left behind, and the hostPaths with data. known is false if the cluster never listed the
// claims, or has just failed to list the hostPaths.
func (st *State) ClaimsOn(g *Guest, slot string) (claims []string, known bool) {
	volumes, known := st.localVolumes(g, g.Want.NodeName(), g.VM.GetUuid())
	for _, left := range withoutClaims(st.volumeFolders(g), volumes) {
		left.Claim = cmp.Or(left.Claim, "files") + " left in " + left.Path
		volumes = append(volumes, left)
	}

	claims = claimsOf(slices.DeleteFunc(volumes, func(v cluster.Volume) bool { return !g.Disks().Mounts().contains(slot, v.Path) }))
	return append(claims, st.namesOfHostPathsOn(g, slot)...), known && !st.Desired.Check.DataUnknown
}

// LiveClaimsOn is ClaimsOn without the folders that claims have left behind.
func (st *State) LiveClaimsOn(g *Guest, slot string) []string {
	claims := claimsOf(slices.DeleteFunc(st.VolumesOn(g), func(v cluster.Volume) bool {
		return !g.Disks().Mounts().contains(slot, v.Path) || g.folderState(v.Path) == folderMissing
	}))
	return append(claims, st.namesOfHostPathsOn(g, slot)...)
}

// contains reports whether the disk in a slot has files of a folder. The system disk has all that is not provably below the
// mount of a data disk.
func (mounts Mounts) contains(slot, folder string) bool {
	if !path.IsAbs(folder) {
		return slot == diskslot.System
	}
	folder = path.Clean(folder)
	if slot != diskslot.System {
		return mounts[slot] != "" && diskslot.Overlap(mounts[slot], folder)
	}
	for _, mount := range mounts {
		if strings.HasPrefix(folder+"/", mount+"/") {
			return false
		}
	}
	return true
}

func claimsOf(volumes []cluster.Volume) (claims []string) {
	for _, v := range volumes {
		claims = append(claims, v.Claim)
	}
	return slices.Compact(claims)
}

func (st *State) localVolumes(g *Guest, node, uuid string) (volumes []cluster.Volume, known bool) {
	if volumes, known := st.Cluster.LocalVolumes(node); known {
		return volumes, true
	}
	last, known := g.History.symptomOf(SignalVolumes, uuid)
	return last.volumes(), known
}

// VolumesOn returns the guest's local volumes, from the cluster's current or last answer. Without a current one, it adds
// the other folders of volumes in the guest.
func (st *State) VolumesOn(g *Guest) []cluster.Volume {
	volumes, _ := st.localVolumes(g, g.Want.NodeName(), cmp.Or(g.VM.GetUuid(), g.Record.UUID))
	if fact.IsYes(st.Cluster.API) {
		return volumes
	}
	return append(volumes, withoutClaims(st.volumeFolders(g), volumes)...)
}

// volumes returns a copy of the symptom's list.
func (s Symptom) volumes() (all []cluster.Volume) {
	if len(s.Volumes) > 0 {
		return slices.Clone(s.Volumes)
	}
	for word := range strings.FieldsSeq(s.Text) {
		claim, escaped, _ := strings.Cut(word, ":")
		folder, _ := url.PathUnescape(escaped) // without a path, it counts for the system disk
		all = append(all, cluster.Volume{Claim: claim, Path: folder})
	}
	return all
}

// volumesSymptom stores the guest's local volumes, for times when the cluster does not answer.
func volumesSymptom(st *State, g *Guest) (s Symptom, ok bool) {
	volumes, known := st.Cluster.LocalVolumes(g.Want.NodeName())
	if !known || !g.Want.IsK3sNode() {
		return g.History.symptomOf(SignalVolumes, g.VM.GetUuid())
	}
	return listSymptom(st, g, SignalVolumes, volumes), true
}

func listSymptom(st *State, g *Guest, signal Signal, volumes []cluster.Volume) Symptom {
	var words []string
	for _, v := range volumes {
		words = append(words, strings.TrimSuffix(v.Claim+":"+(&url.URL{Path: v.Path}).EscapedPath(), ":"))
	}
	s := Symptom{Signal: signal, Since: st.Now, Last: st.Now, UUID: g.VM.GetUuid(), Text: strings.Join(words, " "), Volumes: volumes}
	if was, known := g.History.symptomOf(signal, s.UUID); known && was.Text == s.Text {
		s.Since = was.Since
	}
	return s
}
