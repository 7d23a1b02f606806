package assess

import (
	"slices"

	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// Each update of a server gives it the Spec's manifests, and k3s deletes the objects that left them. The plan
// names those objects, and the agent refuses to delete others.

func serverFiles(sp *spec.Spec) []k3s.File {
	if sp == nil || sp.K3s == nil {
		return nil
	}
	return sp.K3s.Files(k3s.Server)
}

// Manifests returns the objects that leave a server's manifests when it gets those of the Spec. known is false
// if an older agent does not list them and they are not the last Spec's either. Files that a newer agent
// could not read count as empty, because the agent checks them again.
func (dr Drift) Manifests() (l k3s.Losses, known bool) {
	placed := k3s.Manifests{}
	view := dr.g.Probe.GetK3S().GetManifests()
	for _, f := range view.GetFiles() {
		for _, id := range f.GetObjects() {
			placed[f.GetPath()] = append(placed[f.GetPath()], k3s.ObjectID(id))
		}
	}

	if view == nil {
		files := serverFiles(dr.st.Desired.Last)
		now := k3s.Sums(serverFiles(dr.st.Spec))
		var changed []k3s.File
		for name, sum := range dr.g.Record.K3sFiles {
			if !setting.OfK3sFile(name).Is(setting.K3sManifest) || now[name] == sum {
				continue
			}
			i := slices.IndexFunc(files, func(f k3s.File) bool { return f.Setting == name && f.Sum() == sum })
			if i < 0 {
				return k3s.Losses{}, false
			}
			changed = append(changed, files[i])
		}
		placed = k3s.ManifestsOf(changed)
	}

	if len(placed) == 0 {
		return k3s.Losses{}, true
	}
	if dr.st.manifests == nil {
		dr.st.manifests = k3s.ManifestsOf(serverFiles(dr.st.Spec))
	}
	return placed.Diff(dr.st.manifests), true
}

// ShrinkingManifests returns the paths of the manifests that lack objects which they have on some server. A
// server that joined with one of them would delete those objects, although no plan named them.
func (st *State) ShrinkingManifests() (paths []string) {
	for _, g := range st.Servers {
		l, _ := st.Drift(g).Manifests()
		paths = append(paths, l.Files...)
	}
	return paths
}
