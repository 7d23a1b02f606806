// Command example is the smallest driver that can create, start, stop and destroy a guest. Its VMs are entries of
// a map. It imports only public packages, so a copy builds in any module. docs/developers/drivers.md explains it.
package main

import (
	"context"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/agent/driver"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
)

func main() { driver.Serve(&memory{vms: make(map[int32]*homelabv1.VirtualMachine)}) }

// yes returns a true fact. An unset fact is unknown, and nothing is planned on it.
func yes() *homelabv1.Fact { return &homelabv1.Fact{Truth: homelabv1.Truth_TRUTH_YES} }

// memory is a driver that keeps its VMs in memory.
type memory struct {
	driver.Unimplemented
	mu  sync.Mutex
	vms map[int32]*homelabv1.VirtualMachine
}

// changeVM compares the identity with the VM, applies do to the VM, and returns a copy of the result.
func (m *memory) changeVM(id *homelabv1.Identity, do func(vm *homelabv1.VirtualMachine)) (*homelabv1.VirtualMachine, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	vm := m.vms[id.GetVmid()]
	switch {
	case vm == nil:
		return nil, driver.Errorf(driver.ErrNotFound, "there is no VM %d", id.GetVmid())
	case vm.GetUuid() != id.GetUuid() || vm.GetMark() != id.GetMark():
		return nil, driver.Errorf(driver.ErrRefused, "VM %d is another one", id.GetVmid())
	}
	do(vm)
	return proto.Clone(vm).(*homelabv1.VirtualMachine), nil
}

func (m *memory) Observe(context.Context, bool) (*driverv1.ObserveResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	seen := &driverv1.ObserveResponse{VmsKnown: yes(), ClusterVmidsKnown: yes()}
	for _, vm := range m.vms {
		seen.Vms = append(seen.Vms, proto.Clone(vm).(*homelabv1.VirtualMachine))
	}
	return seen, nil
}

func (m *memory) Inspect(_ context.Context, vmid int32) (*driverv1.InspectResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	vm := m.vms[vmid]
	if vm == nil {
		vm = &homelabv1.VirtualMachine{Vmid: vmid, Power: homelabv1.Power_POWER_ABSENT}
	}
	return &driverv1.InspectResponse{Vm: proto.Clone(vm).(*homelabv1.VirtualMachine), VolumesKnown: yes()}, nil
}

func (m *memory) Create(_ context.Context, req *driverv1.CreateRequest, _ driver.Report) (*homelabv1.VirtualMachine, error) {
	id := req.GetIdentity()
	want := req.GetHardware()
	m.mu.Lock()
	if m.vms[id.GetVmid()] == nil {
		m.vms[id.GetVmid()] = &homelabv1.VirtualMachine{
			Vmid: id.GetVmid(), Uuid: id.GetUuid(), Mark: id.GetMark(), Name: want.GetName(), Cpus: want.GetCpus(), MemoryBytes: want.GetMemoryBytes(),
			Power: homelabv1.Power_POWER_STOPPED, Readable: yes(),
		}
	}
	m.mu.Unlock()
	return m.changeVM(id, func(*homelabv1.VirtualMachine) {}) // refuses another VM with this VMID
}

func (m *memory) Update(_ context.Context, req *driverv1.UpdateRequest, _ driver.Report) (*homelabv1.VirtualMachine, error) {
	return nil, driver.Errorf(driver.ErrUnsupported, "VM %d cannot be changed", req.GetIdentity().GetVmid())
}

func (m *memory) Start(_ context.Context, req *driverv1.StartRequest, _ driver.Report) (*homelabv1.VirtualMachine, error) {
	return m.changeVM(req.GetIdentity(), func(vm *homelabv1.VirtualMachine) { vm.Power = homelabv1.Power_POWER_RUNNING })
}

func (m *memory) Stop(_ context.Context, req *driverv1.StopRequest, _ driver.Report) (*homelabv1.VirtualMachine, error) {
	return m.changeVM(req.GetIdentity(), func(vm *homelabv1.VirtualMachine) { vm.Power = homelabv1.Power_POWER_STOPPED })
}

func (m *memory) Destroy(_ context.Context, req *driverv1.DestroyRequest, _ driver.Report) (*homelabv1.VirtualMachine, error) {
	vm, err := m.changeVM(req.GetIdentity(), func(vm *homelabv1.VirtualMachine) {
		if vm.GetPower() == homelabv1.Power_POWER_STOPPED {
			delete(m.vms, vm.GetVmid())
			vm.Power = homelabv1.Power_POWER_ABSENT
		}
	})
	if err == nil && vm.GetPower() != homelabv1.Power_POWER_ABSENT {
		return nil, driver.Errorf(driver.ErrRefused, "VM %d runs", vm.GetVmid())
	}
	return vm, err
}

func (m *memory) Exec(context.Context, *driverv1.ExecRequest) (*driverv1.ExecResponse, error) {
	return nil, driver.Errorf(driver.ErrUnsupported, "these VMs have no guest agent")
}

// Config returns the VM's configuration. The agent saves it before it destroys a VM, so a driver without Config
// cannot delete or recreate a guest.
func (m *memory) Config(_ context.Context, id *homelabv1.Identity) ([]byte, error) {
	vm, err := m.changeVM(id, func(*homelabv1.VirtualMachine) {})
	return []byte(vm.String()), err
}
