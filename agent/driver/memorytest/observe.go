package memorytest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/homeiac/homelab/agent/driver/proxmox/vmconfig"
	driverv1 "github.com/homeiac/homelab/gen/homelab/driver/v1"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/errdefs"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
	"github.com/homeiac/homelab/internal/pve/space"
)

// Observe implements driver.Driver. It reads no file.
func (d *hostDriver) Observe(ctx context.Context, _ bool) (*driverv1.ObserveResponse, error) {
	h := d.host
	h.site.Lock()
	defer h.site.Unlock()
	switch {
	case ctx.Err() != nil:
		return nil, fmt.Errorf("observe: %w", ctx.Err())
	case !d.isAlive():
		return nil, errDead
	case h.Unreadable:
		return &driverv1.ObserveResponse{VmsKnown: fact.Unknownf("%v", errUnreadable), ClusterVmidsKnown: fact.Unknownf("%v", errUnreadable)}, nil
	}

	seen := &driverv1.ObserveResponse{
		VmsKnown: fact.Yes(""), AllowsContent: true, ClusterVmids: h.listClusterGuests(), ClusterVmidsKnown: h.quorumFact(),
		LeftoverVmids: h.listLeftoverVMIDs(),
	}
	for _, v := range h.SortedVMs() {
		vm := h.observeVM(v)
		seen.Vms = append(seen.Vms, vm)
		if !space.CountsMemory(vm) {
			continue
		}

		seen.GuestsMemoryBytes += vm.GetMemoryBytes()
		if v.Mark == "" && v.State == Stopped {
			seen.IdleMemoryBytes += vm.GetMemoryBytes()
		}
	}
	return seen, nil
}

func (h *Host) quorumFact() *homelabv1.Fact {
	if !h.HasQuorum() {
		return fact.Unknownf("/etc/pve has no quorum: too few hosts of cluster %s are reachable (pvecm status)", h.cluster.name)
	}
	return fact.Yes("")
}

func (h *Host) listClusterGuests() (guests []*homelabv1.ClusterVmid) {
	for _, node := range h.cluster.hosts {
		for _, v := range node.VMs {
			guests = append(guests, &homelabv1.ClusterVmid{
				Vmid: v.VMID, Node: node.Name, Type: "qemu", Name: v.Name, Mark: v.Mark, Uuid: v.UUID, Addresses: slices.Clone(v.fixedAddresses),
			})
		}
	}
	for _, other := range h.OtherGuests {
		guests = append(guests, proto.CloneOf(other))
	}

	slices.SortFunc(guests, func(a, b *homelabv1.ClusterVmid) int { return cmp.Compare(a.GetVmid(), b.GetVmid()) })
	return guests
}

func (h *Host) listLeftoverVMIDs() (vmids []int32) {
	for _, volume := range h.Volumes {
		if h.isLeftover(volume) {
			vmids = append(vmids, volume.owner)
		}
	}
	slices.Sort(vmids)
	return slices.Compact(vmids)
}

// observeVM adds to the description of a VM what the real driver reports only in an observation.
func (h *Host) observeVM(v *VM) *homelabv1.VirtualMachine {
	vm := h.describeVM(v.VMID)
	isIdle := len(vm.GetTasks()) == 0
	jobMayUnlock := v.Lock == parse.BackupLock && h.IsBackingUp()
	vm.StaleLock = v.Lock != "" && !vm.GetHalfBuilt() && isIdle && !jobMayUnlock

	for _, drive := range vm.GetDrives() {
		isImage := strings.HasPrefix(drive.GetVolid(), LocalStorage+":") && !strings.HasPrefix(drive.GetVolid(), LocalStorage+":iso/")
		drive.Missing = v.Mark != "" && isIdle && isImage && h.Volumes[drive.GetVolid()] == nil
	}

	past := h.historyOf(v.VMID)
	for _, failure := range past.failedBackups {
		vm.FailedBackups = append(vm.FailedBackups, proto.CloneOf(failure))
	}
	if !past.backupEnded.IsZero() {
		vm.BackupsEnded = map[string]*timestamppb.Timestamp{NASStorage: timestamppb.New(past.backupEnded)}
	}
	return vm
}

// describeVM returns the VM with a VMID, which may be absent.
func (h *Host) describeVM(vmid int32) *homelabv1.VirtualMachine {
	v := h.VMs[vmid]
	if v == nil {
		return vmconfig.Absent(vmid)
	}

	vm := proto.CloneOf(v.described)
	vm.LinkedClones = h.listLinkedClones(v)
	v.describePower(vm)
	v.describeGuestAgent(vm)
	for _, t := range h.tasksOf(vmid) {
		vm.Tasks = append(vm.Tasks, t.upid.Text)
	}

	past := h.historyOf(vmid)
	if !past.lastRestore.IsZero() {
		vm.LastRestore = timestamppb.New(past.lastRestore)
	}
	if vm.GetPower() != homelabv1.Power_POWER_STOPPED || v.Template {
		return vm
	}
	vm.LastStart = past.lastStart
	if t := past.lastStop; t.Text != "" {
		vm.LastStop = &homelabv1.Task{Type: t.Type, User: t.User, Status: t.Status, Ended: timestamppb.New(t.End), Upid: t.Text}
	}
	return vm
}

func (v *VM) describePower(vm *homelabv1.VirtualMachine) {
	switch {
	case v.Fault == ProcessUnknown:
		vm.PowerReason = "its process cannot be checked"
		vm.Process = fact.Unknown("the pid file cannot be read")
		return
	case v.State == Stopped:
		vm.Power = homelabv1.Power_POWER_STOPPED
		vm.Process = fact.No("the VM has no QEMU process")
		return
	case v.State == Prelaunch:
		vm.Power = homelabv1.Power_POWER_STOPPED
		vm.QemuStatus = v.State.String()
		vm.Process = fact.No("QEMU runs only for a backup")
		return
	}

	vm.Process = fact.Yes("")
	vm.ProcessStarted = timestamppb.New(v.processStarted)
	switch {
	case v.Fault == QEMUHangs:
		vm.PowerReason = "its process is running, but QEMU does not report its state"
	case v.State == Paused:
		vm.Power = homelabv1.Power_POWER_PAUSED
		vm.QemuStatus = v.State.String()
		vm.PowerReason = "QEMU says paused"
	default:
		vm.Power = homelabv1.Power_POWER_RUNNING
		vm.QemuStatus = v.State.String()
	}
}

func (v *VM) describeGuestAgent(vm *homelabv1.VirtualMachine) {
	switch {
	case !v.hasAgent:
		vm.GuestAgent = fact.Unknown("no guest agent configured")
	case v.State != Running:
		vm.GuestAgent = fact.No("the VM is not running")
	case !v.GuestAgent:
		vm.GuestAgent = fact.No("no response in 300 ms")
	case v.Addresses != nil:
		vm.GuestAgent = fact.Yes("")
		vm.Addresses = slices.Clone(v.Addresses)
	default:
		vm.GuestAgent = fact.Yes("")
		vm.Addresses = slices.Clone(v.fixedAddresses)
	}
}

// Inspect implements driver.Driver.
func (d *hostDriver) Inspect(_ context.Context, vmid int32) (seen *driverv1.InspectResponse, err error) {
	if vmid < 100 {
		return nil, errdefs.Errorf(errdefs.ErrInvalid, "VMID %d", vmid)
	}
	err = d.withSession(discardEvent, func(*session) error {
		h := d.host
		seen = &driverv1.InspectResponse{Vm: h.describeVM(vmid), Volumes: h.listVolumes(vmid), VolumesKnown: h.listedFact(), Unlisted: maps.Clone(h.Unlisted)}
		return nil
	})
	return seen, err
}

// listVolumes returns the volumes that a VM references, and the other volumes of its VMID.
func (h *Host) listVolumes(vmid int32) []*homelabv1.Volume {
	volumes := map[string]*homelabv1.Volume{}
	for _, volume := range h.VolumesOf(vmid) {
		volumes[volume.ID] = &homelabv1.Volume{Volid: volume.ID, SizeBytes: volume.Size}
	}
	if v := h.VMs[vmid]; v != nil {
		for _, d := range v.config.Main.Drives() {
			if d.IsVolume() && !parse.IsISO(d.Volid) {
				volumes[d.Volid] = &homelabv1.Volume{Volid: d.Volid, Slot: d.Slot, SizeBytes: d.SizeBytes}
			}
		}
	}
	return slices.SortedFunc(maps.Values(volumes), func(a, b *homelabv1.Volume) int { return cmp.Compare(a.GetVolid(), b.GetVolid()) })
}

// listedFact says whether all storages can be listed.
func (h *Host) listedFact() *homelabv1.Fact {
	if len(h.Unlisted) > 0 {
		return fact.Unknown(strings.Join(slices.Sorted(maps.Values(h.Unlisted)), "; "))
	}
	return fact.Yes("")
}

// Orphans implements driver.Optional.
func (d *hostDriver) Orphans(context.Context) (*driverv1.OrphansResponse, error) {
	h := d.host
	h.site.Lock()
	defer h.site.Unlock()
	if err := cmp.Or(d.checkReadable(), h.checkQuorum()); err != nil {
		return &driverv1.OrphansResponse{Known: fact.Unknownf("%v", err)}, nil
	}

	seen := &driverv1.OrphansResponse{Known: h.listedFact()}
	for _, volume := range h.sortedVolumes() {
		if h.isLeftover(volume) && len(h.tasksOf(volume.owner)) == 0 {
			seen.Orphans = append(seen.Orphans, &homelabv1.Orphan{
				Host: h.Name, Volid: volume.ID, Vmid: volume.owner, Storage: LocalStorage, SizeBytes: volume.Size,
			})
		}
	}
	return seen, nil
}

// Config implements driver.Optional.
func (d *hostDriver) Config(_ context.Context, id *homelabv1.Identity) (text []byte, err error) {
	if err := vmconfig.CheckIdentity(id); err != nil {
		return nil, err
	}
	err = d.withSession(discardEvent, func(*session) error {
		v, err := d.host.findVM(id.GetVmid())
		if err != nil {
			return err
		}
		if err := vmconfig.CheckOurs(id, v.config); err != nil {
			return err
		}
		text = []byte(v.text)
		return nil
	})
	return text, err
}
