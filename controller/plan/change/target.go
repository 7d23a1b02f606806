package change

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// productOptions are the qm settings that every new guest gets. An option that is removed from the Spec falls
// back to its value here.
var productOptions = map[string]string{"cpu": "host", "ostype": "l26"}

// Target returns the hardware that a VM should have: the Spec's settings (want), plus manual settings from
// Proxmox. have is the current VM, and applied is the Spec's hardware when the VM was created or last changed.
// Target removes settings that are in applied but no longer in want, and keeps all others. If applied is nil,
// it removes nothing.
func Target(want, have, applied *homelabv1.Hardware) *homelabv1.Hardware {
	return KeepManual(proto.CloneOf(want), have, applied)
}

// KeepManual is Target, but turns t itself from the Spec's hardware into the result. It changes no map of t, and no list
// of words or devices, because the Spec may share those.
func KeepManual(t, have, applied *homelabv1.Hardware) *homelabv1.Hardware {
	if have == nil {
		return t
	}

	wanted := len(t.GetNics())
	for i, n := range have.GetNics() {
		switch {
		case i < wanted:
			t.Nics[i].Options = mergeSettings(t.GetNics()[i].GetOptions(), n.GetOptions(), appliedNIC(applied, i).GetOptions())
			if t.Nics[i].GetMtu() == 0 && appliedNIC(applied, i).GetMtu() == 0 {
				t.Nics[i].Mtu = n.GetMtu()
			}
			if t.Nics[i].GetMac() == "" {
				t.Nics[i].Mac = n.GetMac()
			}
		case i >= len(applied.GetNics()):
			t.Nics = append(t.Nics, proto.Clone(n).(*homelabv1.Nic))
		}
	}

	if t.GetSystemDisk() != nil {
		t.SystemDisk.Options = mergeSettings(t.GetSystemDisk().GetOptions(), have.GetSystemDisk().GetOptions(), applied.GetSystemDisk().GetOptions())
	}
	for _, d := range have.GetDataDisks() {
		had := findDisk(applied.GetDataDisks(), d.GetSlot())
		if w := findDisk(t.GetDataDisks(), d.GetSlot()); w != nil {
			w.Options = mergeSettings(w.GetOptions(), d.GetOptions(), had.GetOptions())
		} else if had == nil {
			t.DataDisks = append(t.DataDisks, proto.Clone(d).(*homelabv1.Disk))
		}
	}

	t.Pci = mergeLists(t.GetPci(), have.GetPci(), applied.GetPci())
	t.Usb = mergeLists(t.GetUsb(), have.GetUsb(), applied.GetUsb())
	t.Tags = mergeLists(t.GetTags(), have.GetTags(), applied.GetTags())
	slices.Sort(t.Tags)

	if t.GetMachine() == "" && have.GetMachine() != applied.GetMachine() {
		t.Machine = have.GetMachine()
	}
	if t.GetHookscript() == "" && have.GetHookscript() != applied.GetHookscript() {
		t.Hookscript = have.GetHookscript()
	}
	if t.GetStartup() == nil && !proto.Equal(have.GetStartup(), applied.GetStartup()) {
		t.Startup = have.GetStartup()
	}
	t.AgentOptions = have.GetAgentOptions()
	resetBackups(t, applied)

	t.Options = mergeSettings(t.GetOptions(), have.GetOptions(), applied.GetOptions())
	for name, value := range productOptions {
		if _, ok := t.Options[name]; !ok && have.GetOptions()[name] != "" {
			t.Options[name] = value
		}
	}
	return t
}

// Union returns what to record as applied while a VM may have the settings of want or those of applied.
func Union(want, applied *homelabv1.Hardware) *homelabv1.Hardware {
	both := Target(want, applied, nil)
	resetBackups(both, applied)
	return both
}

// allocates matches a value that makes Proxmox create a volume, such as local-lvm:1,version=v2.0.
var allocates = regexp.MustCompile(`^(file=)?[^:,=]+:\d+(,|$)`)

// mergeSettings returns want, plus the entries of have whose keys are not in applied. A value of have stays if it only
// adds properties to the wanted one, unless the Spec has changed that value. So does a volume that exists.
func mergeSettings(want, have, applied map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, want)
	for name, value := range have {
		before, ours := applied[name]
		switch wanted, ok := want[name]; {
		case !ok && ours:
		case !ok, strings.HasPrefix(name, "tpmstate") && allocates.MatchString(wanted),
			parse.Includes(name, value, wanted) && (!ours || parse.SameValue(name, before, wanted)):
			all[name] = value
		}
	}
	return all
}

// mergeLists is mergeSettings for lists of devices and words.
func mergeLists(want, have, applied []string) []string {
	is := func(list []string, one string) bool {
		return slices.ContainsFunc(list, func(other string) bool { return normalizeDevices([]string{other}) == normalizeDevices([]string{one}) })
	}
	all := slices.Clone(want)
	for _, one := range have {
		if !is(applied, one) && !is(want, one) {
			all = append(all, one)
		}
	}
	return all
}

func appliedNIC(h *homelabv1.Hardware, i int) *homelabv1.Nic {
	if i < len(h.GetNics()) {
		return h.GetNics()[i]
	}
	return nil
}

func findDisk(disks []*homelabv1.Disk, slot string) *homelabv1.Disk {
	for _, d := range disks {
		if d.GetSlot() == slot {
			return d
		}
	}
	return nil
}
