package controller

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/homeiac/homelab/gen/homelab/agent/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/k3s"
	"github.com/homeiac/homelab/internal/pve/loss"
	"github.com/homeiac/homelab/internal/pve/mark"
)

// volumes returns the VM's disks with the names from its configuration.
func (vm *fakeVM) volumes() []*homelabv1.Volume {
	var list []*homelabv1.Volume
	for _, slot := range slices.Sorted(maps.Keys(vm.disks)) {
		list = append(list, &homelabv1.Volume{Volid: fmt.Sprintf("local:vm-%d-disk-%s", vm.id.GetVmid(), strings.TrimPrefix(slot, "scsi")), Slot: slot,
			SizeBytes: 1 << 30})
	}
	return list
}

// retainsSystemDisk reports whether the VM only holds the old system disk of a guest.
func (vm *fakeVM) retainsSystemDisk() bool {
	_, ok := mark.ParseRetainedDisk(vm.id.GetGuest())
	return ok
}

// vmsInUse returns a host's VMs, except those that only hold an old system disk. The fleet's mutex is held.
func (a *fakeAgent) vmsInUse() map[int32]*fakeVM {
	vms := maps.Clone(a.vms)
	maps.DeleteFunc(vms, func(_ int32, vm *fakeVM) bool { return vm.retainsSystemDisk() })
	return vms
}

// dataDisks returns the VM's disks with the sizes from its configuration.
func (vm *fakeVM) dataDisks() []*homelabv1.Disk {
	var list []*homelabv1.Disk
	for _, slot := range slices.Sorted(maps.Keys(vm.disks)) {
		list = append(list, &homelabv1.Disk{Slot: slot, Storage: "local", SizeBytes: 1 << 30})
	}
	return list
}

// checkSameVM returns an error unless the VM has the given identity.
func checkSameVM(vm *fakeVM, id *homelabv1.Identity) error {
	if vm != nil && (vm.id.GetUuid() != id.GetUuid() || vm.id.GetMark() != id.GetMark()) {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d is another one", id.GetVmid())
	}
	return nil
}

// executeLifecycleStep executes the steps that remove or restore something. known is false for other steps. The
// fleet's mutex is held.
func (a *fakeAgent) executeLifecycleStep(req *agentv1.RunRequest, result *agentv1.StepResult, change func(string, ...string)) (known bool, err error) {
	f := a.f
	s := req.GetStep()
	id := req.GetWant().GetIdentity()
	vm := a.vms[id.GetVmid()]
	if len(req.GetImagePeers()) > 0 && req.GetSnapshot() != nil && s.GetThrough() != "" { // a copy of another host's snapshot
		a.storeSnapshot(req.GetSnapshot(), req.GetKeepSnapshots())
		result.Learned.Snapshot = req.GetSnapshot()
		return true, nil
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_SNAPSHOT, homelabv1.Action_ACTION_DRAIN, homelabv1.Action_ACTION_UNCORDON, homelabv1.Action_ACTION_LEAVE:
		through := a.vms[req.GetThrough().GetIdentity().GetVmid()]
		if through == nil || checkSameVM(through, req.GetThrough().GetIdentity()) != nil || f.Members[through.k3s] == nil {
			return true, errdefs.Errorf(errdefs.ErrRefused, "%s is no server here", s.GetThrough())
		}

		switch s.GetAction() {
		case homelabv1.Action_ACTION_SNAPSHOT:
			change("etcd", "snapshot")
			result.Learned.Snapshot = a.storeSnapshot(&homelabv1.Snapshot{
				Name: fmt.Sprint("snapshot-", f.snapshots), Guest: s.GetThrough(), At: timestamppb.New(f.clock.now()), Cluster: req.GetSnapshot().GetCluster(), Spec: req.GetSnapshot().GetSpec(),
				Bytes: int64(len(snapshotData)), Sha256: snapshotDigest,
			}, req.GetKeepSnapshots())
			f.snapshots++
		case homelabv1.Action_ACTION_LEAVE:
			return true, f.Remove(req.GetMember(), change)
		case homelabv1.Action_ACTION_DRAIN:
			return true, f.drain(req, result)
		default:
			f.Uncordon(req.GetMember().GetNode(), req.GetOwnCordonOnly())
		}
		return true, nil
	case homelabv1.Action_ACTION_ADOPT:
		if vm == nil || vm.id.GetUuid() != id.GetUuid() {
			return true, errdefs.Errorf(errdefs.ErrRefused, "VM %d is another one", id.GetVmid())
		}

		change("qm", "set", "--description")
		vm.id = id
		vm.deniesSSH = false
		if s.GetWas() != "" {
			vm.name = id.GetGuest()
		}
		result.Learned.MachineId = "machine-" + id.GetUuid()
		result.Learned.HostKeys = []string{"ssh-ed25519 BBBB"}
		result.Learned.User = "debian"
		return true, nil
	case homelabv1.Action_ACTION_MIGRATE:
		if err := checkSameVM(vm, id); err != nil || vm == nil {
			return true, err
		}
		change("qm", "migrate", req.GetDestination().GetNode())
		vm.deniesSSH = true // its new host's agent has no access yet
		f.agents[req.GetDestination().GetNode()].vms[id.GetVmid()] = vm
		delete(a.vms, id.GetVmid())
		return true, nil
	case homelabv1.Action_ACTION_ATTACH:
		return true, a.attach(req, vm, change)
	case homelabv1.Action_ACTION_FREE:
		if err := checkLoss(a.vms[req.GetHolder().GetVmid()], s); err != nil {
			return true, err
		}
		change("qm", "destroy", fmt.Sprint(req.GetHolder().GetVmid()))
		delete(a.vms, req.GetHolder().GetVmid())
		return true, checkSameVM(a.vms[req.GetHolder().GetVmid()], req.GetHolder())
	case homelabv1.Action_ACTION_DESTROY:
		if vm == nil {
			return true, nil
		}
		if err := checkSameVM(vm, id); err != nil {
			return true, err
		}

		if retained := s.GetKept(); retained != nil {
			system := &agentv1.RunRequest{Holder: req.GetHolder(), DataDisks: []*homelabv1.Disk{{Slot: retained.GetSlot()}}}
			if err := a.detach(system, vm, change); err != nil {
				return true, err
			}
		}

		for _, d := range req.GetDataDisks() {
			if _, there := vm.disks[d.GetSlot()]; there {
				return true, errdefs.Errorf(errdefs.ErrRefused, "data disk %s is still there", d.GetSlot())
			}
		}
		if vm.power != homelabv1.Power_POWER_STOPPED {
			return true, errdefs.Errorf(errdefs.ErrRefused, "VM %d runs", id.GetVmid())
		}
		if err := checkLoss(vm, s); err != nil {
			return true, err
		}

		change("qm", "destroy", fmt.Sprint(id.GetVmid()))
		delete(a.vms, id.GetVmid())
		return true, nil
	case homelabv1.Action_ACTION_SAVE, homelabv1.Action_ACTION_STOP, homelabv1.Action_ACTION_HALT, homelabv1.Action_ACTION_CLEAN,
		homelabv1.Action_ACTION_DETACH, homelabv1.Action_ACTION_RESET, homelabv1.Action_ACTION_RESUME, homelabv1.Action_ACTION_SOAK:
	default:
		return false, nil
	}

	if vm == nil {
		return true, errdefs.Errorf(errdefs.ErrNotFound, "no VM %d", id.GetVmid())
	}
	if err := checkSameVM(vm, id); err != nil {
		return true, err
	}

	switch s.GetAction() {
	case homelabv1.Action_ACTION_SAVE:
		result.Learned.Config, result.Learned.Volumes = []byte("cores: 2\n"), vm.volumes()
	case homelabv1.Action_ACTION_STOP:
		if vm.power != homelabv1.Power_POWER_STOPPED {
			change("qm", "stop", fmt.Sprint(id.GetVmid()))
			f.powerOff(vm)
		}
	case homelabv1.Action_ACTION_DETACH:
		return true, a.detach(req, vm, change)
	case homelabv1.Action_ACTION_RESET, homelabv1.Action_ACTION_RESUME:
		change("qm", s.GetAction().String())
		vm.power = homelabv1.Power_POWER_RUNNING
	case homelabv1.Action_ACTION_HALT:
		if s.GetLeavesFirst() {
			delete(f.Members, vm.k3s)
		}
	case homelabv1.Action_ACTION_CLEAN:
		vm.k3s = ""
	case homelabv1.Action_ACTION_SOAK:
		if vm.power != homelabv1.Power_POWER_RUNNING {
			return true, errdefs.Errorf(errdefs.ErrUnavailable, "it did not stay well")
		}
	default:
	}
	return true, nil
}

// drain cordons a Node. Pods that stay on a Ready Node refuse a step that protects their disk. The fleet's mutex is held.
func (f *fakeFleet) drain(req *agentv1.RunRequest, result *agentv1.StepResult) error {
	const why = "PodDisruptionBudget home/web prevents the eviction of home/web-0"
	node := f.Nodes[req.GetMember().GetNode()]
	if f.drainsBlocked && fact.IsYes(node.GetReady()) {
		if action.ProtectsDisk(req.GetStep()) {
			return errdefs.Errorf(errdefs.ErrRefused, "%s", k3s.DrainRefusal(req.GetStep(), why, true))
		}
		result.Learned.WhyPodsStayed = why
		result.Learned.Stayed = &homelabv1.Override{Pods: []string{"home/web-0"}, Budgets: []string{"home/web"}}
	}

	f.Cordon(node.GetName())
	return nil
}

// checkLoss refuses to destroy a VM that has more than the step lists.
func checkLoss(vm *fakeVM, s *homelabv1.Step) error {
	if vm == nil {
		return nil
	}
	if more := loss.Unlisted(s.GetLoss(), loss.Of(&homelabv1.VirtualMachine{Vmid: vm.id.GetVmid(), Volumes: vm.volumes()})); more != "" {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d holds data that the plan did not list: %s", vm.id.GetVmid(), more)
	}
	return nil
}

// powerOff stops a VM as a person or a power cut does. The fleet's mutex is held.
func (f *fakeFleet) powerOff(vm *fakeVM) {
	vm.power = homelabv1.Power_POWER_STOPPED
	vm.booted = false
	f.SetResponding(vm.k3s, false)
}

func (a *fakeAgent) detach(req *agentv1.RunRequest, vm *fakeVM, change func(string, ...string)) error {
	id := req.GetHolder()
	placeholder := a.vms[id.GetVmid()]
	if err := checkSameVM(placeholder, id); err != nil {
		return err
	}
	if vm.power != homelabv1.Power_POWER_STOPPED {
		return errdefs.Errorf(errdefs.ErrRefused, "VM %d runs", vm.id.GetVmid())
	}
	if placeholder == nil {
		change("qm", "create", fmt.Sprint(id.GetVmid()))
		placeholder = &fakeVM{id: id, name: "hl-holder-" + vm.name, power: homelabv1.Power_POWER_STOPPED, disks: map[string]string{}}
		a.vms[id.GetVmid()] = placeholder
	}
	return moveDisks(req.GetDataDisks(), vm, placeholder, change)
}

func (a *fakeAgent) attach(req *agentv1.RunRequest, vm *fakeVM, change func(string, ...string)) error {
	id := req.GetHolder()
	placeholder := a.vms[id.GetVmid()]
	if err := checkSameVM(placeholder, id); err != nil || placeholder == nil {
		return err
	}
	if len(req.GetDataDisks()) > 0 {
		if err := checkSameVM(vm, req.GetWant().GetIdentity()); err != nil {
			return err
		}
		if err := moveDisks(req.GetDataDisks(), placeholder, vm, change); err != nil {
			return err
		}
	}
	if len(placeholder.disks) > 0 {
		return errdefs.Errorf(errdefs.ErrRefused, "the placeholder is not empty")
	}
	change("qm", "destroy", fmt.Sprint(id.GetVmid()))
	delete(a.vms, id.GetVmid())
	return nil
}

func moveDisks(disks []*homelabv1.Disk, from, to *fakeVM, change func(string, ...string)) error {
	for _, d := range disks {
		content, there := from.disks[d.GetSlot()]
		if _, moved := to.disks[d.GetSlot()]; moved && !there {
			continue
		}
		if _, taken := to.disks[d.GetSlot()]; taken || !there {
			return errdefs.Errorf(errdefs.ErrRefused, "disk %s cannot move", d.GetSlot())
		}
		change("qm", "disk", "move", d.GetSlot())
		to.disks[d.GetSlot()] = content
		delete(from.disks, d.GetSlot())
	}
	return nil
}

// Orphans implements the agent's service.
func (a *fakeAgent) Orphans(context.Context, *agentv1.OrphansRequest) (*agentv1.OrphansResponse, error) {
	return &agentv1.OrphansResponse{Orphans: []*homelabv1.Orphan{{Volid: "local:vm-150-disk-0", Vmid: 150, Ours: noFact()}}, Known: yesFact()}, nil
}

// ListSnapshots implements the agent's service.
func (a *fakeAgent) ListSnapshots(context.Context, *agentv1.ListSnapshotsRequest) (*agentv1.ListSnapshotsResponse, error) {
	a.f.mu.Lock()
	defer a.f.mu.Unlock()
	return &agentv1.ListSnapshotsResponse{Snapshots: slices.Clone(a.snaps), Unusable: a.snapshotFault}, nil
}

// snapshotData is the content of every snapshot.
const snapshotData = "etcd"

var snapshotDigest = fmt.Sprintf("%x", sha256.Sum256([]byte(snapshotData)))

// GetSnapshot implements the agent's service.
func (a *fakeAgent) GetSnapshot(_ *agentv1.GetSnapshotRequest, stream agentv1.AgentService_GetSnapshotServer) error {
	if err := stream.Send(&agentv1.GetSnapshotResponse{Token: []byte(k3sToken)}); err != nil {
		return err
	}
	return stream.Send(&agentv1.GetSnapshotResponse{Data: []byte(snapshotData)})
}

// storeSnapshot stores a snapshot, and rotates the others. The fleet's mutex is held.
func (a *fakeAgent) storeSnapshot(snap *homelabv1.Snapshot, most int32) *homelabv1.Snapshot {
	a.snaps = append(a.snaps, snap)
	for i := len(a.snaps) - 1; i >= 0; i-- {
		if a.snaps[i].GetCluster() != snap.GetCluster() {
			continue
		}
		most--
		if most < 0 {
			a.snaps = slices.Delete(a.snaps, i, i+1)
		}
	}
	return snap
}

// DeleteSnapshot implements the agent's service.
func (a *fakeAgent) DeleteSnapshot(_ context.Context, req *agentv1.DeleteSnapshotRequest) (*agentv1.DeleteSnapshotResponse, error) {
	a.f.mu.Lock()
	defer a.f.mu.Unlock()
	a.snaps = slices.DeleteFunc(a.snaps, func(s *homelabv1.Snapshot) bool { return s.GetName() == req.GetName() })
	return &agentv1.DeleteSnapshotResponse{}, nil
}

func (a *fakeAgent) Prepare(context.Context, *agentv1.PrepareRequest) (*agentv1.PrepareResponse, error) {
	a.f.prepared <- a.Name
	return &agentv1.PrepareResponse{}, nil
}
