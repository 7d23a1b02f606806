package assess

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/homeiac/homelab/controller/plan/blocker"
	"github.com/homeiac/homelab/controller/plan/change"
	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/remediation"
	"github.com/homeiac/homelab/internal/setting"
	"github.com/homeiac/homelab/internal/text/human"
)

// Drift compares one guest with the Spec.
type Drift struct {
	st *State
	g  *Guest
}

// Drift returns the comparison of a guest with the Spec.
func (st *State) Drift(g *Guest) Drift { return Drift{st, g} }

// Hardware returns the VM settings that differ.
func (dr Drift) Hardware() []*homelabv1.Change {
	return slices.DeleteFunc(dr.differences(), func(c *homelabv1.Change) bool { return dr.g.Adopted() && !dr.appliesChange(c) })
}

func (dr Drift) differences() []*homelabv1.Change {
	all := dr.differencesTo(dr.g.VM.GetHardware())
	reverted := dr.revertibleSettings()
	for _, c := range all {
		if reverted[settingGroup(c)] {
			c.From = cmp.Or(c.GetFrom(), "none") + " (pending)"
			c.Cost = homelabv1.ChangeCost_CHANGE_COST_LIVE
		}
	}
	return all
}

// revertibleSettings returns the settings that differ from the Spec only by a change that is pending in Proxmox.
func (dr Drift) revertibleSettings() map[string]bool {
	running := dr.g.VM.GetRunningHardware()
	if running == nil || !dr.g.NotStopped() {
		return nil
	}

	groups := map[string]bool{}
	for _, c := range dr.differencesTo(dr.g.VM.GetHardware()) {
		possible := c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_LIVE || c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RESTART
		isWholeDisk := setting.Parse(c).IsDevice(setting.DataDisk)
		groups[settingGroup(c)] = possible && !isWholeDisk
	}
	for _, c := range dr.differencesTo(running) {
		delete(groups, settingGroup(c))
	}
	return groups
}

// settingGroup returns the name that change.SettingOfProxmoxKey has for the Proxmox key of a change.
func settingGroup(c *homelabv1.Change) string {
	parsed := setting.Parse(c)
	if parsed.Is(setting.Options, setting.Pool) {
		return parsed.Option
	}
	return cmp.Or(parsed.Device, parsed.Key.TopLevel())
}

func (dr Drift) differencesTo(have *homelabv1.Hardware) []*homelabv1.Change {
	complete := dr.g.VM.GetHardware() != nil && !dr.g.VM.GetHalfBuilt() && fact.IsYes(dr.g.VM.GetReadable())
	if !complete || dr.g.SpecEntry == nil {
		return nil
	}
	want, err := change.Hardware(dr.st.Spec, dr.g.Host.Want, dr.g.Want, dr.g.Record.MACs, dr.g.Record.MemoryBytes)
	if err != nil {
		return nil // the host lacks a storage or bridge, which another note reports
	}
	if dr.g.Disks().AreAway() { // the step that returns the disks sets onboot
		want.Onboot = want.GetOnboot() && have.GetOnboot()
	}

	all := change.Diff(change.KeepManual(want, have, dr.g.Record.LastApplied()), have)
	return slices.DeleteFunc(all, func(c *homelabv1.Change) bool {
		return setting.Parse(c).RemovesDataDisk() && dr.g.Disks().ForeignAt(c.GetSetting()) != nil
	})
}

// GuestSettings returns the settings inside the guest that differ, as far as the record shows them.
func (dr Drift) GuestSettings() []*homelabv1.Change {
	want := dr.g.SpecEntry
	if want == nil || dr.g.VM == nil || dr.g.VM.GetHalfBuilt() || dr.g.Record.UUID != dr.g.VM.GetUuid() {
		return nil
	}

	got := dr.g.Record.GuestSettings
	if hw := dr.g.VM.GetHardware(); hw != nil {
		got = change.WithoutRemovedNICs(got, len(hw.GetNics()))
	}
	all := change.DiffGuestSettings(change.GuestSettings(dr.st.Spec, want), got)
	if has := dr.g.Record.Packages; has != nil {
		all = slices.DeleteFunc(all, func(c *homelabv1.Change) bool {
			return setting.Parse(c).Is(setting.CloudInit) && has.IsSubsetOf(want.Packages)
		})
		if missing := has.Missing(want.Packages); len(missing) > 0 {
			all = append(all, &homelabv1.Change{Setting: string(setting.Packages), To: strings.Join(missing, " "), Cost: homelabv1.ChangeCost_CHANGE_COST_LIVE})
		}
	}

	for i, nic := range want.NICs {
		if mac := dr.g.Want.NICs[i].MAC; nic.MAC != "" && mac != nic.MAC { // cloud-init finds the interface by its MAC
			all = append(all, &homelabv1.Change{Setting: fmt.Sprintf("net%d.mac", i), From: mac, To: nic.MAC, Cost: homelabv1.ChangeCost_CHANGE_COST_RECREATE})
		}
	}

	return slices.DeleteFunc(all, func(c *homelabv1.Change) bool {
		// A guest gets its role and labels when it joins.
		joins := !dr.g.Record.Lifecycle().InCluster() && setting.Parse(c).Is(setting.K3sRole, setting.K3sLabels)
		ownInGuest := setting.Parse(c).IsInGuest() && want.Own[c.GetSetting()]
		return joins || (dr.g.Adopted() && !ownInGuest)
	})
}

// HasNewAddress reports whether the Spec gives the guest another address at its next start.
func (dr Drift) HasNewAddress() bool {
	return slices.ContainsFunc(dr.GuestSettings(), func(c *homelabv1.Change) bool {
		return setting.Parse(c).IsAddress() && c.GetCost() == homelabv1.ChangeCost_CHANGE_COST_RESTART
	})
}

// Pending lists the settings that wait in Proxmox for the VM's next start: those from the Spec, and others.
func (dr Drift) Pending() (ofSpec, others string) {
	if !dr.g.NotStopped() || dr.g.SpecEntry == nil {
		return "", ""
	}

	var names, rest []string
	reverted := dr.revertibleSettings()
	for _, key := range dr.g.VM.GetPending() {
		switch name := change.SettingOfProxmoxKey(key, dr.g.Want); {
		case name == "" || dr.g.Adopted():
			rest = append(rest, key)
		case !slices.Contains(names, name) && !reverted[name]:
			names = append(names, name)
		}
	}

	if dr.g.Record.UUID == dr.g.VM.GetUuid() && change.HasPendingAddress(dr.g.Record.GuestSettings) {
		want := dr.g.SpecEntry
		names = append(names, change.PendingAddresses(change.GuestSettings(dr.st.Spec, want), dr.g.Record.GuestSettings)...)
	}
	return strings.Join(names, ", "), strings.Join(rest, ", ")
}

// Unmanaged describes differences that an apply does not correct: those of an adopted VM, and of a VM whose
// driver does not report its hardware. Values that were not observed are skipped.
func (dr Drift) Unmanaged() []string {
	vm := dr.g.VM
	w := dr.g.Want
	var d []string
	differs := func(what, has, wanted string) {
		if has != wanted {
			d = append(d, fmt.Sprintf("%s %s, wanted %s", what, has, wanted))
		}
	}

	if vm.GetHardware() != nil && !dr.g.Adopted() {
		return nil
	}
	if vm.GetCpus() != 0 {
		differs("cpus", fmt.Sprint(vm.GetCpus()), fmt.Sprint(w.CPUs))
	}
	memory := change.Memory(w, dr.g.Record.MemoryBytes)
	if vm.GetMemoryBytes() != 0 && memory != 0 && memory != vm.GetMemoryBytes() {
		differs("memory", human.Size(vm.GetMemoryBytes()), human.Size(memory))
	}

	for _, disk := range vm.GetDisks() {
		if wanted := dr.g.Disks().WantedSize(disk.GetSlot()); wanted != 0 && disk.GetSizeBytes() != 0 && !change.HasSize(disk.GetSizeBytes(), wanted) {
			differs("disk "+disk.GetSlot(), human.Size(disk.GetSizeBytes()), human.Size(wanted))
		}
	}

	var bridges []string
	for _, nic := range w.NICs {
		b, _ := dr.g.Host.Want.Bridge(nic.Network)
		bridges = append(bridges, b)
	}
	if have := vm.GetBridges(); len(have) > 0 {
		differs("bridges", strings.Join(have[:min(len(have), len(bridges))], " "), strings.Join(bridges, " ")) // further interfaces are no drift
	}

	has := slices.Clone(vm.GetTags())
	wanted := slices.Clone(w.Tags)
	slices.Sort(has)
	slices.Sort(wanted)
	if !dr.g.Adopted() || w.Own["tags"] {
		differs("tags", JoinOrNone(has), JoinOrNone(slices.Compact(wanted)))
	}
	if vm.GetOnboot() != w.OnBoot {
		differs("onboot", fmt.Sprint(vm.GetOnboot()), fmt.Sprint(w.OnBoot))
	}
	return d
}

// ExplainRefusal explains why a change is refused, and what to do instead.
func ExplainRefusal(g *Guest, c *homelabv1.Change) blocker.Reason {
	parsed := setting.Parse(c)
	slot := parsed.Device
	moves := parsed.Option == "storage"
	key := "guests." + g.Name + "." + setting.Parse(c).Key.TopLevel()
	stays := blocker.Refused("homelab does not move a data disk to another storage")
	switch {
	case parsed.Option == "backup":
		return blocker.Refused("the driver of " + g.Host.Name + " cannot change that").With(remediation.Edit(key, "", "remove that key from the Spec"))
	case !moves:
		return blocker.Refused("a disk cannot shrink").With(remediation.Edit(key, "", "set the current size in the Spec: "+strings.ReplaceAll(c.GetFrom(), " ", "")))
	case g.Target != nil:
		return stays.With(remediation.Plan.To("once the guest is on " + g.Target.Name + ", to see how to move it"))
	}
	return stays.With(
		remediation.OnHost(g.Host.Name, "to move it", "qm disk move %d %s %s --delete 1", g.VMID, slot, c.GetTo()), remediation.Edit(key, "", "or set storage: "+c.GetFrom()+" in the Spec"))
}
