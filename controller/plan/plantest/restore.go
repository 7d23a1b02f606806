package plantest

import (
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/assess"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// The model knows only the restore that follows the recreation of the only server.

func (w *World) expectRestore(server string) {
	w.Cluster = proto.CloneOf(w.Cluster)
	if w.Cluster == nil { // a run identifies a cluster whose record is lost
		w.Cluster = &homelabv1.ClusterRecord{}
	}
	w.Cluster.CaHash = "ca"
	w.Cluster.FirstGuest = server
	w.Cluster.Restoration = &homelabv1.Restoration{Snapshot: &homelabv1.Snapshot{Name: "before-recreation"}}
}

func (w *World) dropUnusedRestore() {
	if assess.KeepsAgents(w.Cluster) && assess.Of(w.Desired(), w.Observed(), w.Now).InRecreation == nil {
		w.Cluster = proto.CloneOf(w.Cluster)
		w.Cluster.Restoration = nil
	}
}

// savedIn reports whether a snapshot is recorded for the guest of a VM.
func (w *World) savedIn(vm *VM) bool {
	return assess.KeepsAgents(w.Cluster) && w.Cluster.GetFirstGuest() == vm.Guest
}

func (w *World) restore(s *homelabv1.Step, vm *VM, how Outcome) error {
	switch {
	case !w.savedIn(vm) || vm.Data:
		w.violate("step %s has no snapshot, or overwrites the data of a cluster", s.GetId())
		return errStep
	case !vm.Booted || vm.Mute || how == Killed:
		return errStep
	}
	vm.Data = true
	vm.Active = true
	w.member(vm)
	return nil
}
