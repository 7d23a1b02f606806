package dispatch

import (
	"slices"

	"github.com/homeiac/homelab/controller/fleet"
	"github.com/homeiac/homelab/controller/plan"
	"github.com/homeiac/homelab/controller/plan/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/k3s"
)

// withholdManifests leaves out, for a server that joins, the manifests with which it would delete objects. It gets
// them with its next update. Once this run has updated a server, the objects are dealt with.
func (d *Dispatcher) withholdManifests(guest string, want *homelabv1.K3SWant) {
	if !slices.ContainsFunc(want.GetFiles(), func(f *homelabv1.K3SFile) bool { return k3s.IsManifest(f.GetPath()) }) {
		return
	}
	paths := plan.ShrinkingManifests(d.fleet.Want(d.sp, d.state), fleet.Seen(d.sp, d.state))
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.serverUpdated {
		paths = nil
	}
	d.withheld[guest] = paths
	want.Files = slices.DeleteFunc(want.GetFiles(), func(f *homelabv1.K3SFile) bool { return slices.Contains(paths, f.GetPath()) })
}

// forgetWithheld removes the manifests that a server did not get from its record. d.mu is held.
func (d *Dispatcher) forgetWithheld(rec *records.Guest) {
	for _, f := range d.sp.K3s.Files(k3s.Server) {
		if slices.Contains(d.withheld[rec.Name], f.Path) {
			delete(rec.K3sFiles, f.Setting)
		}
	}
}
