package assess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/pve/diskslot"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/spec"
)

// AwaitsAdoption reports whether the guest has no VM yet, and its entry names a VM without a marker.
func (g *Guest) AwaitsAdoption() bool {
	if g.Situation != Foreign || g.VM != nil || len(g.Renumbered) > 0 {
		return false
	}
	return g.isAdoptedByApply(g.Host.VMs[int32(g.Want.VMID)])
}

func (g *Guest) isAdoptedByApply(vm *homelabv1.VirtualMachine) bool {
	isNamed := g.SpecEntry != nil && g.SpecEntry.NamesVM(vm.GetVmid(), vm.GetMacs())
	return isNamed && vm.GetMark() == "" && !g.HasLostMark(g.Host.Name, vm)
}

// appliesChange reports whether apply makes a change of an adopted VM's hardware. Only the keys in the guest's own entry
// count, and a system disk only at scsi0.
func (dr Drift) appliesChange(c *homelabv1.Change) bool {
	key := setting.Parse(c).Key.TopLevel()
	ofSystemDisk := key == "disk" || key == "backup"
	return dr.g.Want.SetsKey(key) && (!ofSystemDisk || dr.g.VM.GetHardware().GetSystemDisk() != nil)
}

// SkippedChanges describes what apply does not change in an adopted VM, each with the fix that changes it.
func (dr Drift) SkippedChanges() []blocker.Reason {
	want := dr.g.SpecEntry
	if !dr.g.Adopted() || want == nil || dr.g.VM.GetHardware() == nil {
		return nil
	}

	all := dr.skippedSystemDiskChanges()
	named := map[string]bool{}
	for i, nic := range dr.g.VM.GetHardware().GetNics() {
		if i >= len(want.NICs) {
			break
		}
		if mac := want.NICs[i].MAC; mac != "" && !strings.EqualFold(mac, nic.GetMac()) {
			all = append(all, blocker.Info(fmt.Sprintf("net%d.mac %s -> %s is not applied to an adopted VM", i, nic.GetMac(), mac)).With(dr.readoptFix("change it in Proxmox")))
		}

		wanted := "dhcp"
		if a := want.NICs[i].Address; a.IsValid() {
			wanted = a.String()
		}
		if has := nic.GetAddress(); has != "" && has != wanted {
			named[change.AddressSetting(i)] = true
			all = append(all, blocker.Info(fmt.Sprintf("%s %s -> %s is not applied to an adopted VM", change.AddressSetting(i), has, wanted)).With(
				dr.readoptFix(fmt.Sprintf("change it in Proxmox (VM %d, Cloud-Init, IP Config) and restart the VM", dr.g.VM.GetVmid()))))
		}
	}

	inVM, inGuest := dr.changedSinceAdoption(want)
	if len(inVM) > 0 {
		all = append(all, blocker.Info(strings.Join(inVM, ", ")+": changed in the Spec, but an adopted VM uses only the values in its own entry").With(
			dr.st.EditKeyFix("guests."+dr.g.Name, "set the value in guests.%s", dr.g.Name)))
	}
	inGuest = slices.DeleteFunc(inGuest, func(name string) bool { return named[name] })
	if len(inGuest) > 0 {
		all = append(all, blocker.Info(strings.Join(inGuest, ", ")+": changed in the Spec, but not applied to an adopted VM").With(dr.readoptFix("change the guest by hand or leave it as it is")))
	}
	return all
}

// readoptFix returns the fix that changes an adopted VM by hand and records the change.
func (dr Drift) readoptFix(byHand string) remediation.Fix {
	return remediation.Manual(byHand).Then(remediation.Adopt, dr.g.Name, "-f", dr.st.File())
}

// skippedSystemDiskChanges describes the differences of a system disk that is not at scsi0.
func (dr Drift) skippedSystemDiskChanges() []blocker.Reason {
	g := dr.g
	hw := dr.g.VM.GetHardware()
	have := diskslot.SystemDiskOf(hw)
	want, err := change.Hardware(dr.st.Spec, g.Host.Want, g.Want, g.Record.MACs, g.Record.MemoryBytes)
	if err != nil || have == nil || hw.GetSystemDisk() != nil {
		return nil
	}

	var all []blocker.Reason
	for _, c := range change.DiffSystemDisk(want, have) {
		option := setting.Parse(c).Option
		explicit := g.Want.Own["disk"]
		if option == "backup" {
			explicit = g.Want.Own["backup"] || g.Want.DiskBackup != ""
		}

		reason := blocker.Info(action.ChangeText(c) + " is not applied, because the system disk is not at scsi0")
		switch {
		case !explicit:
		case c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_REFUSED:
			all = append(all, reason.And(ExplainRefusal(g, c)))
		case option == "":
			all = append(all, reason.With(remediation.OnHost(g.Host.Name, "to grow it", "qm disk resize %d %s %dM", g.VM.GetVmid(), have.GetSlot(), g.Want.Disk/spec.MiB)))
		default:
			all = append(all, reason.With(remediation.Manual(fmt.Sprintf("change it in Proxmox (VM %d, Hardware, %s)", g.VM.GetVmid(), have.GetSlot()))))
		}
	}
	return all
}

// changedSinceAdoption names the settings that the Spec has changed since the adoption, and that apply skips:
// those of the VM that are not in the guest's own entry, and those inside the guest.
func (dr Drift) changedSinceAdoption(want *spec.Guest) (inVM, inGuest []string) {
	then := dr.g.Record.AtAdoption
	now := change.Digests(dr.st.Spec, want)
	changed := func(name string) bool { return then[name] != "" && then[name] != now[name] }

	for _, c := range dr.differences() {
		if key := setting.Parse(c).Key.TopLevel(); !want.SetsKey(key) && (changed(key) || !setting.Parse(c).HasNewValue()) {
			inVM = append(inVM, key)
		}
	}

	for name := range now {
		ofVM := slices.Contains([]string{"firmware", "machine", "hookscript", "startup", "tags", "options", "backup"}, name)
		applied := (name == change.SSHKeys && want.Own[name]) || (name == "user" && want.User == dr.g.VM.GetUser())
		if ofVM || applied {
			continue
		}
		newInterface := setting.ParseName(name).IsAddress() && then != nil && then[name] == ""
		if changed(name) || newInterface {
			inGuest = append(inGuest, name)
		}
	}

	slices.Sort(inVM)
	slices.Sort(inGuest)
	return slices.Compact(inVM), inGuest
}
