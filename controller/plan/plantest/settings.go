package plantest

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/homeiac/homelab/controller/plan/change"
	"github.com/homeiac/homelab/controller/records"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// hardware returns the VM that the controller requests for a guest. An unresolved memory percentage is 1 GiB.
func (w *World) hardware(g *spec.Guest, host string, r records.Guest) *homelabv1.Hardware {
	hw, err := change.Hardware(w.Spec, w.Spec.Hosts[host], g, r.MACs, r.MemoryBytes)
	if err != nil {
		w.recordViolation("%s is to be on %s, which lacks something: %v", g.Name, host, err)
		hw = &homelabv1.Hardware{}
	}
	if hw.GetMemoryBytes() == 0 {
		hw.MemoryBytes = 1 << 30
	}
	return proto.Clone(hw).(*homelabv1.Hardware) // it shares lists with the Spec
}

// applySettings applies a step's changes to a VM. A killed step applies only the first. applied is what the VM got last.
func (w *World) applySettings(h *Host, s *homelabv1.Step, vm *VM, applied *homelabv1.Hardware, how Outcome) {
	wanted := w.Spec.Guests[vm.Guest]
	if wanted == nil {
		w.recordViolation("step %s changes %s, which the Spec does not name", s.GetId(), vm.Guest)
		return
	}

	r := w.Records[vm.Guest]
	inside := change.GuestSettings(w.Spec, wanted)
	target := change.Target(w.hardware(r.AsCreated(wanted), h.Name, r), vm.Hardware, applied)

	for _, c := range s.GetChanges() {
		switch {
		case c.GetCost() != homelabv1.ChangeCost_CHANGE_COST_LIVE && c.GetCost() != homelabv1.ChangeCost_CHANGE_COST_RESTART:
			w.recordViolation("step %s changes %s, which costs %s", s.GetId(), c.GetSetting(), c.GetCost())
		case setting.Parse(c).IsInGuest():
			if !vm.Booted || vm.Power != homelabv1.Power_POWER_RUNNING {
				w.recordViolation("step %s changes %s in VM %d, which has not booted", s.GetId(), c.GetSetting(), vm.VMID)
			}
			vm.Inside[c.GetSetting()] = inside[c.GetSetting()]
			if setting.Parse(c).IsAddress() {
				vm.configureAddresses(w.hardware(wanted, h.Name, r))
			}
		default:
			w.applySetting(s, vm, c, target)
		}
		if how == Killed {
			return
		}
	}
}

// proxmoxKeys maps settings to the keys under which Proxmox lists them as pending.
var proxmoxKeys = map[string]string{"cpus": "cores", "pci": "hostpci0"}

// applySetting changes one setting of a VM.
func (w *World) applySetting(s *homelabv1.Step, vm *VM, c *homelabv1.Change, target *homelabv1.Hardware) {
	hw := vm.Hardware
	changed := setting.Parse(c)
	name := cmp.Or(changed.Device, changed.Option, string(changed.Key))
	switch {
	case changed.Is(setting.Backup), changed.Option == "backup":
		vm.Hardware = WithBackups(hw)
		for _, d := range diskslot.AllDisks(WithBackups(target)) {
			if i := indexOfSlot(diskslot.AllDisks(vm.Hardware), d.GetSlot()); i >= 0 && (changed.Is(setting.Backup) || d.GetSlot() == name) {
				diskslot.AllDisks(vm.Hardware)[i].Backup = d.GetBackup()
			}
		}
	case changed.IsDevice(setting.SystemDisk, setting.DataDisk):
		w.setDisk(s, vm, name, target)
	case changed.Is(setting.SystemDisk, setting.DataDisk):
		diskslot.AllDisks(hw)[indexOfSlot(diskslot.AllDisks(hw), name)].Options = diskslot.AllDisks(target)[indexOfSlot(diskslot.AllDisks(target), name)].GetOptions()
	case changed.Is(setting.NIC):
		w.setNIC(s, vm, changed.Setting, target)
	case changed.Is(setting.Options, setting.Pool):
		hw.Options = target.GetOptions()
	case changed.Is(setting.CPUs):
		hw.Cpus = target.GetCpus()
	case changed.Is(setting.Memory):
		hw.MemoryBytes = target.GetMemoryBytes()
	case changed.Is(setting.Machine):
		hw.Machine = target.GetMachine()
	case changed.Is(setting.PCI):
		hw.Pci = target.GetPci()
	case changed.Is(setting.USB):
		hw.Usb = target.GetUsb()
	case changed.Is(setting.Hookscript):
		hw.Hookscript = target.GetHookscript()
	case changed.Is(setting.Startup):
		hw.Startup = target.GetStartup()
	case changed.Is(setting.Tags):
		hw.Tags = target.GetTags()
	case changed.Is(setting.OnBoot):
		hw.Onboot = target.GetOnboot()
		vm.OnBoot = target.GetOnboot()
	default:
		w.recordViolation("step %s changes %s, which no VM has", s.GetId(), c.GetSetting())
	}

	if c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RESTART && vm.Power != homelabv1.Power_POWER_STOPPED {
		if key := proxmoxKeys[name]; key != "" {
			name = key
		}
		vm.Pending = append(vm.Pending, name)
	}
}

// setNIC adds, changes or removes an interface. Proxmox unplugs it for another MTU or number of queues.
func (w *World) setNIC(s *homelabv1.Step, vm *VM, nic setting.Setting, target *homelabv1.Hardware) {
	i := nic.Position()
	have := vm.Hardware.GetNics()
	want := target.GetNics()
	switch {
	case i >= len(want):
		vm.Hardware.Nics = have[:min(i, len(have))]
	case i >= len(have):
		vm.Hardware.Nics = append(have, want[i])
	default:
		replugs := have[i].GetMtu() != want[i].GetMtu() || have[i].GetOptions()["queues"] != want[i].GetOptions()["queues"]
		inThisStep := slices.ContainsFunc(s.GetChanges(), func(c *homelabv1.Change) bool {
			other := setting.Parse(c)
			return other.Device == nic.Device && (other.Option == "" || other.Option == "queues")
		})
		if replugs && inThisStep && vm.Power != homelabv1.Power_POWER_STOPPED {
			w.recordViolation("step %s unplugs %s of VM %d while it runs", s.GetId(), nic.Device, vm.VMID)
		}
		have[i] = want[i]
	}
}

// WithBackups returns a copy of the hardware as an agent reports it: each disk says whether backups have it.
func WithBackups(hw *homelabv1.Hardware) *homelabv1.Hardware {
	if hw.GetSystemDisk() == nil {
		return hw
	}
	hw = proto.CloneOf(hw)
	usual := homelabv1.Backup_BACKUP_INCLUDE
	if hw.GetExcludeFromBackup() {
		usual = homelabv1.Backup_BACKUP_EXCLUDE
	}
	for _, d := range diskslot.AllDisks(hw) {
		d.Backup = cmp.Or(d.GetBackup(), usual)
	}
	hw.ExcludeFromBackup = hw.GetSystemDisk().GetBackup() == homelabv1.Backup_BACKUP_EXCLUDE
	return hw
}

func indexOfSlot(disks []*homelabv1.Disk, slot string) int {
	return slices.IndexFunc(disks, func(d *homelabv1.Disk) bool { return d.GetSlot() == slot })
}

// setDisk adds or grows a disk.
func (w *World) setDisk(s *homelabv1.Step, vm *VM, slot string, target *homelabv1.Hardware) {
	if slot == diskslot.System {
		if target.GetSystemDisk().GetSizeBytes() < vm.Hardware.GetSystemDisk().GetSizeBytes() {
			w.recordViolation("step %s shrinks the disk of VM %d", s.GetId(), vm.VMID)
		}
		vm.Hardware.SystemDisk.SizeBytes = target.GetSystemDisk().GetSizeBytes()
		return
	}

	have := indexOfSlot(vm.Hardware.GetDataDisks(), slot)
	want := indexOfSlot(target.GetDataDisks(), slot)
	switch {
	case want < 0:
		w.recordViolation("step %s unplugs disk %s of VM %d, and leaves it where the VM's destruction frees it", s.GetId(), slot, vm.VMID)
	case slices.Contains(vm.Plugged, slot):
		w.recordViolation("step %s changes %s of VM %d, which belongs to another VMID", s.GetId(), slot, vm.VMID)
	case have < 0:
		w.addDisk(vm, target.GetDataDisks()[want])
	default:
		if target.GetDataDisks()[want].GetSizeBytes() < vm.Hardware.GetDataDisks()[have].GetSizeBytes() {
			w.recordViolation("step %s shrinks disk %s of VM %d", s.GetId(), slot, vm.VMID)
		}
		vm.Hardware.DataDisks[have] = target.GetDataDisks()[want]
	}
}
