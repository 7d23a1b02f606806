package agent

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/driver"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
)

// volumeInSlot returns the volume in a slot of a VM, or "".
func volumeInSlot(vm *homelabv1.VirtualMachine, slot string) string {
	for _, v := range vm.GetVolumes() {
		if v.GetSlot() == slot {
			return v.GetVolid()
		}
	}
	return ""
}

// allocateVolume creates a volume for a VMID. h.mu must be held.
func (h *hypervisor) allocateVolume(vmid int32) string {
	for n := 0; ; n++ {
		volid := fmt.Sprintf("local:%d/vm-%d-disk-%d.raw", vmid, vmid, n)
		if !slices.Contains(h.volumes[vmid], volid) {
			h.volumes[vmid] = append(h.volumes[vmid], volid)
			return volid
		}
	}
}

// freeVolume frees a volume and its data. h.mu must be held.
func (h *hypervisor) freeVolume(vmid int32, volid string) {
	h.volumes[vmid] = slices.DeleteFunc(h.volumes[vmid], func(v string) bool { return v == volid })
	delete(h.data, volid)
}

// findOwnVM finds the VM of an identity; mu is held.
func (h *hypervisor) findOwnVM(id *homelabv1.Identity) (*homelabv1.VirtualMachine, error) {
	vm := h.vms[id.GetVmid()]
	switch {
	case vm == nil:
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "there is no VM %d", id.GetVmid())
	case vm.GetUuid() != id.GetUuid() || vm.GetMark() != id.GetMark():
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is somebody else's", id.GetVmid())
	}
	return vm, nil
}

func (h *hypervisor) Start(_ context.Context, req *driverv1.StartRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	vm, err := h.findOwnVM(req.GetIdentity())
	if err != nil {
		return nil, err
	}
	if vm.GetPower() == homelabv1.Power_POWER_PAUSED {
		if !req.GetResume() {
			return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is paused", vm.GetVmid())
		}
		h.recordCall(report, "resume", fmt.Sprint(vm.GetVmid()))
	} else {
		h.recordCall(report, "start", fmt.Sprint(vm.GetVmid()))
	}
	vm.Power = homelabv1.Power_POWER_RUNNING
	return proto.CloneOf(vm), nil
}

func (h *hypervisor) Stop(_ context.Context, req *driverv1.StopRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	vm, err := h.findOwnVM(req.GetIdentity())
	if err != nil {
		return nil, err
	}
	if err := h.atBoundary("before stop"); err != nil {
		return nil, err
	}

	verb := "shutdown"
	if req.GetForce() {
		verb = "stop"
	}
	h.stops, h.stopTimeout = append(h.stops, verb), req.GetDeadline().AsDuration()
	h.recordCall(report, verb, fmt.Sprint(vm.GetVmid()))
	if h.hangs && !req.GetForce() {
		return nil, errdefs.Errorf(errdefs.ErrUnavailable, "VM %d still runs", vm.GetVmid())
	}
	vm.Power = homelabv1.Power_POWER_STOPPED
	if err := h.atBoundary("stopped"); err != nil {
		return nil, err
	}
	return proto.CloneOf(vm), nil
}

// Destroy removes the volumes first and then the configuration, as qm does.
func (h *hypervisor) Destroy(_ context.Context, req *driverv1.DestroyRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	vmid := req.GetIdentity().GetVmid()
	gone := &homelabv1.VirtualMachine{Vmid: vmid, Power: homelabv1.Power_POWER_ABSENT}
	vm := h.vms[vmid]

	if req.GetHalfBuilt() {
		if vm != nil {
			if !vm.GetHalfBuilt() {
				return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is whole", vmid)
			}
			h.recordCall(report, "destroy", fmt.Sprint(vmid))
			delete(h.vms, vmid)
			if err := h.atBoundary("destroyed"); err != nil {
				return nil, err
			}
		}
		for _, v := range slices.Clone(h.volumes[vmid]) {
			if !slices.Contains(req.GetVolumesBefore(), v) {
				h.recordCall(report, "free", v)
				h.freeVolume(vmid, v)
			}
		}
		return gone, nil
	}

	if vm == nil {
		return gone, nil
	}
	if _, err := h.findOwnVM(req.GetIdentity()); err != nil {
		return nil, err
	}
	switch {
	case vm.GetHalfBuilt():
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is half-built", vmid)
	case vm.GetPower() != homelabv1.Power_POWER_STOPPED:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is not stopped", vmid)
	case vm.GetProtection():
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is protected", vmid)
	case slices.ContainsFunc(vm.GetVolumes(), func(v *homelabv1.Volume) bool { return slices.Contains(req.GetKeepSlots(), v.GetSlot()) }):
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d has a disk to keep", vmid)
	}

	if err := h.atBoundary("before destroy"); err != nil {
		return nil, err
	}
	h.recordCall(report, "destroy", fmt.Sprint(vmid))
	if err := h.atBoundary("destroying"); err != nil {
		delete(h.vms, vmid) // the configuration is gone, the volumes are not
		return nil, err
	}

	for _, v := range vm.GetVolumes() {
		h.freeVolume(vmid, v.GetVolid())
	}
	if err := h.atBoundary("volumes gone"); err != nil {
		// The configuration is removed last, and is emptied before that.
		h.vms[vmid] = &homelabv1.VirtualMachine{Vmid: vmid, Lock: "destroyed", HalfBuilt: true, Power: homelabv1.Power_POWER_STOPPED, Readable: fact.Yes("")}
		return nil, err
	}
	delete(h.vms, vmid)
	if err := h.atBoundary("destroyed"); err != nil {
		return nil, err
	}
	return gone, nil
}

func (h *hypervisor) Reset(_ context.Context, req *driverv1.ResetRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	vm, err := h.findOwnVM(req.GetIdentity())
	if err != nil {
		return nil, err
	}
	h.recordCall(report, "reset", fmt.Sprint(vm.GetVmid()))
	return proto.CloneOf(vm), nil
}

func (h *hypervisor) Adopt(_ context.Context, req *driverv1.AdoptRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	vm := h.vms[req.GetIdentity().GetVmid()]
	if vm.GetUuid() != req.GetIdentity().GetUuid() || vm.GetMark() != "" || vm.GetDigest() != req.GetDigest() {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "VM %d is another one by now", req.GetIdentity().GetVmid())
	}
	h.recordCall(report, "set", fmt.Sprint(vm.GetVmid()))
	vm.Mark = req.GetIdentity().GetMark()
	return proto.CloneOf(vm), nil
}

func (h *hypervisor) Migrate(_ context.Context, req *driverv1.MigrateRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	vm, err := h.findOwnVM(req.GetIdentity())
	if err != nil {
		return nil, err
	}
	h.recordCall(report, "migrate", fmt.Sprint(vm.GetVmid()), req.GetDestination().GetNode())
	delete(h.vms, vm.GetVmid())
	return &homelabv1.VirtualMachine{Vmid: vm.GetVmid(), Power: homelabv1.Power_POWER_ABSENT}, nil
}

func (h *hypervisor) CreateHolder(_ context.Context, req *driverv1.CreateHolderRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	id := req.GetIdentity()
	if h.vms[id.GetVmid()] != nil {
		vm, err := h.findOwnVM(id)
		return proto.CloneOf(vm), err
	}

	if err := h.atBoundary("before holder"); err != nil {
		return nil, err
	}
	h.recordCall(report, "create", fmt.Sprint(id.GetVmid()))
	h.vms[id.GetVmid()] = &homelabv1.VirtualMachine{Vmid: id.GetVmid(), Lock: "create", HalfBuilt: true, Power: homelabv1.Power_POWER_STOPPED, Readable: fact.Yes("")}
	if err := h.atBoundary("holder half-built"); err != nil {
		return nil, err
	}

	vm := &homelabv1.VirtualMachine{
		Vmid: id.GetVmid(), Name: req.GetName(), Uuid: id.GetUuid(), Mark: id.GetMark(), Power: homelabv1.Power_POWER_STOPPED, Readable: fact.Yes(""),
	}
	h.vms[id.GetVmid()] = vm
	if err := h.atBoundary("holder made"); err != nil {
		return nil, err
	}
	return proto.CloneOf(vm), nil
}

func (h *hypervisor) MoveDisk(_ context.Context, req *driverv1.MoveDiskRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	from, err := h.findOwnVM(req.GetFrom())
	if err != nil {
		return nil, err
	}
	to, err := h.findOwnVM(req.GetTo())
	if err != nil {
		return nil, err
	}

	in := func(vm *homelabv1.VirtualMachine) int {
		return slices.IndexFunc(vm.GetVolumes(), func(v *homelabv1.Volume) bool { return v.GetSlot() == req.GetSlot() })
	}
	i := in(from)
	switch {
	case i < 0 && in(to) >= 0:
		return proto.CloneOf(to), nil
	case i < 0:
		return nil, errdefs.Errorf(errdefs.ErrNotFound, "no disk %s", req.GetSlot())
	case in(to) >= 0:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "both have a disk %s", req.GetSlot())
	case from.GetPower() != homelabv1.Power_POWER_STOPPED || to.GetPower() != homelabv1.Power_POWER_STOPPED:
		return nil, errdefs.Errorf(errdefs.ErrRefused, "one of them is not stopped")
	}

	if err := h.atBoundary("before move"); err != nil {
		return nil, err
	}
	h.recordCall(report, "disk", "move", fmt.Sprint(from.GetVmid()), req.GetSlot())
	old := from.GetVolumes()[i].GetVolid()
	volid := h.allocateVolume(to.GetVmid())
	if content, ok := h.data[old]; ok {
		h.data[volid] = content
	}
	from.Volumes = slices.Delete(from.GetVolumes(), i, i+1)
	h.freeVolume(from.GetVmid(), old)
	to.Volumes = append(to.Volumes, &homelabv1.Volume{Volid: volid, Slot: req.GetSlot()})
	if err := h.atBoundary("moved"); err != nil {
		return nil, err
	}
	return proto.CloneOf(to), nil
}

func (h *hypervisor) Orphans(context.Context) (*driverv1.OrphansResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := &driverv1.OrphansResponse{Known: fact.Yes("")}
	for vmid, volumes := range h.volumes {
		for _, v := range volumes {
			if !slices.ContainsFunc(h.vms[vmid].GetVolumes(), func(of *homelabv1.Volume) bool { return of.GetVolid() == v }) {
				r.Orphans = append(r.Orphans, &homelabv1.Orphan{Volid: v, Vmid: vmid, Storage: strings.Split(v, ":")[0]})
			}
		}
	}
	slices.SortFunc(r.Orphans, func(a, b *homelabv1.Orphan) int { return int(a.GetVmid() - b.GetVmid()) })
	return r, nil
}

func (h *hypervisor) Config(_ context.Context, id *homelabv1.Identity) ([]byte, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	vm, err := h.findOwnVM(id)
	if err != nil {
		return nil, err
	}
	return []byte("name: " + vm.GetName() + "\nciuser: ubuntu\n"), nil
}

func (h *hypervisor) CreateTemplate(context.Context, *driverv1.CreateTemplateRequest, driver.Report) (*homelabv1.VirtualMachine, error) {
	return nil, errdefs.Errorf(errdefs.ErrUnsupported, "templates")
}

func (h *hypervisor) Storages(context.Context) ([]*homelabv1.Storage, error) {
	return nil, errdefs.Errorf(errdefs.ErrUnsupported, "storages")
}

func (h *hypervisor) CheckDestroy(_ context.Context, req *driverv1.CheckDestroyRequest) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.checked = req
	if _, err := h.findOwnVM(req.GetIdentity()); err != nil {
		return err
	}
	return h.destroyErr
}
