package agent

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/homeiac/homelab/agent/driver"
	"github.com/homeiac/homelab/agent/driver/memorytest"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
)

// recordingDriver is the driver in memory, with a record of what the agent has asked of it.
type recordingDriver struct {
	driver.Full

	// calls are the commands that have begun to change something, such as "qm start 201".
	calls []string
	// stops are the Stop calls: shutdown or stop. stopTimeout is the timeout of the last one.
	stops       []string
	stopTimeout time.Duration
	// checked is the last request of CheckDestroy. destroyErr replaces its result if it is set.
	checked    *driverv1.CheckDestroyRequest
	destroyErr error
	// refusedSlot is the slot whose disk MoveDisk refuses to move.
	refusedSlot string
}

func (d *recordingDriver) recordChange(c memorytest.Change) {
	if c.Kind == memorytest.CallBegins {
		d.calls = append(d.calls, c.Text)
	}
}

func (d *recordingDriver) Stop(ctx context.Context, req *driverv1.StopRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	verb := "shutdown"
	if req.GetForce() {
		verb = "stop"
	}
	d.stops = append(d.stops, verb)
	d.stopTimeout = req.GetDeadline().AsDuration()
	return d.Full.Stop(ctx, req, report)
}

func (d *recordingDriver) CheckDestroy(ctx context.Context, req *driverv1.CheckDestroyRequest) error {
	d.checked = req
	if d.destroyErr != nil {
		return d.destroyErr
	}
	return d.Full.CheckDestroy(ctx, req)
}

func (d *recordingDriver) MoveDisk(ctx context.Context, req *driverv1.MoveDiskRequest, report driver.Report) (*homelabv1.VirtualMachine, error) {
	if req.GetSlot() == d.refusedSlot {
		return nil, errdefs.Errorf(errdefs.ErrRefused, "the volume no longer exists")
	}
	return d.Full.MoveDisk(ctx, req, report)
}

// change runs f with the mutex of Proxmox in memory.
func (w *world) change(f func()) {
	w.site.Lock()
	defer w.site.Unlock()
	f()
}

// killAt kills each run of a command at a boundary.
func (w *world) killAt(boundary memorytest.Boundary, command string) {
	w.site.AtBoundary = func(at memorytest.Boundary, running string) error {
		if at == boundary && running == command {
			return errKilled
		}
		return nil
	}
}

// answerExec makes the QEMU guest agents run their commands with a function.
func (w *world) answerExec(exec func(*driverv1.ExecRequest) (*driverv1.ExecResponse, error)) {
	w.change(func() {
		w.site.Exec = func(_ *memorytest.VM, req *driverv1.ExecRequest) (*driverv1.ExecResponse, error) { return exec(req) }
	})
}

// writeConfig gives a VMID a configuration.
func (w *world) writeConfig(vmid int32, text string) (vm *memorytest.VM) {
	w.change(func() { vm = w.host.WriteConfig(vmid, text) })
	return vm
}

// removeConfig removes a VM, and leaves its volumes.
func (w *world) removeConfig(vmid int32) { w.change(func() { w.host.RemoveConfig(vmid) }) }

// addVM adds a stopped VM without disks.
func (w *world) addVM(id *homelabv1.Identity, name string) *memorytest.VM {
	return w.writeConfig(id.GetVmid(), fmt.Sprintf("#%s\nagent: 1\nname: %s\nsmbios1: uuid=%s\n", id.GetMark(), name, id.GetUuid()))
}

// addRunningVM adds the VM of guest k3s-1, unless that runs already. Its QEMU guest agent does not answer.
func (w *world) addRunningVM() *memorytest.VM {
	w.t.Helper()
	vm := w.addVM(w.want().GetIdentity(), "k3s-1")
	w.change(func() {
		if vm.State == memorytest.Running {
			return
		}
		if err := w.host.StartVM(vm); err != nil {
			w.t.Fatal(err)
		}
	})
	return vm
}

// setVM changes a setting of a VM, as qm set does.
func (w *world) setVM(vmid int32, key, value string) {
	w.t.Helper()
	w.change(func() {
		if err := w.host.SetVM(w.host.VMs[vmid], map[string]string{key: value}); err != nil {
			w.t.Fatal(err)
		}
	})
}

// setUUID gives VM 201 another uuid at once, even if it runs.
func (w *world) setUUID(uuid string) {
	w.change(func() {
		vm := w.host.VMs[201]
		w.host.WriteConfig(201, strings.Replace(vm.Config(), "uuid="+vm.UUID, "uuid="+uuid, 1))
	})
}

// setState puts VM 201 into a state, without a task.
func (w *world) setState(state memorytest.VMState) {
	w.change(func() { w.host.VMs[201].State = state })
}

func (w *world) setFault(fault memorytest.Fault) { w.change(func() { w.host.VMs[201].Fault = fault }) }

func (w *world) setGuestAgent(answers bool) {
	w.change(func() { w.host.VMs[201].GuestAgent = answers })
}

// vm returns a VM as the driver reports it, or nil if it does not exist.
func (w *world) vm(vmid int32) *homelabv1.VirtualMachine {
	w.t.Helper()
	unreadable := false
	w.change(func() { unreadable, w.host.Unreadable = w.host.Unreadable, false })
	defer w.change(func() { w.host.Unreadable = unreadable })

	seen, err := w.driver.Inspect(w.t.Context(), vmid)
	if err != nil {
		w.t.Fatal(err)
	}
	if seen.GetVm().GetPower() == homelabv1.Power_POWER_ABSENT {
		return nil
	}
	return seen.GetVm()
}

// addVolumes creates volumes that no configuration references.
func (w *world) addVolumes(volids ...string) {
	w.change(func() {
		for _, volid := range volids {
			w.host.AddVolume(volid, 1<<30)
		}
	})
}

// volumes returns the volumes of a VMID, without its cloud-init drive.
func (w *world) volumes(vmid int32) (volids []string) {
	w.change(func() {
		for _, volume := range w.host.VolumesOf(vmid) {
			if !strings.Contains(volume.ID, "cloudinit") {
				volids = append(volids, volume.ID)
			}
		}
	})
	return volids
}

// dataOf returns the content of a VM's disk scsi1, or "" if it has no such disk.
func (w *world) dataOf(vmid int32) (content string) {
	w.change(func() {
		if vm := w.host.VMs[vmid]; vm != nil && vm.Disks["scsi1"] != nil {
			content = vm.Disks["scsi1"].Content
		}
	})
	return content
}
