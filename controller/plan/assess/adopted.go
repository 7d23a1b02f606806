package assess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/action"
	"github.com/homeiac/homelab/internal/diskslot"
	"github.com/homeiac/homelab/internal/spec"
)

// carriesOut reports whether apply makes a change of an adopted VM's hardware. Only the keys in the guest's own entry
// count, and a system disk only at scsi0.
func (dr Drift) carriesOut(c *homelabv1.Change) bool {
	key := change.Key(c.GetSetting())
	return dr.g.Want.Own[key] && (dr.g.VM.GetHardware().GetSystemDisk() != nil || key != "disk" && key != "backup")
}

// LeftOut describes what apply does not change in an adopted VM, each with the way to change it.
func (dr Drift) LeftOut() []string {
	want := dr.g.Stated
	if !dr.g.Adopted() || want == nil || dr.g.VM.GetHardware() == nil {
		return nil
	}
	all, named := dr.systemDiskLeftOut(), map[string]bool{}
	for i, nic := range dr.g.VM.GetHardware().GetNics() {
		if i >= len(want.NICs) {
			break
		}
		if mac := want.NICs[i].MAC; mac != "" && !strings.EqualFold(mac, nic.GetMac()) {
			all = append(all, fmt.Sprintf("net%d.mac %s -> %s is not applied to an adopted VM\nchange it in Proxmox, then: %s", i, nic.GetMac(), mac, dr.adoptAgain()))
		}
		wanted := "dhcp"
		if a := want.NICs[i].Address; a.IsValid() {
			wanted = a.String()
		}
		if has := nic.GetAddress(); has != "" && has != wanted {
			named[change.AddressOf(i)] = true
			all = append(all, fmt.Sprintf("%s %s -> %s is not applied to an adopted VM\nchange it in Proxmox (VM %d, Cloud-Init, IP Config) and restart the VM, then: %s",
				change.AddressOf(i), has, wanted, dr.g.VM.GetVmid(), dr.adoptAgain()))
		}
	}
	inVM, inGuest := dr.changedSinceAdoption(want)
	if len(inVM) > 0 {
		all = append(all, fmt.Sprintf("%s: changed in the Spec, but an adopted VM follows only its own entry\nwrite the value into guests.%s (%s)",
			strings.Join(inVM, ", "), dr.g.Name, dr.st.At("guests."+dr.g.Name)))
	}
	if inGuest = slices.DeleteFunc(inGuest, func(setting string) bool { return named[setting] }); len(inGuest) > 0 {
		all = append(all, fmt.Sprintf("%s: changed in the Spec, but not applied to an adopted VM\nchange the guest by hand or leave it as it is, then: %s", strings.Join(inGuest, ", "), dr.adoptAgain()))
	}
	return all
}

func (dr Drift) adoptAgain() string {
	return fmt.Sprintf("hlctl guests adopt %s -f %s", dr.g.Name, dr.st.file())
}

// systemDiskLeftOut describes the differences of a system disk that is not at scsi0.
func (dr Drift) systemDiskLeftOut() []string {
	g, hw := dr.g, dr.g.VM.GetHardware()
	have := diskslot.SystemDiskOf(hw)
	want, err := change.Hardware(dr.st.Spec, g.Host.Want, g.Want, g.Record.MACs, g.Record.MemoryBytes)
	if err != nil || have == nil || hw.GetSystemDisk() != nil {
		return nil
	}
	var all []string
	for _, c := range change.DiffSystemDisk(want, have) {
		_, option, _ := strings.Cut(c.GetSetting(), ".")
		way := fmt.Sprintf("change it in Proxmox (VM %d, Hardware, %s)", g.VM.GetVmid(), have.GetSlot())
		switch {
		case option == "backup" && !g.Want.Own["backup"] && g.Want.DiskBackup == "", option != "backup" && !g.Want.Own["disk"]:
			continue
		case c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_REFUSED:
			way = change.WhyNot(c)
		case option == "":
			way = fmt.Sprintf("to grow it, on %s: qm disk resize %d %s %dM", g.Host.Name, g.VM.GetVmid(), have.GetSlot(), g.Want.Disk/spec.MiB)
		}
		all = append(all, action.ChangeText(c)+" is not applied, because the system disk is not at scsi0\n"+way)
	}
	return all
}

// changedSinceAdoption names the settings that the Spec has changed since the adoption, and that apply leaves out:
// those of the VM that are not in the guest's own entry, and those inside the guest.
func (dr Drift) changedSinceAdoption(want *spec.Guest) (inVM, inGuest []string) {
	then, now := dr.g.Record.AtAdoption, change.Digests(dr.st.Spec, want)
	changed := func(setting string) bool { return then[setting] != "" && then[setting] != now[setting] }
	for _, c := range dr.differences() {
		if key := change.Key(c.GetSetting()); !want.Own[key] && (changed(key) || c.GetTo() == "") {
			inVM = append(inVM, key)
		}
	}
	for setting := range now {
		switch {
		case slices.Contains([]string{"firmware", "machine", "hookscript", "startup", "tags", "options", "backup"}, setting), setting == change.SSHKeys && want.Own[setting]:
		case changed(setting), change.IsAddress(setting) && then != nil && then[setting] == "": // a new interface
			inGuest = append(inGuest, setting)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(inVM))), slices.Sorted(slices.Values(inGuest))
}
