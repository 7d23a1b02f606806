package plan

import (
	"fmt"
	"slices"
	"strings"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/spec"
)

// Each update of a server gives it the manifests of the Spec, and k3s deletes what has left them. The plan names
// those objects, and the agent refuses to delete others.

// serverFiles are the files that a Spec gives its servers.
func serverFiles(sp *spec.Spec) []k3s.File {
	if sp == nil || sp.K3s == nil {
		return nil
	}
	return sp.K3s.Files(k3s.Server)
}

// losses are the objects that leave the manifests of a server when it gets those of the Spec. known is false if an
// older agent does not tell them, and they are not those of the last Spec either. What a newer one could not read
// counts as nothing here: its step checks again.
func (m *model) losses(g *guestView) (l k3s.Losses, known bool) {
	placed, view := k3s.Manifests{}, g.look.GetK3S().GetManifests()
	for _, f := range view.GetFiles() {
		for _, id := range f.GetObjects() {
			placed[f.GetPath()] = append(placed[f.GetPath()], k3s.ObjectID(id))
		}
	}
	if view == nil {
		files, now := serverFiles(m.want.Last), k3s.Sums(serverFiles(m.spec))
		var changed []k3s.File
		for setting, sum := range g.record.K3sFiles {
			if !strings.HasPrefix(setting, "manifests.") || now[setting] == sum {
				continue
			}
			i := slices.IndexFunc(files, func(f k3s.File) bool { return f.Setting == setting && f.Sum() == sum })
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
	if m.manifests == nil {
		m.manifests = k3s.ManifestsOf(serverFiles(m.spec))
	}
	return placed.Against(m.manifests), true
}

// mayReplaceManifests says whether a member may get the manifests of the Spec, and notes why not. An older agent
// would have k3s delete an object that only changes its file.
func (m *model) mayReplaceManifests(g *guestView) bool {
	if !g.want.IsServer() || g.look.GetK3S().GetManifests() != nil {
		return true
	}
	l, known := m.losses(g)
	if known && len(l.Moved) == 0 {
		return true
	}
	m.note(homelabv1.NoteKind_NOTE_KIND_REFUSED, g.name, g.host.Name, fmt.Sprintf(
		"its k3s is not changed: the agent of %s is too old to keep the objects of a manifest that changes\nto upgrade it: hlctl hosts upgrade", g.host.Name))
	return false
}

// nameDeletes gives each update of a server the objects that it deletes. Those that hold data must be confirmed by name.
func (m *model) nameDeletes() {
	var all []string
	for _, s := range m.steps {
		g := m.byName[s.GetGuest()]
		if !action.Of(s.GetAction()).WritesManifests || g == nil || !g.want.IsServer() {
			continue
		}
		l, _ := m.losses(g)
		for _, id := range l.Gone {
			s.Deletes = append(s.Deletes, string(id))
			if id.HoldsData() {
				m.byNameOnly = append(m.byNameOnly, string(id))
			}
		}
		all = append(all, s.GetDeletes()...)
	}
	if len(all) == 0 {
		return
	}
	text := "k3s deletes what no manifest holds any more:"
	for _, id := range slices.Compact(slices.Sorted(slices.Values(all))) {
		if text += "\n" + id; k3s.ObjectID(id).HoldsData() {
			text += ", with all its data"
		}
	}
	m.note(homelabv1.NoteKind_NOTE_KIND_WARNING, "", "", text)
}

// ShrinkingManifests are the paths of the manifests that lack objects which they have on some server. A server
// that joins with one of them would delete those objects, although no plan has named them.
func ShrinkingManifests(want Want, seen Seen) (paths []string) {
	m := newModel(want, seen, maxTime)
	for _, g := range m.servers {
		l, _ := m.losses(g)
		paths = append(paths, l.Files...)
	}
	return paths
}
