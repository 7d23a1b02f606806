package dispatch

import (
	"slices"
	"sync/atomic"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// manifests keeps a joining server from deleting objects of the cluster through its manifests.
type manifests struct {
	run           *run
	withheld      lockedMap[[]string] // paths, by guest
	serverUpdated atomic.Bool         // a server got the manifests of the Spec in this run
}

// withholdDeletingManifests removes from want the manifests that would delete objects. The server gets them with its next update.
// Once this run has updated a server, that update has dealt with the objects, and nothing is withheld.
func (m *manifests) withholdDeletingManifests(guest string, want *homelabv1.K3SWant) {
	if !slices.ContainsFunc(want.GetFiles(), func(f *homelabv1.K3SFile) bool { return k3s.IsManifest(f.GetPath()) }) {
		return
	}
	var paths []string
	if !m.serverUpdated.Load() {
		paths = m.run.assess(m.run.state).ShrinkingManifests()
	}
	m.withheld.set(guest, paths)
	want.Files = slices.DeleteFunc(want.GetFiles(), func(f *homelabv1.K3SFile) bool { return slices.Contains(paths, f.GetPath()) })
}

// retriesCharts reports whether every server accepts the failure policy retry, both before and after this run.
func (r *run) retriesCharts() bool {
	isOlder := func(n *homelabv1.Node) bool { return !k3s.KnowsRetry(n.GetVersion()) }
	return r.sp.K3s != nil && k3s.KnowsRetry(r.sp.K3s.Version) && !slices.ContainsFunc(r.cluster.Servers(), isOlder)
}
