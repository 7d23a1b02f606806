package plantest

import (
	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/assess"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

// DiscardCluster has the effect of the first plan of a restore.
func (w *World) DiscardCluster(p *homelabv1.Plan, snap *homelabv1.Snapshot) {
	w.BeginRun(p)
	for _, s := range p.GetSteps() {
		if vm := w.Hosts[s.GetHost()].VMs[s.GetVmid()]; s.GetAction() == homelabv1.Action_ACTION_CLEAN {
			vm.Data = false
			vm.Active = false
			vm.Installation = nil
			w.recordStepResult(w.run, s, vm)
		}
	}

	for name, rec := range w.Records {
		if rec.Lifecycle().InCluster() {
			_ = w.storeWrites(records.Write{Guest: name, Change: records.MarkClusterDiscarded}) // that change refuses nothing
		}
	}
	w.Nodes = nil
	w.Cluster = &homelabv1.ClusterRecord{Restoring: snap.GetName(), Restoration: &homelabv1.Restoration{Snapshot: snap}}
}

// The model carries out only the restore that follows the recreation of the only server.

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
	if assess.RestoreKeepsWorkers(w.Cluster) && assess.Of(w.Desired(), w.Observed(), w.Now).InRecreation == nil {
		w.Cluster = proto.CloneOf(w.Cluster)
		w.Cluster.Restoration = nil
	}
}

// hasSnapshot reports whether a snapshot is recorded for the guest of a VM.
func (w *World) hasSnapshot(vm *VM) bool {
	return assess.RestoreKeepsWorkers(w.Cluster) && w.Cluster.GetFirstGuest() == vm.Guest
}

func (w *World) restoreCluster(s *homelabv1.Step, vm *VM, how Outcome) error {
	switch {
	case !w.hasSnapshot(vm) || vm.Data:
		w.recordViolation("step %s has no snapshot, or overwrites the data of a cluster", s.GetId())
		return errStep
	case !vm.Booted || vm.Unreachable || how == Killed:
		return errStep
	}
	vm.Data = true
	vm.Active = true
	w.addK3sNode(vm)
	return nil
}
